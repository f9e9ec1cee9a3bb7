package server

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
)

// fakeProcess is a Process whose id is "now". Its Restart accepts only that value for start.
type fakeProcess struct{ log string }

func (p fakeProcess) LogFile() string                    { return p.log }
func (fakeProcess) Restart(start, _ string, _ bool) bool { return start == "now" }

func TestLogsAndRestartWorkBeforeANodeHasJoined(t *testing.T) {
	p := fakeProcess{filepath.Join(t.TempDir(), "console.log")}
	if err := os.WriteFile(p.log, []byte("one\ntwo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	door := NewWeb(new(starting), access.New(access.Options{}), slog.New(slog.DiscardHandler), MaxConnections)
	door.RouteProcess(p, timesvc.NewSystem(timesvc.Skew{}))
	for _, c := range []struct {
		method, path string
		status       int
		body         string
	}{
		{"GET", "/v1/logs", http.StatusOK, "one\ntwo\n"},
		{"GET", "/v1/logs?previous=true", http.StatusNotFound, "no log of a previous process"},
		{"GET", "/v1/logs?tail=x", http.StatusBadRequest, "not a number of lines"},
		{"GET", "/v1/logs/incarnations", http.StatusOK, `"bytes":8`},
		{"POST", "/v1/restart?start=earlier", http.StatusConflict, "may have restarted already"},
		{"POST", "/v1/restart?start=now", http.StatusAccepted, "draining"},
	} {
		r, w := httptest.NewRequest(c.method, "http://localhost"+c.path, nil), httptest.NewRecorder()
		door.ServeHTTP(w, r)
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s %s: %d %s", c.method, c.path, w.Code, w.Body)
		}
	}
}
