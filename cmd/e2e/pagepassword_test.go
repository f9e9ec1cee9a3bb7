package e2e

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/fetch"
	"github.com/chromedp/chromedp"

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
	b := newBrowser(t)
	b.excuse(!sends)
	b.logIn("admin", "secret-of-admin")
	b.open(server.URL)
	for _, v := range views {
		b.show(v.fragment)
		b.await(v.name+" is complete", "document.querySelector('"+v.complete+"')")
	}
	if refused.Load() != 1 || streams.Load() == 0 || sends != (refusedStreams.Load() == 0) {
		t.Errorf("refused: %d requests, the first of them without a password; %d of %d WebSockets", refused.Load(), refusedStreams.Load(), streams.Load())
	}
}

// logIn makes the browser answer every later password prompt with this name and password.
func (b *browser) logIn(name, password string) {
	b.t.Helper()
	required := chromedp.Events(b.ctx, fetch.AuthRequired)
	paused := chromedp.Events(b.ctx, fetch.RequestPaused)
	go func() { // this goroutine and the next one end when the tab is closed
		for e, err := range required {
			if err != nil {
				return
			}
			_, _ = chromedp.Call(b.ctx, fetch.ContinueWithAuth, fetch.ContinueWithAuthParams{RequestID: e.RequestID, AuthChallengeResponse: &fetch.AuthChallengeResponse{
				Response: fetch.AuthChallengeResponseResponseProvideCredentials, Username: name, Password: password,
			}})
		}
	}()
	go func() {
		for e, err := range paused {
			if err != nil {
				return
			}
			_, _ = chromedp.Call(b.ctx, fetch.ContinueRequest, fetch.ContinueRequestParams{RequestID: e.RequestID})
		}
	}()
	yes := true
	if _, err := chromedp.Call(b.ctx, fetch.Enable, fetch.EnableParams{HandleAuthRequests: &yes}); err != nil {
		b.t.Fatal(err)
	}
}
