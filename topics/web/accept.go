package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// closingConnections is the number of connections that an Acceptor allows above its limit. A server
// at its limit must still accept a new connection, either to tell the client that it is refused, or
// to close an old connection and serve the new one.
const closingConnections = 8

// Acceptor accepts connections and serves each in its own goroutine. All fields are required.
type Acceptor struct {
	// Limit is the number of connections that the server keeps open. Run accepts up to
	// closingConnections more, and then waits until one has ended, so that a burst of clients
	// cannot use up the file descriptors.
	Limit int
	// Serve must close the connection before it returns.
	Serve func(net.Conn)
	// Group tracks the goroutines that call Serve, so that the caller can wait for them.
	Group  *sync.WaitGroup
	Clock  timesvc.Clock
	Logger *slog.Logger
}

// Run accepts connections until ctx ends. The caller must close the listener at that time. Run
// retries after temporary errors.
func (a Acceptor) Run(ctx context.Context, ln net.Listener) error {
	openc := make(chan struct{}, a.Limit+closingConnections)
	for {
		select {
		case openc <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		conn, err := a.accept(ctx, ln)
		if conn == nil {
			return err
		}
		a.Group.Go(func() {
			defer func() { <-openc }()
			a.Serve(conn)
		})
	}
}

// accept returns the next connection. It returns nil and no error if ctx has ended.
func (a Acceptor) accept(ctx context.Context, ln net.Listener) (net.Conn, error) {
	for wait := 5 * time.Millisecond; ; wait = min(2*wait, time.Second) {
		conn, err := ln.Accept()
		switch {
		case err == nil:
			return conn, nil
		case ctx.Err() != nil:
			return nil, nil
		case errors.Is(err, net.ErrClosed):
			return nil, fmt.Errorf("accept on %s: %w", ln.Addr(), err)
		}
		a.Logger.Warn("cannot accept a connection; retrying", "addr", ln.Addr().String(), "err", err)
		pause := a.Clock.NewTimer(wait)
		select {
		case <-pause.C():
		case <-ctx.Done():
			pause.Stop()
		}
	}
}
