package apiserver

import (
	"net/http"
	"strings"
	"testing"

	messages "github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/gateway"
)

// A browser's EventSource never reconnects after a status other than 200.
func TestAnEventSourceGetsAnEventInsteadOf503(t *testing.T) {
	t.Parallel()
	stopped := &fakeBackend{messages: new(messages.Client), err: gateway.NoQuorum("all nodes are stopped")}
	reconnect := func(r *http.Request) { r.Header.Set("Last-Event-ID", "1:7") }
	for _, c := range []struct {
		back   *fakeBackend
		path   string
		change func(*http.Request)
		status int
		body   string
	}{
		{stopped, "/topics/t/stream", reconnect, 200, "event: error\nid: 1:7\ndata: " + `{"error":{"code":"NO_QUORUM"`},
		{stopped, "/topics/t/stream", nil, 503, `{"error":{"code":"NO_QUORUM"`},
		{stopped, "/topics/t/messages", reconnect, 503, `{"error":{"code":"NO_QUORUM"`},
		{new(fakeBackend), "/topics/t/stream", reconnect, 404, `{"error":{"code":"NOT_FOUND"`},
	} {
		if w := request(c.back, "GET", c.path, "", c.change); w.Code != c.status || !strings.HasPrefix(w.Body.String(), c.body) {
			t.Errorf("%s: %d %q, want %d %q", c.path, w.Code, w.Body, c.status, c.body)
		}
	}
}
