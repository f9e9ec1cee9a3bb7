package access

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// ask sends a request through g and returns the response, whose status is 200 if g allows the
// request. header lists the request's headers as name, value, name, value, and so on.
func ask(g *Guard, method, target, host string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, nil)
	r.Host = host
	for i := 0; i < len(header); i += 2 {
		r.Header.Add(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	g.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), func(w http.ResponseWriter, _ *http.Request, err error) {
		http.Error(w, err.Error(), http.StatusForbidden)
	}).ServeHTTP(w, r)
	return w
}

var testGuard = New(Options{
	Hosts:   []string{"Wiber.example", "vm:8080", "other.example."},
	HasHost: func(name string) bool { return name == "node1" },
	Origins: []string{"https://Ops.example"},
})

func TestHosts(t *testing.T) {
	for host, status := range map[string]int{
		"127.0.0.1:8080": 200, "localhost:8080": 200, "localhost": 200, "[::1]:8080": 200, "[::1]": 200, "127.0.0.2": 200,
		"192.0.2.1:80":  200, // any IP address is allowed, because DNS rebinding works only with names
		"wiber.example": 200, "WIBER.example:8080": 200, "wiber.example.": 200, "other.example": 200, "vm": 200, "vm:1": 200, "NODE1:9301": 200,
		"evil.example": 403, "evil.example:8080": 403, "127.0.0.1.evil.example": 403, "localhost.evil.example": 403, "": 403, ":8080": 403, "node2": 403,
	} {
		for _, method := range []string{"GET", "POST"} {
			if w := ask(testGuard, method, "/cluster/nodes", host); w.Code != status || status != 200 && !strings.Contains(w.Body.String(), "--allowed-hosts") {
				t.Errorf("%s with host %q: %d %s, want %d", method, host, w.Code, w.Body, status)
			}
		}
	}
}

func TestOpenPaths(t *testing.T) {
	for target, open := range map[string]bool{
		"/": true, "/ui/1/app.js": true, "/healthz": true, "/readyz": true, "/metrics": true, "/metrics?x=1": true,
		"/nodes/n1/metrics": true, "/nodes/n1/v1/metrics": false, "/nodes/n1/": false, "/nodes/n1/ui/x": false, "/nodes/metrics": false,
		"/healthz/": false, "/ui": false, "/topics": false, "/cluster/nodes": false, "//": false,
		// Escaped paths are not open. http.ServeMux does not treat %2f as a slash, so a path that
		// begins with /ui/ only after unescaping may be routed to another handler.
		"/ui%2f..%2fcluster/nodes": false, "/%75i/1/app.js": false,
	} {
		for _, host := range []string{"", "load-balancer", "evil.example"} {
			if w := ask(testGuard, "GET", target, host, "Origin", "https://wiber.elsewhere"); (w.Code == 200) != open {
				t.Errorf("GET %s with host %q: %d", target, host, w.Code)
			}
			if w := ask(testGuard, "POST", target, host); w.Code != 403 {
				t.Errorf("POST %s with host %q: %d", target, host, w.Code)
			}
		}
	}
}

