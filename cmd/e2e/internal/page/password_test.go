package page

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/ui"
)

// The browser asks the user for the password only once. The page also works in a browser that omits
// the password from WebSocket requests. In that case the WebSockets are refused, and the page polls
// every second instead.
func TestPageWithAPassword(t *testing.T) {
	t.Parallel()
	for name, sends := range map[string]bool{"sent with WebSockets": true, "not sent with WebSockets": false} {
		t.Run(name, func(t *testing.T) { pageWithAPassword(t, sends) })
	}
}

func pageWithAPassword(t *testing.T, sends bool) {
	f := newFakeController(t, 3)
	page, err := ui.New(ui.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var streams, refusedStreams, refused atomic.Int64
	guard := access.New(access.Options{Passwords: func(name string) string { return "secret-of-" + name }})
	isStream := func(r *http.Request) bool { return strings.EqualFold(r.Header.Get("Upgrade"), "websocket") }
	guarded := guard.Handler(f.routes(page), func(w http.ResponseWriter, r *http.Request, err error) {
		if isStream(r) {
			refusedStreams.Add(1)
			// Chromium did send the password, but the test server below has removed it from the
			// request. Answer 403 instead of 401, because after a 401 Chromium would forget the
			// password.
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		refused.Add(1)
		http.Error(w, err.Error(), http.StatusUnauthorized)
	})
	// This server does not use Guard.ConnContext, so the guard does not recognize the browser as a
	// local client, and requires a password from it.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isStream(r) {
			streams.Add(1)
			if !sends {
				r.Header.Del("Authorization")
			}
		}
		guarded.ServeHTTP(w, r)
	}))
	defer func() {
		f.cut()
		server.CloseClientConnections()
		server.Close()
	}()
	b := newTab(t)
	b.Excuse(!sends)
	b.LogIn("admin", "secret-of-admin")
	b.Open(server.URL)
	for _, v := range views {
		b.Show(v.fragment)
		b.Await(v.name+" is complete", "document.querySelector('"+v.complete+"')")
	}
	if refused.Load() != 1 || streams.Load() == 0 || sends != (refusedStreams.Load() == 0) {
		t.Errorf("refused: %d requests, the first of them without a password; %d of %d WebSockets", refused.Load(), refusedStreams.Load(), streams.Load())
	}
}
