package access

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
)

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// SettingError means that a client cannot connect because one of its own settings is invalid, such
// as the file with the certificates that it trusts. Retrying does not help.
type SettingError struct{ Err error }

// Error implements error.
func (e *SettingError) Error() string { return e.Err.Error() }

// Unwrap returns the underlying error.
func (e *SettingError) Unwrap() error { return e.Err }

// Dial returns a function that connects to any client port of a node or controller. It is for
// processes that know the installation's key. The function uses plain text on loopback, and TLS
// with config everywhere else. Get config from key.Key.ClientTLS. For owners, see DialOwner.
//
// To use the function with an http.Transport, set it as DialContext. All URLs must then start with
// http://, because the function already adds TLS where it is needed.
func Dial(d net.Dialer, config *tls.Config, owners ...int) DialFunc {
	dial := DialOwner(d, owners...)
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil || OnLoopback(conn) {
			return conn, err
		}
		return StartTLS(ctx, conn, address, config)
	}
}

// DialOwner returns a function that opens connections without TLS. A server on loopback must run as
// root, as this process's user, or as a user whose id is in owners. Otherwise the function returns
// an *OwnerError. Without this check, another user could listen on our port while our server is
// down, receive messages and passwords, and send false responses.
func DialOwner(d net.Dialer, owners ...int) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := d.DialContext(ctx, network, address)
		if err != nil || !OnLoopback(conn) {
			return conn, err
		}
		if uid, ok := serverOf(conn); ok && uid != 0 && uid != os.Geteuid() && !slices.Contains(owners, uid) {
			conn.Close()
			return nil, &OwnerError{address, uid}
		}
		return conn, nil
	}
}

// StartTLS performs the TLS handshake on a new connection to a client port. If the handshake fails,
// it closes the connection. If config has no ServerName, the server's certificate must be valid for
// the host in address. If config is nil, the system's certificate authorities are used.
func StartTLS(ctx context.Context, conn net.Conn, address string, config *tls.Config) (net.Conn, error) {
	if config == nil {
		config = &tls.Config{}
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(address)
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	secure := tls.Client(&skipGreeting{Conn: conn}, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		conn.Close()
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return dialled{secure}, nil
}

// dialled is the client's end of a TLS connection.
type dialled struct{ *tls.Conn }

// Close closes the connection without sending TLS's closing alert. tls.Conn.Close would send that
// alert, and would block for up to 5 s if the server is not reading.
func (c dialled) Close() error { return c.NetConn().Close() }

// maxGreetingBytes is the maximum length of the line that a server may send before the TLS
// handshake.
const maxGreetingBytes = 1 << 10

// skipGreeting is a connection that drops the server's greeting. A server of the text protocol may
// send that line in plain text before the TLS handshake (see Greet). If the line is an error, such
// as "too many connections", Read returns that error.
type skipGreeting struct {
	net.Conn
	started bool
}

// Read implements net.Conn.
func (c *skipGreeting) Read(p []byte) (int, error) {
	if c.started || len(p) == 0 {
		return c.Conn.Read(p)
	}
	c.started = true
	if n, err := c.Conn.Read(p[:1]); err != nil || p[0] != '+' && p[0] != '-' {
		return n, err
	}
	line := []byte{p[0]}
	for p[0] != '\n' && len(line) < maxGreetingBytes {
		if _, err := io.ReadFull(c.Conn, p[:1]); err != nil {
			return 0, err
		}
		line = append(line, p[0])
	}
	if line[0] == '-' {
		return 0, fmt.Errorf("the server refused the connection: %q", bytes.TrimSpace(line))
	}
	return c.Conn.Read(p)
}
