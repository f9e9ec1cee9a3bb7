package server

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/nodestatus"
)

// starting is a node that has not joined its cluster.
type starting struct {
	drained string
	forced  bool
}

func (*starting) Identity() nodestatus.Identity { return nodestatus.Identity{Node: "n1"} }
func (*starting) Status() nodestatus.Status     { return nodestatus.Status{Node: "n1"} }
func (*starting) NotReady() []string            { return []string{"waiting for n2"} }

func (s *starting) Drain(_ context.Context, reason string, force bool) error {
	s.drained, s.forced = reason, force
	return nil
}

func TestANodeThatHasNotJoinedIsNotReady(t *testing.T) {
	self := new(starting)
	door := NewWeb(self, access.New(access.Options{}), slog.New(slog.DiscardHandler), MaxConnections)
	for _, c := range []struct {
		method, path, host string
		status             int
		body               string
	}{
		{"GET", "/healthz", "localhost", http.StatusOK, "ok"},
		{"GET", "/readyz", "localhost", http.StatusServiceUnavailable, "waiting for n2"},
		{"GET", "/v1/identity", "127.0.0.1:9301", http.StatusOK, `"node":"n1"`},
		{"GET", "/v1/status", "localhost", http.StatusOK, `"groups":[]`},
		{"GET", "/v1/topics/orders", "localhost", http.StatusServiceUnavailable, "not joined"},
		{"PUT", "/v1/topics/orders", "localhost", http.StatusServiceUnavailable, "not joined"},
		{"GET", "/healthz", "evil.example", http.StatusOK, "ok"},
		{"GET", "/v1/identity", "evil.example", http.StatusForbidden, "not allowed"},
		{"POST", "/v1/drain?reason=new+disk&force=true", "localhost", http.StatusAccepted, "draining"},
	} {
		r := httptest.NewRequest(c.method, c.path, nil)
		r.Host = c.host
		w := httptest.NewRecorder()
		door.ServeHTTP(w, r)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s %s at %s: %d %s", c.method, c.path, c.host, w.Code, w.Body)
		}
		if c.status == http.StatusServiceUnavailable && w.Header().Get("Retry-After") == "" {
			t.Errorf("%s %s: no Retry-After", c.method, c.path)
		}
	}
	if self.drained != "new disk" || !self.forced {
		t.Errorf("the reason is %q", self.drained)
	}
}
