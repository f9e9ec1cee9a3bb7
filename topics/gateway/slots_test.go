package gateway

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// The gateway has separate slots for concurrent publishes, reads and streams. A request fails with
// BUSY if all slots for its kind are taken. A released slot can be taken again.
func TestTooManyRequestsAreBusy(t *testing.T) { synctest.Test(t, tooManyRequests) }

func tooManyRequests(t *testing.T) {
	inside, out := make(chan struct{}), make(chan struct{})
	n := &node{asked: make(chan struct{}), takes: make(chan struct{})}
	n.most.Store(1 << 20)
	c := clientOf(t, n)
	mux := newMux(Options{
		MaxPublishes: 1, MaxReads: 1, MaxStreams: 1,
		Client: func(r *http.Request) (*client.Client, func(), error) {
			if r.Method == http.MethodPost {
				return c(r)
			}
			inside <- struct{}{}
			<-out
			return nil, nil, wire.Errorf(wire.Internal, "enough")
		},
	}, nil)
	ask := func(method, path string) *httptest.ResponseRecorder {
		w, body := httptest.NewRecorder(), ""
		if method == http.MethodPost {
			body = "x"
		}
		mux.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)))
		return w
	}
	for _, c := range []struct {
		method, path, other string
		began, end          chan struct{}
		code                int
	}{
		{http.MethodPost, "/topics/t/messages", "/topics/u/messages", n.asked, n.takes, http.StatusOK},
		{http.MethodGet, "/topics/t/messages", "/topics", inside, out, http.StatusInternalServerError},
		{http.MethodGet, "/topics", "/topics/t/messages", inside, out, http.StatusInternalServerError},
		{http.MethodGet, "/topics/t/stream", "/topics/u/stream", inside, out, http.StatusInternalServerError},
	} {
		for range 2 {
			done := make(chan int)
			go func() { done <- ask(c.method, c.path).Code }()
			<-c.began
			w := ask(c.method, c.other)
			if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "BUSY") || w.Header().Get("Retry-After") == "" {
				t.Errorf("%s %s beside %s: %d %s", c.method, c.other, c.path, w.Code, w.Body)
			}
			c.end <- struct{}{}
			if code := <-done; code != c.code {
				t.Errorf("%s %s: %d", c.method, c.path, code)
			}
		}
	}
}
