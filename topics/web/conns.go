package web

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc/loglimit"
)

// NewServer returns an HTTP server that is limited to the given number of connections. At the
// limit, a new connection replaces the one that has been idle for longest or, if none is idle, the
// one with the oldest request. Idle or slow clients therefore cannot lock out others, such as the
// controller's health checks.
//
// A connection counts as idle until the header of its request has arrived completely.
func NewServer(h http.Handler, guard *access.Guard, log *slog.Logger, connections int) *http.Server {
	c := &conns{most: connections, open: make(map[net.Conn]*conn)}
	return &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			conn, _ := r.Context().Value(connKey{}).(net.Conn)
			c.setServing(conn, true)
			defer c.setServing(conn, false)
			h.ServeHTTP(w, r)
		}),
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      2 * time.Minute,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		ErrorLog:          slog.NewLogLogger(loglimit.Library(log, "HTTP server"), slog.LevelWarn),
		ConnState:         c.changed,
		ConnContext: func(ctx context.Context, conn net.Conn) context.Context {
			return context.WithValue(guard.ConnContext(ctx, conn), connKey{}, conn)
		},
	}
}

type connKey struct{}

// Abandoned reports whether the client of a request has disconnected. The request's context also
// ends then, but possibly only after the handler has done its work.
func Abandoned(r *http.Request) bool {
	conn, _ := r.Context().Value(connKey{}).(net.Conn)
	return r.Context().Err() != nil || access.Ended(conn)
}

// conns are the open connections of an HTTP server.
type conns struct {
	most int

	mu     sync.Mutex // guards what follows
	open   map[net.Conn]*conn
	events uint64
}

type conn struct {
	serving  bool   // a request is in progress
	hijacked bool   // the handler has taken over the connection, and closes it when the request ends
	since    uint64 // the value of conns.events when the connection last became idle or busy
}

// changed is the ConnState hook of the server.
func (c *conns) changed(nc net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch state {
	case http.StateNew:
		if len(c.open) >= c.most {
			c.closeOneLocked()
		}
		c.events++
		c.open[nc] = &conn{since: c.events}
	case http.StateHijacked:
		if known := c.open[nc]; known != nil {
			known.hijacked = true
		}
	case http.StateClosed:
		delete(c.open, nc)
	}
}

func (c *conns) setServing(nc net.Conn, serving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	known := c.open[nc]
	if known == nil {
		return // the connection has already been closed
	}
	if known.hijacked {
		delete(c.open, nc)
		return
	}
	c.events++
	known.serving, known.since = serving, c.events
}

func (c *conns) closeOneLocked() {
	var first net.Conn
	var least *conn
	for nc, known := range c.open {
		if least == nil || !known.serving && least.serving || known.serving == least.serving && known.since < least.since {
			first, least = nc, known
		}
	}
	if first != nil {
		delete(c.open, first)
		_ = first.Close()
	}
}
