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
	// Admin has all permissions. It is the name of processes that have the key, and of local
	// processes of the same user or of root.
	Admin = "admin"
	// Anyone is the name of clients without a password. All other clients have its permissions too.
	Anyone = "anyone"
)

// maxNameBytes is the maximum length of a client's name.
const maxNameBytes = 64

// Passwords returns the password for a client's name. It must be safe for concurrent use.
type Passwords func(name string) string

// ErrPassword is wrapped by the error for a request with a missing or wrong password. The
// status of the response is 401.
var ErrPassword = errors.New("a password is required")

var (
	errNoPassword    = fmt.Errorf(`%w: "wiberctl password NAME" prints it, and "curl -u NAME:PASSWORD" sends it`, ErrPassword)
	errWrongPassword = fmt.Errorf(`%w, but the given one is wrong: "wiberctl password NAME" prints the correct one`, ErrPassword)
)

// localKey is the context key for the result of IsTrusted.
type localKey struct{}

// ConnContext is the ConnContext function of the http.Server. It tells Handler which clients
// need no password.
func (g *Guard) ConnContext(ctx context.Context, conn net.Conn) context.Context {
	ctx = context.WithValue(ctx, connKey{}, conn)
	return context.WithValue(ctx, localKey{}, g.IsTrusted(conn))
}

// IsTrusted reports whether the client of an accepted connection needs no password.
func (g *Guard) IsTrusted(conn net.Conn) bool { return g.passwords == nil || g.isLocal(conn) }

// HasPassword reports whether password is correct for the client with this name.
func (g *Guard) HasPassword(name, password string) bool {
	if g.passwords == nil || CheckName(name) != nil {
		return false
	}
	return isEqual(g.passwords(name), password) || g.second != nil && isEqual(g.second(name), password)
}

func isEqual(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

// authenticate returns ErrPassword if a request requires a password and does not have it. It
// sets no cookie, because browsers send cookies to all ports of a host, including those of
// other users' programs.
func (g *Guard) authenticate(w http.ResponseWriter, r *http.Request) error {
	if g.passwords == nil || isOpen(r) && r.URL.Path != "/" {
		// Open paths need no password, except for "/": the browser must ask for the password before
		// it loads the page.
		return nil
	}
	if local, _ := r.Context().Value(localKey{}).(bool); local && !isForwarded(r) {
		return nil
	}
	name, password, given := r.BasicAuth()
	if given && g.HasPassword(name, password) {
		return nil
	}
	if !isWebSocket(r) {
		// Do not ask for a password in response to a WebSocket request. Some browsers omit the
		// saved password from such requests, and would then prompt the user a second time.
		w.Header().Set("WWW-Authenticate", `Basic realm="Wiber", charset="UTF-8"`)
	}
	if given {
		return errWrongPassword
	}
	return errNoPassword
}

func isWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// isForwarded reports whether a request came through a proxy. If so, the user who owns the
// connection is the one who runs the proxy, which says nothing about the client.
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
