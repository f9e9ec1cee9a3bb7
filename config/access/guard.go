// Package access checks who may use the HTTP and client ports of an installation. Every
// HTTP request to a controller or a node passes through Guard.Handler.
//
// Any web page can make a visitor's browser send requests to the ports that the visitor's machine
// can reach. Two checks reject such requests:
//
//   - Host: in a DNS rebinding attack, the attacker makes the host name of their own page resolve
//     to our address. The browser then treats our server as part of the attacker's site, and only
//     the Host header reveals the attack. So the Guard accepts only known names in that header.
//     Requests that use an IP address instead of a name are always allowed.
//   - Origin: a page can submit forms and open WebSockets to any address. The browser sends the
//     page's origin with such a request, and the Guard rejects unknown origins. It also checks GET
//     requests, because a WebSocket starts with one. http.CrossOriginProtection is not enough,
//     because it allows every GET.
//
// The Guard then authenticates the client. A local process needs no password if it runs as the
// server's user or as root; the kernel reports which user is at the other end of a connection. All
// other clients must send a name and the password for that name. Wiber's text protocol
// authenticates its clients in the same way.
//
// The result of authentication is a Client. Its permissions are looked up by its name in a List of
// rules. Each protocol has a table that says which permission (a Need) each kind of request
// requires. Only Admin may make a request that is not in that table.
//
// Invariants: the health check, the readiness check, the metrics and the files of Wiber's own web
// page are open to everyone (TestOpenPaths, TestWhoNeedsAPassword). That page also works behind a
// proxy that terminates TLS (TestPagesBehindAProxy).
//
// Every port accepts both TLS and plain text, and tells them apart by the first byte. On
// connections that do not use loopback, plain text is allowed only for health, readiness and
// metrics (TestPlainHTTPBeyondLoopback). Certificates and passwords are computed in config/key.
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
	// HasHost reports whether a host name that is not in Hosts belongs to the installation, and is
	// therefore allowed too. The name is passed in lower case. HasHost may be nil. It must be safe
	// for concurrent use.
	HasHost func(name string) bool
	// Origins are web sites whose pages may use the API, for example https://ops.example.
	Origins []string
	// Passwords provides the passwords of clients. Clients for which Local returns true need none.
	// If Passwords is nil, no client needs one.
	Passwords Passwords
	// SecondPasswords provides passwords that are accepted in addition to Passwords. It is set
	// while the installation's key is being changed, so that the passwords of both keys work. It
	// may be nil.
	SecondPasswords Passwords
	// List has the permissions of clients other than Admin. If it is nil, they have no permissions.
	List *List
	// Logger gets a warning for each login with a wrong password, so it should be rate-limited. If
	// it is nil, nothing is logged.
	Logger *slog.Logger
	// IsLocal is for tests. If it is not nil, the Guard calls it instead of the function Local.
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

// New returns a Guard. With zero Options, the Host header must be an IP address or localhost, and
// the only web page that may send requests is Wiber's own.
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

// check returns an error if a request came in plain text although it needs TLS, or if its host or
// origin is not allowed. A server without passwords does not require TLS, because everyone is
// allowed to read its responses anyway.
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
// because load balancers request them with an arbitrary Host header, or without one. The page's
// files are open because the page must load before it can show an error.
//
// isOpen checks the escaped path, which http.ServeMux also uses for routing. Otherwise a path with
// an escaped slash (%2f) could look open here, but be routed to a handler that is not open.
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

// allowsPage reports whether the sender of a request is allowed. Allowed senders are our own page,
// the pages of allowed origins, and clients that are not web pages. If ok is false, origin names
// the sending page's origin for the error message.
func (g *Guard) allowsPage(r *http.Request) (origin string, ok bool) {
	origin = strings.Join(r.Header.Values("Origin"), ", ")
	site := r.Header.Get("Sec-Fetch-Site")
	switch {
	case g.origins[strings.ToLower(origin)]:
		return "", true
	case site == "same-origin":
		// The browser has checked that the page and the request have the same origin. Do not
		// compare the origin with the Host header, because a proxy may have replaced that header.
		// DNS rebinding cannot produce this case: browsers send Sec-Fetch-Site only over TLS and on
		// loopback, where that attack is impossible.
		return "", true
	case site != "" && site != "none":
		if origin == "" {
			// Allow GET and HEAD, so that a user can follow a link from another site.
			return "another site", r.Method == http.MethodGet || r.Method == http.MethodHead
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

// share adds the CORS headers if the request comes from a page of an allowed origin. If such a
// request is a CORS preflight, share also answers it and returns false, and the caller must not
// handle the request any further.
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
