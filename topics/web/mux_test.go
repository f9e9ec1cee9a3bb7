package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

func TestMuxChecksMethodsParametersAndBodies(t *testing.T) {
	mux := NewMux(func(w http.ResponseWriter, _ *http.Request, err error) { WriteError(w, err) }, "cluster")
	ok := func(w http.ResponseWriter, _ *http.Request) error { return WriteJSON(w, http.StatusOK, "<ok>") }
	mux.Route("/a", Methods{http.MethodGet: {Do: ok, Params: []string{"from"}}, http.MethodPut: {Do: ok, Body: true}})
	mux.Route("/busy", Get(func(http.ResponseWriter, *http.Request) error { return wire.Errorf(wire.Busy, "later") }))
	mux.Handle("/", access.NeedNothing, mux.NotFound)
	for _, c := range []struct {
		method, target, body string
		status               int
		want                 string
	}{
		{"GET", "/a", "", 200, `"<ok>"`},
		{"HEAD", "/a?cluster=c&from=1", "", 200, ""},
		{"PUT", "/a", "body", 200, ""},
		{"GET", "/a", "body", 400, "does not accept a body"},
		{"PUT", "/a?from=1", "", 400, `the parameter \"from\" is not supported`},
		{"GET", "/a?from=1&from=2", "", 400, `the parameter \"from\" is given 2 times`},
		{"GET", "/a?from=%zz", "", 400, "malformed query"},
		{"POST", "/a", "", 405, `{"error":{"code":"METHOD_NOT_ALLOWED","message":"method POST is not allowed for /a; allowed: GET, PUT"}}`},
		{"OPTIONS", "/a", "", 405, "METHOD_NOT_ALLOWED"},
		{"GET", "/b", "", 404, `{"error":{"code":"NOT_FOUND","message":"/b not found"}}`},
		{"GET", "/b/../a", "", 307, ""},
		{"PUT", "/b/../a", "", 404, "NOT_FOUND"}, // unlike GET, a PUT is not redirected
		{"GET", "/busy", "", 503, "BUSY"},
	} {
		w := httptest.NewRecorder()
		mux.Guarded(access.New(access.Options{Hosts: []string{"example.com"}}), mux).ServeHTTP(w, httptest.NewRequest(c.method, c.target, strings.NewReader(c.body)))
		if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.target, w.Code, w.Body, c.status, c.want)
		}
		if allow := w.Header().Get("Allow"); (allow == "GET, PUT") != (c.status == 405) {
			t.Errorf("%s %s: Allow is %q", c.method, c.target, allow)
		}
		if (w.Header().Get("Retry-After") != "") != (c.status == 503) {
			t.Errorf("%s %s: Retry-After is %q", c.method, c.target, w.Header().Get("Retry-After"))
		}
	}
}

// The memory of a request body counts against two budgets until the body is released: the one for
// all bodies, and the server's overall memory budget.
func TestAnUploadReleasesItsMemory(t *testing.T) {
	memory := NewBudget(1 << 20)
	u := NewUploads(timesvc.NewSystem(timesvc.Skew{}), memory)
	longest := func(int64) (int64, error) { return 200_000, nil }
	for _, length := range []int64{100_000, -1} {
		body := u.New()
		err := body.Read(t.Context(), httptest.NewRecorder(), strings.NewReader(strings.Repeat("x", 100_000)), length, longest)
		if err != nil || len(body.Bytes()) != 100_000 || memory.InUse() != 100_000 || u.bodies.InUse() != 100_000 {
			t.Errorf("length %d: %v, %d and %d bytes are in use", length, err, memory.InUse(), u.bodies.InUse())
		}
		if body.Release(); memory.InUse() != 0 || u.bodies.InUse() != 0 {
			t.Errorf("length %d: %d and %d bytes are in use after the release", length, memory.InUse(), u.bodies.InUse())
		}
	}
}
