package access

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
)

// The built-in names of clients.
const (
	// Admin has all permissions. It is the name of processes that have the installation's key, and
	// of local processes that run as the server's user or as root.
	Admin = "admin"
	// Anyone is the name of clients without a password. Permissions that are granted to Anyone also
	// apply to all other clients.
	Anyone = "anyone"
)

// maxNameBytes is the maximum length of a client's name.
const maxNameBytes = 64

// Passwords returns the password for a client's name. It must be safe for concurrent use.
type Passwords func(name string) string

// ErrPassword is wrapped by the error for a request with a missing or wrong password. The
// status of the response is 401.
var ErrPassword = errors.New("a password is required")

var errNoPassword = fmt.Errorf(`%w: "wiberctl password NAME" prints it, and "curl -u NAME:PASSWORD" sends it`, ErrPassword)

// wrongPasswordError wraps ErrPassword without repeating its text.
type wrongPasswordError struct{}

func (wrongPasswordError) Error() string {
	return `wrong name or password: "wiberctl password NAME" prints the password`
}

func (wrongPasswordError) Unwrap() error { return ErrPassword }

// localKey is the context key for the result of IsTrusted.
type localKey struct{}

// ConnContext must be set as the ConnContext function of the http.Server. It records in the context
// whether the connection's client needs a password, so that Handler can look this up.
func (g *Guard) ConnContext(ctx context.Context, conn net.Conn) context.Context {
	ctx = context.WithValue(ctx, connKey{}, conn)
	return context.WithValue(ctx, localKey{}, g.IsTrusted(conn))
}

// IsTrusted reports whether the client of an accepted connection needs no password.
func (g *Guard) IsTrusted(conn net.Conn) bool { return g.passwords == nil || g.isLocal(conn) }

// HasPassword reports whether password is correct for the client with this name.
func (g *Guard) HasPassword(name, password string) bool {
	return g.isProven(name, func(right string) bool { return isEqual(right, password) })
}

func (g *Guard) isProven(name string, knows func(password string) bool) bool {
	if g.passwords == nil || CheckName(name) != nil {
		return false
	}
	first := g.passwords(name)
	return knows(first) || g.second != nil && g.second(name) != first && knows(g.second(name))
}

func isEqual(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// ClientOn returns the identity that the client of an accepted connection has until it logs in.
func (g *Guard) ClientOn(conn net.Conn) Client {
	if g.IsTrusted(conn) {
		return g.admit(Admin)
	}
	return g.admit(Anyone)
}

// LogIn returns the client with this name, or false if the password is wrong. Wrong passwords are
// counted, and logged with the client's address.
func (g *Guard) LogIn(name, password, addr string) (c Client, ok bool) {
	if g.passwords == nil {
		return g.admit(Admin), true
	}
	return g.LogInWithProof(name, addr, func(right string) bool { return isEqual(right, password) })
}

// LogInWithProof is like LogIn, for a client that proves that it knows its password without sending
// it. It calls knows with each password of the name, until that returns true. It always fails if the
// Guard has no passwords.
func (g *Guard) LogInWithProof(name, addr string, knows func(password string) bool) (c Client, ok bool) {
	if g.isProven(name, knows) {
		return g.admit(name), true
	}
	g.wrongPasswords.Add(1)
	g.log.Warn("refused a login: wrong name or password", "addr", addr, "name", name[:min(len(name), maxNameBytes)])
	return Client{}, false
}

// WrongPasswords returns the number of failed logins.
func (g *Guard) WrongPasswords() uint64 { return g.wrongPasswords.Load() }

func (g *Guard) admit(name string) Client {
	if name != Admin && g.list.Refresh != nil {
		g.list.Refresh()
	}
	return Client{name: name, list: g.list}
}

// clientKey is the context key for the Client of a request.
type clientKey struct{}

// ClientOf returns the client of a request that has passed Guard.Handler.
func ClientOf(r *http.Request) Client {
	c, _ := r.Context().Value(clientKey{}).(Client)
	return c
}

// serve passes a request to next. If the client loses a permission, the request's context is
// canceled with the cause ErrRevoked, so that streams and watches end.
func (c Client) serve(next http.Handler, w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithCancelCause(context.WithValue(r.Context(), clientKey{}, c))
	defer cancel(nil)
	defer c.AfterLoss(func() { cancel(ErrRevoked) })()
	next.ServeHTTP(w, r.WithContext(ctx))
}

// authenticate returns the client of a request. It returns ErrPassword if the request requires a
// password and does not have the correct one. It does not remember a login in a cookie, because
// browsers send cookies to all ports of a host, including the ports of other users' programs.
func (g *Guard) authenticate(w http.ResponseWriter, r *http.Request) (Client, error) {
	if g.passwords == nil {
		return g.admit(Admin), nil
	}
	if isOpen(r) && r.URL.Path != "/" {
		// Open paths need no password. "/" is the exception, so that the browser asks the user for
		// the password before it loads the page.
		return Client{}, nil
	}
	c, err := g.identify(r)
	if err == nil && r.URL.Path == "/" {
		err = checkPage(c, r)
	}
	if (err != nil || c.IsAnonymous()) && !isWebSocket(r) {
		// An anonymous client gets the WWW-Authenticate header even with a successful response. The
		// header tells the client that it might see more with a password (RFC 9110, 11.6.1).
		//
		// Do not ask for a password in response to a WebSocket request. Some browsers omit the
		// saved password from such requests, and would then prompt the user a second time.
		w.Header().Set("WWW-Authenticate", `Basic realm="Wiber", charset="UTF-8"`)
	}
	return c, err
}

// identify returns the client of a request. The client has the permissions that apply in the
// cluster named by the request's query parameter "cluster".
func (g *Guard) identify(r *http.Request) (c Client, err error) {
	local, _ := r.Context().Value(localKey{}).(bool)
	switch name, password, given := r.BasicAuth(); {
	case given:
		var ok bool
		if c, ok = g.LogIn(name, password, r.RemoteAddr); !ok {
			return c, wrongPasswordError{}
		}
	case local && !isForwarded(r):
		return g.admit(Admin), nil
	default:
		c = g.admit(Anyone)
	}
	c = c.In(r.URL.Query().Get("cluster"))
	if c.IsAnonymous() && !c.May(NeedAny, "") {
		return c, errNoPassword
	}
	return c, nil
}

// checkPage checks a request for the page at "/". It returns ErrPassword if the browser should ask
// the user to log in with another name. That is the case if the client has no permissions, or if a
// client other than Admin has followed the page's link "Log in as admin" (/?login).
func checkPage(c Client, r *http.Request) error {
	need := NeedAny
	if r.URL.Query().Has("login") {
		need = NeedAdmin
	}
	err := c.Check(need, "use the whole page")
	if err != nil && !errors.Is(err, ErrPassword) {
		return fmt.Errorf("%w: %w", ErrPassword, err)
	}
	return err
}

func isWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// isForwarded reports whether a request came through a proxy. Such a request must not be trusted as
// local: the local user at the other end of the connection is the one who runs the proxy, and the
// real client could be anyone.
func isForwarded(r *http.Request) bool {
	for name := range r.Header {
		if name == "Forwarded" || name == "Via" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") {
			return true
		}
	}
	return false
}

// CheckName returns an error if a client's name is invalid.
func CheckName(name string) error {
	if name == "" || len(name) > maxNameBytes || strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._") != "" {
		return fmt.Errorf("%q is not a valid client name: use 1 to %d letters, digits, dots, dashes and underscores", name, maxNameBytes)
	}
	return nil
}
