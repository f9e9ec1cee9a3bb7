// Package access checks who may use the HTTP and client ports of an installation. Every
// HTTP request to a controller or a node passes through Guard.Handler.
//
// Any web page can make a visitor's browser send requests to the ports that the visitor's machine
// can reach. Two checks reject such requests:
//
//   - Host: with DNS rebinding, a page's own host name resolves to our address. The browser
//     treats both as the same site, and only the name in the Host header shows the
//     difference. Requests that use an IP address are always allowed.
//   - Origin: a page can submit forms and open WebSockets to any address. The browser sends
//     the page's origin. The check includes GET, because WebSockets start with one;
//     http.CrossOriginProtection allows every GET.
//
// The Guard then authenticates the client. Local processes of the same user or of root need no
// password, because the kernel reports which user is at the other end of a connection. All other
// clients must send a name and its password. The text protocol authenticates in the same way. The
// result is a Client, which has the permissions that the rules of a List give its name. Each
// protocol has a table that gives the permission (the Need) that each kind of request requires.
// Only Admin may make a request that is not in that table.
//
// Invariants: health, readiness, metrics and the page's files are open to everyone
// (TestOpenPaths, TestWhoNeedsAPassword). The page also works behind a proxy that
// terminates TLS (TestPagesBehindAProxy).
//
// Every port accepts both TLS and plain text, and tells them apart by the first byte. Beyond
// loopback, plain text is allowed only for health, readiness and metrics
// (TestPlainHTTPBeyondLoopback). Certificates and passwords are computed in config/key.
//
// Start reading at Listen, Guard.Handler and Guard.IsTrusted.
package access

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
)

// Options configure a Guard.
type Options struct {
	// Hosts are the allowed names in the Host header, without ports. IP addresses and
	// localhost are always allowed.
	Hosts []string
	// HasHost reports whether a name that is not in Hosts belongs to the installation. The name is
	// in lower case. Optional; must be safe for concurrent use.
	HasHost func(name string) bool
	// Origins are web sites whose pages may use the API, for example https://ops.example.
	Origins []string
	// Passwords provides the passwords of clients. Clients for which Local returns true need none.
	// If Passwords is nil, no client needs one.
	Passwords Passwords
	// SecondPasswords are accepted too, while the key is being changed. Optional.
	SecondPasswords Passwords
	// List has the permissions of clients other than Admin. Default: they have none.
	List *List
	// Logger gets a warning for each login with a wrong password. It should be rate-limited.
	// Default: none.
	Logger *slog.Logger
	// IsLocal replaces Local in tests.
	IsLocal func(net.Conn) bool
}

// Guard checks requests. It is safe for concurrent use.
type Guard struct {
	hosts, origins map[string]bool
	hasHost        func(name string) bool
	passwords      Passwords
	second         Passwords
	isLocal        func(net.Conn) bool
	list           *List
	log            *slog.Logger
	wrongPasswords atomic.Uint64
}

// New returns a Guard. With zero Options it allows only IP addresses, localhost and our own
// pages.
func New(o Options) *Guard {
	g := &Guard{hosts: map[string]bool{"localhost": true}, origins: map[string]bool{}, hasHost: o.HasHost, passwords: o.Passwords, second: o.SecondPasswords, isLocal: o.IsLocal}
	g.list = cmp.Or(o.List, new(List))
	g.log = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if g.isLocal == nil {
		g.isLocal = Local
	}
	for _, host := range o.Hosts {
		g.hosts[hostName(host)] = true
	}
	for _, origin := range o.Origins {
		g.origins[strings.ToLower(origin)] = true
	}
	return g
}

// Handler passes allowed requests to next. For all others it calls refuse with the reason. It adds
// CORS headers for allowed origins, so that their pages can read the responses.
func (g *Guard) Handler(next http.Handler, refuse func(http.ResponseWriter, *http.Request, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := g.check(r); err != nil {
			refuse(w, r, err)
			return
		}
		if !g.share(w, r) {
			return
		}
		client, err := g.authenticate(w, r)
		if err != nil {
			refuse(w, r, err)
			return
		}
		client.serve(next, w, r)
	})
}

// connKey is the context key for the connection of a request.
type connKey struct{}

