package web

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// AcceptLoop passes the connections of a listener to serve until ctx ends, which must also close
// the listener. It retries after temporary errors, such as too many open files.
func AcceptLoop(ctx context.Context, ln net.Listener, clock timesvc.Clock, log *slog.Logger, serve func(net.Conn)) error {
	const first, most = 5 * time.Millisecond, time.Second
	wait := first
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil:
			wait = first
			serve(conn)
			continue
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept on %s: %w", ln.Addr(), err)
		}
		log.Warn("cannot accept a connection; retrying", "addr", ln.Addr().String(), "err", err)
		pause := clock.NewTimer(wait)
		select {
		case <-pause.C():
		case <-ctx.Done():
			pause.Stop()
		}
		wait = min(2*wait, most)
	}
}
