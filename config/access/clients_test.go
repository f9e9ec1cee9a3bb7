package access

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// closed is a Guard that requires passwords. Only connections made by net.Pipe count as local, and
// need no password.
var closed = New(Options{
	Passwords: func(name string) string { return "secret-of-" + name },
	IsLocal:   func(c net.Conn) bool { return c != nil },
	Origins:   []string{"https://ops.example"},
})

// request sends a request to the Guard named closed. local selects whether the connection counts as
// local.
func request(local bool, method, target string, change func(*http.Request)) *httptest.ResponseRecorder {
	var conn net.Conn
	if local {
		conn, _ = net.Pipe()
	}
	r := httptest.NewRequestWithContext(closed.ConnContext(context.Background(), conn), method, target, nil)
	r.Host = "localhost"
	if change != nil {
		change(r)
	}
	w := httptest.NewRecorder()
	closed.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), func(w http.ResponseWriter, _ *http.Request, err error) {
		status := http.StatusForbidden
		if errors.Is(err, ErrPassword) {
			status = http.StatusUnauthorized
		}
		http.Error(w, err.Error(), status)
	}).ServeHTTP(w, r)
	return w
}

func basic(name, password string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(name, password) }
}

func header(name, value string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set(name, value) }
}

func TestWhoNeedsAPassword(t *testing.T) {
	for _, c := range []struct {
		name   string
		local  bool
		target string
		change func(*http.Request)
		status int
	}{
		{"a local client", true, "POST /cluster/start", nil, 200},
		{"a remote client", false, "POST /cluster/start", nil, 401},
		{"a remote client that reads", false, "GET /topics", nil, 401},
		{"a proxy on this machine", true, "GET /topics", header("X-Forwarded-For", "192.0.2.1"), 401},
		{"a proxy with another header", true, "GET /topics", header("x-forwarded-proto", "https"), 401},
		{"a proxy as in RFC 7239", true, "GET /topics", header("forwarded", "for=192.0.2.1"), 401},
		{"the password", false, "POST /cluster/start", basic("billing", "secret-of-billing"), 200},
		{"the password of another name", false, "GET /topics", basic("billing", "secret-of-shop"), 401},
		{"no password", false, "GET /topics", basic("billing", ""), 401},
		{"an invalid name", false, "GET /topics", basic("shop billing", "secret-of-shop billing"), 401},
		{"health", false, "GET /healthz", nil, 200},
		{"readiness behind a proxy", false, "GET /readyz", header("X-Forwarded-For", "192.0.2.1"), 200},
		{"metrics", false, "GET /metrics", nil, 200},
		{"static files", false, "GET /ui/1/app.js", nil, 200},
		{"the page", false, "GET /", nil, 401},
		{"a page of another site with the password", false, "POST /topics", func(r *http.Request) {
			r.SetBasicAuth("billing", "secret-of-billing") // browsers add a saved password to every request
			r.Header.Set("Origin", "https://evil.example")
		}, 403},
	} {
		t.Run(c.name, func(t *testing.T) {
			method, target, _ := strings.Cut(c.target, " ")
			w := request(c.local, method, target, c.change)
			if w.Code != c.status {
				t.Fatalf("%d %s, want %d", w.Code, w.Body, c.status)
			}
			if w.Code == 401 && (!strings.Contains(w.Body.String(), "wiberctl password NAME") || !strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic ")) {
				t.Fatal(w.Header(), w.Body)
			}
		})
	}
}

// Browsers send preflight requests without a password.
func TestPreflightNeedsNoPassword(t *testing.T) {
	w := request(false, "OPTIONS", "/topics/t/messages", func(r *http.Request) {
		r.Header.Set("Origin", "https://ops.example")
		r.Header.Set("Access-Control-Request-Method", "POST")
		r.Header.Set("Access-Control-Request-Headers", "authorization")
	})
	if w.Code != 204 || w.Header().Get("Access-Control-Allow-Headers") != "authorization" {
		t.Fatal(w.Code, w.Header())
	}
}

// Responses set no cookies, because a browser would send them to every port of the host, including
// those of other users' programs.
func TestNoCookies(t *testing.T) {
	w := request(false, "GET", "/", basic("admin", "secret-of-admin"))
	if cookies := w.Result().Cookies(); w.Code != 200 || len(cookies) != 0 {
		t.Error(w.Code, cookies)
	}
}

func TestNames(t *testing.T) {
	for name, ok := range map[string]bool{
		"billing": true, "a": true, "Shop-2.eu_west": true, strings.Repeat("a", 64): true,
		"": false, "a b": false, "a:b": false, "a\n": false, "é": false, strings.Repeat("a", 65): false,
	} {
		if err := CheckName(name); (err == nil) != ok {
			t.Errorf("%q: %v", name, err)
		}
	}
}
