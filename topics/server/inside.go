package server

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/gateway"
	"github.com/wiber/wiber/topics/wire"
)

// inside lets the node's HTTP handlers act as a text-protocol client of the same node, over
// in-memory connections. HTTP requests thus get the same ordering, limits and deduplication as the
// text protocol.
type inside struct {
	conns   chan net.Conn // passes the server's end of each new connection to ServeTCP
	client  *client.Client
	gateway *gateway.Gateway
}

func newInside(s *Server) (*inside, error) {
	in := &inside{conns: make(chan net.Conn)}
	var err error
	in.client, err = client.New(client.Options{Nodes: []string{"this node"}, Clock: s.clock, Dial: in.dial, Direct: true})
	if err != nil {
		return nil, err
	}
	in.gateway = gateway.New(gateway.Options{
		Streams: s.streams, Uploads: s.uploads, Refused: func(code wire.Code) { s.CountRefused(1, code) },
		Client: func(*http.Request) (*client.Client, func(), error) {
			if s.streams.Ending() {
				if err := s.leavingError(httpAddress); err != nil {
					return nil, nil, err
				}
			}
			return in.client, func() {}, nil
		},
	})
	return in, nil
}

func (in *inside) dial(ctx context.Context, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	closed := new(atomic.Bool)
	select {
	case in.conns <- &insideConn{theirs, closed}:
		return &insideConn{ours, closed}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// insideConn is one end of an in-memory connection.
type insideConn struct {
	net.Conn
	closed *atomic.Bool // shared by both ends
}

// Close implements net.Conn.
func (c *insideConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

// Broken reports whether either end was closed; see web.IsBroken.
func (c *insideConn) Broken() bool { return c.closed.Load() }

// serve starts a session for each connection until ctx ends.
func (in *inside) serve(ctx context.Context, sessions *sync.WaitGroup, serve func(net.Conn)) {
	for {
		select {
		case conn := <-in.conns:
			sessions.Go(func() { serve(conn) })
		case <-ctx.Done():
			return
		}
	}
}
