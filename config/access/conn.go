package access

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// handshakeByte is the first byte that a TLS client sends. It cannot be confused with plain
	// text. No request in the text protocol or in HTTP starts with this byte. A Kafka request
	// starts with its length, and this byte would mean over 350 MiB, far more than is allowed.
	handshakeByte = 0x16
	// handshakeTimeout limits the duration of a TLS handshake. On a connection that does not use
	// loopback, it also limits the wait for the client's first byte.
	handshakeTimeout = 10 * time.Second
	// silenceTimeout is how long Greet waits for the first byte of a client that does not use
	// loopback. A TLS client speaks first, so Greet assumes that a client that stays silent for
	// this long is waiting for a greeting in plain text.
	silenceTimeout = 2 * time.Second
)

// ErrNeedsTLS means that a client uses plain text on a connection that does not use loopback.
var ErrNeedsTLS = errors.New("TLS is required except on loopback")

// client is an accepted connection, with or without TLS.
//
// It does not embed *net.TCPConn, because io.Copy and net.Buffers would then write to the socket
// directly and bypass TLS.
type client struct {
	net.Conn
	tcp      *net.TCPConn // the same connection as Conn, with its concrete type
	config   *tls.Config  // nil if the port has no TLS
	loopback bool
	uid      int // id of the local user at the other end; valid only if known is true
	known    bool
	timeout  time.Duration // handshakeTimeout, except in tests
	number   uint64        // see Number

	lookedForEnd sync.Once // guards endDelayed
	endDelayed   bool      // see endIsDelayed

	detected bool                     // whether the first byte has arrived; used only by the goroutine that reads
	inspect  func(net.Conn, []byte)   // nil once it has seen the first bytes; used only by the goroutine that reads
	secure   atomic.Pointer[tls.Conn] // nil unless the client has started a TLS handshake
}

// Read implements net.Conn.
func (c *client) Read(p []byte) (int, error) {
	if !c.detected {
		if err := c.detect(); err != nil {
			return 0, err
		}
	}
	if secure := c.secure.Load(); secure != nil {
		n, err := secure.Read(p)
		c.show(p[:n])
		return n, err
	}
	return c.tcp.Read(p)
}

// show passes the first bytes of the connection to inspect.
func (c *client) show(first []byte) {
	if c.inspect != nil && len(first) > 0 {
		c.inspect(c, first)
		c.inspect = nil
	}
}

// Write implements net.Conn. Until the client's first byte has been read, it writes plain text.
func (c *client) Write(p []byte) (int, error) {
	if secure := c.secure.Load(); secure != nil {
		return secure.Write(p)
	}
	return c.tcp.Write(p)
}

// CloseWrite tells the client that nothing more will be sent.
func (c *client) CloseWrite() error {
	if secure := c.secure.Load(); secure != nil {
		if err := secure.CloseWrite(); err != nil {
			return err
		}
	}
	return c.tcp.CloseWrite()
}

// detect waits for the client's first byte. If that byte starts a TLS handshake, detect completes
// the handshake.
func (c *client) detect() error {
	if !c.loopback {
		defer after(c.timeout, func() { c.Close() })()
	}
	first, err := c.peek()
	if err != nil {
		return err
	}
	c.detected = true
	if first[0] != handshakeByte || c.config == nil {
		c.show(first)
		return nil
	}
	secure := tls.Server(c.tcp, c.config)
	c.secure.Store(secure)
	ctx, cancel := context.WithTimeout(context.Background(), c.timeout)
	defer cancel()
	return secure.HandshakeContext(ctx)
}

// peek waits for input, and returns its first few bytes. It leaves them in the socket.
func (c *client) peek() ([]byte, error) {
	socket, err := c.tcp.SyscallConn()
	if err != nil {
		return nil, err
	}
	var b [16]byte
	var n int
	var readErr error
	err = socket.Read(func(fd uintptr) bool {
		for {
			if n, _, readErr = syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK); readErr != syscall.EINTR {
				return readErr != syscall.EAGAIN
			}
		}
	})
	switch {
	case err != nil:
		return nil, err
	case readErr != nil || n == 0:
		return nil, io.EOF // closed or reset before the first byte
	}
	return b[:n], nil
}

// after calls f after a delay. The returned function stop cancels that call. stop returns false if
// f has already been started.
func after(delay time.Duration, f func()) (stop func() bool) {
	ctx, cancel := context.WithTimeout(context.Background(), delay)
	stopCall := context.AfterFunc(ctx, f)
	return func() bool {
		defer cancel()
		return stopCall()
	}
}

// Greet sends the greeting of a protocol in which the server speaks first. Call it before any Read
// or Write, and only on a connection for which OffersTLS is true. Greet returns when the client's
// first byte has arrived. If that byte starts a TLS handshake, Greet first completes the handshake.
//
// On loopback, Greet sends the greeting at once in plain text. If the client then starts TLS, Greet
// sends the greeting again inside TLS. On other connections, Greet sends the greeting only inside
// TLS, and returns ErrNeedsTLS for a client that sends plain text or nothing.
func Greet(conn net.Conn, greeting func() []byte) error {
	c := conn.(*client)
	if c.loopback {
		if _, err := c.Write(greeting()); err != nil {
			return err
		}
	} else {
		stop := after(silenceTimeout, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
		if _, _ = c.peek(); !stop() { // ignore peek's error; detect reports it below
			return ErrNeedsTLS
		}
	}
	switch err := c.detect(); {
	case err != nil:
		return err
	case IsExposed(c):
		return ErrNeedsTLS
	case IsTLS(c):
		_, err = c.Write(greeting())
		return err
	}
	return nil
}

// OffersTLS reports whether a connection comes from a listener that Listen made with a TLS
// configuration.
func OffersTLS(conn net.Conn) bool {
	c, ok := conn.(*client)
	return ok && c.config != nil
}

// IsTLS reports whether the client of an accepted connection has started TLS.
func IsTLS(conn net.Conn) bool {
	c, ok := conn.(*client)
	return ok && c.secure.Load() != nil
}

// IsExposed reports whether an accepted connection uses neither TLS nor loopback. Call it only
// after the first Read, which detects whether the client uses TLS.
func IsExposed(conn net.Conn) bool {
	c, ok := conn.(*client)
	return ok && !c.loopback && !IsTLS(c)
}

// OnLoopback reports whether both ends of a connection have loopback addresses.
func OnLoopback(conn net.Conn) bool {
	local, ok1 := conn.LocalAddr().(*net.TCPAddr)
	remote, ok2 := conn.RemoteAddr().(*net.TCPAddr)
	return ok1 && ok2 && local.IP.IsLoopback() && remote.IP.IsLoopback()
}
