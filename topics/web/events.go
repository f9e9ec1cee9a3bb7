package web

import (
	"net/http"
	"strings"
)

// AppendEvent appends a server-sent event. data must be a single line. An event without data only
// tells the browser the id, which the browser sends back as Last-Event-ID when it reconnects.
func AppendEvent(dst []byte, kind, id string, data []byte) []byte {
	for _, field := range []struct{ name, value string }{{"event: ", kind}, {"id: ", id}} {
		if field.value != "" {
			dst = append(append(append(dst, field.name...), field.value...), '\n')
		}
	}
	if data != nil {
		dst = append(append(append(dst, "data: "...), data...), '\n')
	}
	return append(dst, '\n')
}

// isEventSource reports whether a request for the stream of a topic comes from a browser's
// EventSource, or from a library that reconnects like it. Browsers send Sec-Fetch-Mode only over
// HTTPS and loopback, but the User-Agent of all of them begins with "Mozilla/".
func isEventSource(r *http.Request) bool {
	if r.Method != http.MethodGet || IsWebSocket(r) || !strings.HasPrefix(r.URL.Path, "/topics/") || !strings.HasSuffix(r.URL.Path, "/stream") {
		return false
	}
	browser := r.Header.Get("Sec-Fetch-Mode") != "" || strings.HasPrefix(r.UserAgent(), "Mozilla/")
	return r.Header.Get("Last-Event-ID") != "" || browser && strings.Contains(r.Header.Get("Accept"), EventStream)
}

// writeErrorEvent answers with a stream that has only an error. An EventSource reconnects after
// that, but gives up for good after any status other than 200. The event repeats the client's id,
// because some clients forget their position at an event without one.
func writeErrorEvent(w http.ResponseWriter, r *http.Request, err error) {
	setHeader(w)
	w.Header().Set("Content-Type", EventStream)
	event := AppendEvent(nil, "error", r.Header.Get("Last-Event-ID"), ErrorJSON(err))
	_, _ = w.Write(event) // an error means that the client has disconnected
}
