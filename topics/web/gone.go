package web

import (
	"context"
	"net"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// A server notices a closed connection when it reads or writes, and a request that waits for a
// Budget does neither. So the state of its connection is polled while it waits.

const goneEvery = 250 * time.Millisecond

type clientKey struct{}

type clientWatch struct {
	clock timesvc.Clock
	gone  func() bool
}

// WithClient returns a context for the requests of one client. A wait for a Budget with this
// context fails with context.Canceled once gone returns true. gone must not block, and is called
// only during such a wait, from another goroutine.
func WithClient(ctx context.Context, clock timesvc.Clock, gone func() bool) context.Context {
	return context.WithValue(ctx, clientKey{}, clientWatch{clock, gone})
}

// watchClient returns a context that also ends when the client of WithClient is gone.
func watchClient(ctx context.Context) (_ context.Context, stop func()) {
	w, ok := ctx.Value(clientKey{}).(clientWatch)
	if !ok {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	stopPolling := poll(w.clock, goneEvery, w.gone, cancel)
	return ctx, func() {
		stopPolling()
		cancel()
	}
}

// IsBroken reports whether a connection from access.Listen was closed or reset, so that nothing can
// be sent on it. Unlike access.Ended, it returns false if the client has closed only its sending side.
func IsBroken(conn net.Conn) bool {
	c, ok := conn.(interface{ Broken() bool })
	return ok && c.Broken()
}
