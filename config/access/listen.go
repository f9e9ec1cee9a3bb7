package access

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
)

// Listen listens for clients on a TCP address. If that address cannot be reached over loopback,
// Listen also listens on 127.0.0.1 with the same port, provided that the port is free there.
//
// A connection uses TLS with the given configuration if the client's first byte starts a handshake.
// The handshake runs in the connection's first Read. It therefore never delays Accept, and a client
// that is still in the handshake counts against the server's limit of connections. The server must
// refuse plain text that does not come over loopback; IsExposed detects such connections.
//
// When the listener accepts a connection, it looks up which user of this machine runs the client.
// The function Local uses the result.
func Listen(ctx context.Context, address string, config *tls.Config) (net.Listener, error) {
	return ListenAndInspect(ctx, address, config, nil)
}

// ListenAndInspect is like Listen, but shows the first bytes that each client sends to inspect, after
// decrypting them. inspect may be nil. It is called concurrently, and must not keep the bytes.
func ListenAndInspect(ctx context.Context, address string, config *tls.Config, inspect func(conn net.Conn, first []byte)) (net.Listener, error) {
	ln, err := listenOn(ctx, address, config, inspect)
	if err != nil {
		return nil, err
	}
	at := ln.Addr().(*net.TCPAddr)
	if at.IP.IsLoopback() || at.IP.IsUnspecified() {
		return ln, nil
	}
	loopback := net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: at.Port}
	second, err := listenOn(ctx, loopback.String(), config, inspect)
	if err != nil {
		return ln, nil // the port may be in use, for example by another node on this machine
	}
	return join(ln, second), nil
}

func listenOn(ctx context.Context, address string, config *tls.Config, inspect func(net.Conn, []byte)) (net.Listener, error) {
	socket := net.ListenConfig{Control: delayEnds}
	socket.SetMultipathTCP(false) // Multipath TCP does not support the packet filter that delayEnds attaches
	ln, err := socket.Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return clientListener{ln.(*net.TCPListener), config, inspect}, nil
}

type clientListener struct {
	*net.TCPListener
	config  *tls.Config
	inspect func(net.Conn, []byte)
}

// Accept implements net.Listener.
func (l clientListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	c := &client{Conn: conn, tcp: conn, config: l.config, inspect: l.inspect, loopback: OnLoopback(conn), timeout: handshakeTimeout, number: accepts.Add(1)}
	c.uid, c.known = userOf(conn)
	acceptEnd(conn)
	return c, nil
}

// joined is a listener that accepts the connections of several listeners. Its Addr method returns
// the address of the first of them.
type joined struct {
	listeners []net.Listener
	acceptedc chan arrival
	closedc   chan struct{}
	closeOnce sync.Once
	loops     sync.WaitGroup
}

type arrival struct {
	conn net.Conn
	err  error
}

func join(listeners ...net.Listener) net.Listener {
	j := &joined{listeners: listeners, acceptedc: make(chan arrival), closedc: make(chan struct{})}
	for _, ln := range listeners {
		j.loops.Go(func() { j.acceptLoop(ln) })
	}
	return j
}

func (j *joined) acceptLoop(ln net.Listener) {
	for {
		conn, err := ln.Accept()
		select {
		case j.acceptedc <- arrival{conn, err}:
		case <-j.closedc:
			if err == nil {
				conn.Close()
			}
			return
		}
	}
}

// Accept implements net.Listener.
func (j *joined) Accept() (net.Conn, error) {
	select {
	case a := <-j.acceptedc:
		return a.conn, a.err
	case <-j.closedc:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (j *joined) Addr() net.Addr { return j.listeners[0].Addr() }

// Close implements net.Listener.
func (j *joined) Close() (err error) {
	j.closeOnce.Do(func() {
		close(j.closedc)
		for _, ln := range j.listeners {
			err = errors.Join(err, ln.Close())
		}
		j.loops.Wait()
	})
	return err
}