// check returns an error if a request needs TLS, or if its host or origin is not allowed. A server
// without passwords does not require TLS, because everyone may read what it sends.
func (g *Guard) check(r *http.Request) error {
	if conn, _ := r.Context().Value(connKey{}).(net.Conn); IsExposed(conn) && g.passwords != nil && (!isOpen(r) || isPage(r)) {
		return fmt.Errorf(`%w: use https://%s; "wiberctl certificate" prints the certificate to trust`, ErrNeedsTLS, r.Host)
	}
	if isOpen(r) {
		return nil
	}
	if !g.allowsHost(hostName(r.Host)) {
		return fmt.Errorf("host %q is not allowed; add it with --allowed-hosts", r.Host)
	}
	if origin, ok := g.allowsPage(r); !ok {
		return fmt.Errorf("requests from web pages of %s are not allowed; add the origin with --allowed-origins", origin)
	}
	return nil
}

// isOpen reports whether a request is allowed for everyone. Health checks and metrics are open
// because load balancers send an arbitrary Host or none. The page's files are open because the page
// must load before it can show an error. isOpen checks the escaped path, which http.ServeMux also
// uses for routing. Otherwise a path with an escaped slash (%2f) could look open here, but be
// routed to a handler that is not open.
func isOpen(r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	if isPage(r) {
		return true
	}
	path := r.URL.EscapedPath()
	if node, ok := strings.CutPrefix(path, "/nodes/"); ok { // the controller forwards such a request to a node
		_, path, _ = strings.Cut(node, "/")
		path = "/" + path
	}
	return path == "/healthz" || path == "/readyz" || path == "/metrics"
}

// isPage reports whether a request is for one of the page's files.
func isPage(r *http.Request) bool {
	path := r.URL.EscapedPath()
	return path == "/" || strings.HasPrefix(path, "/ui/")
}

func (g *Guard) allowsHost(name string) bool {
	if _, err := netip.ParseAddr(name); err == nil || g.hosts[name] {
		return true
	}
	return name != "" && g.hasHost != nil && g.hasHost(name)
}

// allowsPage reports whether a request comes from our own page, from an allowed origin, or not from
// a web page at all. If not, it returns the page's origin for the error message.
func (g *Guard) allowsPage(r *http.Request) (origin string, ok bool) {
	origin = strings.Join(r.Header.Values("Origin"), ", ")
	site := r.Header.Get("Sec-Fetch-Site")
	switch {
	case g.origins[strings.ToLower(origin)]:
		return "", true
	case site == "same-origin":
		// The browser has checked that the page and the request have the same origin. The Host
		// header may differ, because a proxy can replace it. Browsers send Sec-Fetch-Site only over
		// TLS and on loopback, where DNS rebinding is impossible.
		return "", true
	case site != "" && site != "none":
		if origin == "" {
			return "another site", r.Method == http.MethodGet || r.Method == http.MethodHead // allow following a link
		}
		return fmt.Sprintf("%q", origin), false
	default:
		return fmt.Sprintf("%q", origin), origin == "" || isSameHost(origin, r.Host)
	}
}

// isSameHost reports whether an origin has the same host and port as a Host header. The scheme
// may differ, because a proxy that terminates TLS forwards plain HTTP.
func isSameHost(origin, host string) bool {
	u, err := url.Parse(origin)
	if err != nil || u.Host == "" {
		return false
	}
	port := ":80"
	if u.Scheme == "https" {
		port = ":443"
	}
	return strings.EqualFold(strings.TrimSuffix(u.Host, port), strings.TrimSuffix(host, port))
}

// share adds the CORS headers for pages of allowed origins. It returns false after answering a
// preflight request.
func (g *Guard) share(w http.ResponseWriter, r *http.Request) bool {
	if len(g.origins) == 0 {
		return true
	}
	h := w.Header()
	h.Add("Vary", "Origin")
	origin := r.Header.Get("Origin")
	if !g.origins[strings.ToLower(origin)] {
		return true
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Expose-Headers", "*")
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		return true
	}
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, DELETE")
	if asked := r.Header.Get("Access-Control-Request-Headers"); asked != "" {
		h.Set("Access-Control-Allow-Headers", asked)
	}
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return false
}

// hostName returns a host in lower case without its port.
func hostName(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.TrimSuffix(strings.ToLower(strings.Trim(host, "[]")), ".")
}