func TestOrigins(t *testing.T) {
	for _, c := range []struct {
		host, origin, site string
		get, post          int
	}{
		{"localhost:8080", "", "", 200, 200}, // a client that is not a browser
		{"localhost:8080", "", "none", 200, 200},
		{"localhost:8080", "", "same-origin", 200, 200},
		{"localhost:8080", "", "cross-site", 200, 403}, // a link from another site is allowed, a form is not
		{"localhost:8080", "", "same-site", 200, 403},
		{"localhost:8080", "http://localhost:8080", "", 200, 200},
		{"localhost", "http://localhost", "", 200, 200},
		{"localhost:8080", "http://LOCALHOST:8080", "", 200, 200},
		{"localhost:8080", "http://localhost:8080", "cross-site", 403, 403},
		{"localhost:8080", "http://localhost:3000", "", 403, 403},
		{"localhost:8080", "http://localhost:3000", "same-site", 403, 403},
		{"localhost:8080", "http://127.0.0.1:8080", "", 403, 403},
		{"localhost:8080", "https://evil.example", "", 403, 403},
		{"localhost:8080", "https://evil.example", "cross-site", 403, 403},
		{"evil.example", "http://evil.example", "", 403, 403},
		{"evil.example", "http://evil.example", "same-origin", 403, 403},
		{"localhost:8080", "null", "", 403, 403},
		{"localhost:8080", "::", "", 403, 403},
		{"localhost:8080", "https://ops.example", "", 200, 200},
		{"localhost:8080", "https://ops.example", "cross-site", 200, 200},
		{"localhost:8080", "http://ops.example", "", 403, 403},
		{"localhost:8080", "https://ops.example:8443", "", 403, 403},
		{"evil.example", "https://ops.example", "", 403, 403},
	} {
		for method, status := range map[string]int{"GET": c.get, "POST": c.post} {
			if w := ask(testGuard, method, "/cluster/nodes", c.host, pairs(c.origin, c.site)...); w.Code != status {
				t.Errorf("%s with host %q, origin %q, site %q: %d %s, want %d", method, c.host, c.origin, c.site, w.Code, w.Body, status)
			}
		}
	}
	if w := ask(testGuard, "GET", "/topics", "localhost", "Origin", "http://localhost", "Origin", "http://evil.example"); w.Code != 403 {
		t.Errorf("two origins: %d", w.Code)
	}
}

func pairs(origin, site string) (header []string) {
	if origin != "" {
		header = append(header, "Origin", origin)
	}
	if site != "" {
		header = append(header, "Sec-Fetch-Site", site)
	}
	return header
}

func TestPagesBehindAProxy(t *testing.T) {
	for _, c := range []struct{ name, host, origin, site string }{
		{"TLS ends at the proxy, which passes Host", "wiber.example", "https://wiber.example", ""},
		{"on another port", "wiber.example:8443", "https://wiber.example:8443", ""},
		{"the proxy adds the port", "wiber.example:443", "https://wiber.example", ""},
		{"nginx's default Host", "127.0.0.1:8080", "https://wiber.example", "same-origin"},
	} {
		for _, method := range []string{"GET", "POST"} {
			if w := ask(testGuard, method, "/topics/t/messages", c.host, pairs(c.origin, c.site)...); w.Code != 200 {
				t.Errorf("%s, %s: %d %s", c.name, method, w.Code, w.Body)
			}
		}
	}
}

func TestCORS(t *testing.T) {
	w := ask(testGuard, "OPTIONS", "/topics/t/messages", "localhost", "Origin", "https://ops.example",
		"Access-Control-Request-Method", "POST", "Access-Control-Request-Headers", "content-type")
	h := w.Header()
	if w.Code != 204 || h.Get("Access-Control-Allow-Origin") != "https://ops.example" || h.Get("Access-Control-Allow-Headers") != "content-type" ||
		!strings.Contains(h.Get("Access-Control-Allow-Methods"), "POST") || h.Get("Vary") != "Origin" {
		t.Errorf("preflight: %d %v", w.Code, h)
	}
	w = ask(testGuard, "GET", "/topics", "localhost", "Origin", "https://ops.example")
	if w.Code != 200 || w.Header().Get("Access-Control-Allow-Origin") != "https://ops.example" {
		t.Errorf("GET: %d %v", w.Code, w.Header())
	}
	for _, origin := range []string{"", "http://localhost", "https://evil.example"} {
		w := ask(testGuard, "GET", "/healthz", "localhost", pairs(origin, "")...)
		if w.Header().Get("Access-Control-Allow-Origin") != "" || w.Header().Get("Vary") != "Origin" {
			t.Errorf("origin %q: %v", origin, w.Header())
		}
	}
}

func FuzzGuard(f *testing.F) {
	for _, s := range []string{"localhost:8080", "[::1]", "evil.example", "127.0.0.1:", ":8080", "[", "]:1", "%"} {
		f.Add(s, "http://"+s)
	}
	g := New(Options{})
	f.Fuzz(func(t *testing.T, host, origin string) {
		w := ask(g, "GET", "/topics", host, "Origin", origin)
		if w.Code == 200 && !strings.Contains(strings.ToLower(host), "localhost") && !strings.ContainsAny(host, "0123456789:") {
			t.Errorf("host %q with origin %q was allowed", host, origin)
		}
	})
}
