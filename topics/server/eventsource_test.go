package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/backend/backendtest"
)

// A browser's EventSource never reconnects after a status other than 200.
func TestAnEventSourceGetsAnEventInsteadOf503(t *testing.T) {
	t.Parallel()
	stopping, err := New(Options{Backend: backendtest.New(), Clock: fakeClock()})
	if err != nil {
		t.Fatal(err)
	}
	stopping.streams.Stop()
	const stream, events, firefox = "/topics/t/stream", "text/event-stream", "Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0"
	for code, node := range map[string]http.Handler{
		"NOT_READY": NewWeb(new(starting), access.New(access.Options{}), slog.New(slog.DiscardHandler), MaxConnections),
		"BUSY":      stopping.Handler(),
	} {
		for _, c := range []struct {
			path   string
			header []string
			want   string // the beginning of the event; empty for 503
		}{
			{stream, []string{"Last-Event-ID", "1:7"}, "event: error\nid: 1:7\ndata: "},
			{"/topics/t/0/stream", []string{"Last-Event-ID", "1/0:7"}, "event: error\nid: 1/0:7\ndata: "},
			{stream, []string{"Accept", events, "User-Agent", firefox}, "event: error\ndata: "},
			{stream, []string{"Accept", events, "Sec-Fetch-Mode", "cors"}, "event: error\ndata: "},
			{stream, nil, ""},
			{stream, []string{"Accept", events, "User-Agent", "curl/8.14.1"}, ""},
			{stream, []string{"Accept", "*/*", "User-Agent", firefox}, ""},
			{stream, []string{"Last-Event-ID", "1:7", "Connection", "Upgrade", "Upgrade", "websocket"}, ""},
		} {
			r, w := httptest.NewRequest("GET", "http://localhost"+c.path, nil), httptest.NewRecorder()
			for i := 0; i < len(c.header); i += 2 {
				r.Header.Set(c.header[i], c.header[i+1])
			}
			node.ServeHTTP(w, r)
			status, kind, end := http.StatusOK, events, "}}\n\n"
			if c.want == "" {
				status, kind, end = http.StatusServiceUnavailable, "application/json", "}}\n"
			}
			if body := w.Body.String(); w.Code != status || w.Header().Get("Content-Type") != kind ||
				!strings.HasPrefix(body, c.want+`{"error":{"code":"`+code+`"`) || !strings.HasSuffix(body, end) {
				t.Errorf("%s %q: %d %s %q", c.path, c.header, w.Code, w.Header().Get("Content-Type"), body)
			}
		}
	}
}
