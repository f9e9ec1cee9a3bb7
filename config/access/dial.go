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

// Dial returns the function with which processes that know the key connect to any client port of a
// node or controller. It uses plain text on loopback, and TLS with config everywhere else. Get config
// from key.Key.ClientTLS. With an http.Transport, use it as DialContext, and use URLs that start with
// http:// for all servers.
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
// root, as this user or as one of owners; otherwise the function returns an *OwnerError. Without this
// check, another user could listen on our port while our server is down, receive messages and
// passwords, and send false responses.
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

// StartTLS completes the TLS handshake on a new connection to a client port, or closes the
// connection. If config has no ServerName, the certificate must be valid for the host of address. If
// config is nil, the system's certificate authorities are used.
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

// Close closes the connection without a TLS alert. tls.Conn would wait up to 5 s to send it if the
// server does not read.
func (c dialled) Close() error { return c.NetConn().Close() }

// maxGreetingBytes limits the line that a server may send before the handshake.
const maxGreetingBytes = 1 << 10

// skipGreeting drops the line of plain text that the text protocol's server may send before the
// handshake (see Greet). If that line is an error, such as "too many connections", Read returns it.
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
