package kafka

import (
	"net"
	"sync"
)

// hangUp knows the open connections, in order to close them all.
type hangUp struct {
	mu    sync.Mutex
	conns map[net.Conn]struct{}
}

func (h *hangUp) add(nc net.Conn) (remove func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.conns == nil {
		h.conns = make(map[net.Conn]struct{})
	}
	h.conns[nc] = struct{}{}
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.conns, nc)
	}
}

// HasClients reports whether a client is connected.
func (s *Server) HasClients() bool { return s.open.Load() > 0 }

// HangUp closes the connections of all clients, which makes them connect again and ask for metadata.
func (s *Server) HangUp() {
	s.hangUp.mu.Lock()
	defer s.hangUp.mu.Unlock()
	for nc := range s.hangUp.conns {
		go nc.Close() // closing TLS can wait for the client
	}
}

// closing calls f if c is closed before stop is called.
func closing(c <-chan struct{}, f func()) (stop func()) {
	stopped := make(chan struct{})
	go func() {
		select {
		case <-c:
			f()
		case <-stopped:
		}
	}()
	return func() { close(stopped) }
}
