package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
)

func TestRouteWithoutBodyAcceptsEmptyJSON(t *testing.T) {
	t.Parallel()
	mux := NewMux(func(w http.ResponseWriter, _ *http.Request, err error) { WriteError(w, err) })
	mux.Route("/start", Post(func(http.ResponseWriter, *http.Request) error { return nil }))
	for body, want := range map[string]int{
		"": 200, "{}": 200, "{ }\n": 200, "null": 200,
		`{"force":true}`: 400, "force=true": 400, "{}" + strings.Repeat(" ", 100) + "x": 400,
	} {
		for _, length := range []int64{int64(len(body)), -1} {
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "/start", strings.NewReader(body))
			r.ContentLength = length
			mux.Guarded(access.New(access.Options{Hosts: []string{"example.com"}}), mux).ServeHTTP(w, r)
			if w.Code != want {
				t.Errorf("%q with the length %d: %d %s", body, length, w.Code, w.Body)
			}
		}
	}
}
