package access

import (
	"fmt"
	"io"
	"net"
	"net/http"
)

// serverOf returns the user who runs the server of a connection that we have just dialled. If the
// server has not accepted the connection yet, userOf fails, and serverOf returns the owner of the
// listening socket instead. If that lookup fails too, serverOf tries userOf again, because the
// server may have accepted the connection by then.
func serverOf(conn net.Conn) (uid int, ok bool) {
	if uid, ok = userOf(conn); ok {
		return uid, true
	}
	if at, is := conn.RemoteAddr().(*net.TCPAddr); is {
		if uid, ok = listener(at.AddrPort()); ok {
			return uid, true
		}
	}
	return userOf(conn)
}

// OwnerError means that a server belongs to another user of this machine.
type OwnerError struct {
	Address string
	UID     int
}

// Error implements error.
func (e *OwnerError) Error() string {
	return fmt.Sprintf("the process at %s belongs to another user (uid %d)", e.Address, e.UID)
}

// Login returns the name and password for a server that requires them. It must be safe for
// concurrent use.
type Login func() (name, password string, err error)

// LoginAs returns a Login that computes the password of name, for processes that know the key. Use
// it only on connections made by Dial, which checks the server before the password is sent.
func LoginAs(name string, passwords Passwords) Login {
	return func() (string, string, error) { return name, passwords(name), nil }
}

// LoginError means that a server requires a password, and the client could not obtain one.
type LoginError struct{ Err error }

// Error implements error.
func (e *LoginError) Error() string { return "a password is required: " + e.Err.Error() }

// Unwrap returns the underlying error.
func (e *LoginError) Unwrap() error { return e.Err }

// Transport is an http.RoundTripper that first sends a request without a password. It repeats the
// request with a password in two cases: the server requires one, or the server has answered a GET
// with only the data that anonymous clients may see.
type Transport struct {
	Base  http.RoundTripper // default: http.DefaultTransport
	Login Login
}

// RoundTrip implements http.RoundTripper.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	base := t.Base
	if base == nil {
		base = http.DefaultTransport
	}
	resp, err := base.RoundTrip(r)
	if err != nil || r.Header.Get("Authorization") != "" || t.Login == nil {
		return resp, err
	}
	if resp.StatusCode != http.StatusUnauthorized {
		return t.repeatAnonymous(base, r, resp)
	}
	again := r.Clone(r.Context())
	if r.Body != nil && r.Body != http.NoBody {
		if r.GetBody == nil {
			return resp, nil // the body was read and cannot be sent again
		}
		if again.Body, err = r.GetBody(); err != nil {
			resp.Body.Close()
			return nil, err
		}
	}
	const most = 64 << 10 // read the response up to this size, so that the connection can be reused
	_, _ = io.CopyN(io.Discard, resp.Body, most)
	name, password, err := t.Login()
	resp.Body.Close()
	if err != nil {
		return nil, &LoginError{err}
	}
	again.SetBasicAuth(name, password)
	return base.RoundTrip(again)
}

// repeatAnonymous repeats an anonymous GET with a password, to get the full answer. It does so if
// resp offers a login with a WWW-Authenticate header and t.Login provides a password. Otherwise it
// returns resp.
func (t *Transport) repeatAnonymous(base http.RoundTripper, r *http.Request, resp *http.Response) (*http.Response, error) {
	if r.Method != http.MethodGet || resp.Header.Get("WWW-Authenticate") == "" {
		return resp, nil
	}
	name, password, err := t.Login()
	if err != nil {
		return resp, nil
	}
	resp.Body.Close()
	again := r.Clone(r.Context())
	again.SetBasicAuth(name, password)
	return base.RoundTrip(again)
}
