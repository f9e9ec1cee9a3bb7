package client

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// route selects the node to connect to, and retries on the next node after a failure. Producers and
// readers both use it, and differ only in the errors after which they give up.
type route struct {
	c *Client
	// at is a counter that selects the node: modulo len(Options.Nodes), it is an index into
	// Options.Nodes. All readers of a Client share one counter, and each Producer has its own.
	at    *atomic.Int64
	node  int64         // the value of *at when connect was last called
	began time.Duration // when connect was called, on the monotonic clock
	fails int           // consecutive failures; an attempt that makes progress may reset this to 0
}

// retry calls attempt until it succeeds. After each failure it calls giveUp. If giveUp returns an
// error, retry returns it; otherwise retry moves to the next node and backs off. Cancelling ctx
// only interrupts the back-off, so attempt or giveUp must check ctx to end the loop.
func (r *route) retry(ctx context.Context, attempt func() error, giveUp func(error) error) error {
	r.fails = 0
	for {
		err := attempt()
		if err == nil {
			return nil
		}
		r.fails++
		if err := giveUp(err); err != nil {
			return err
		}
		r.skipNode()
		r.backOff(ctx)
	}
}

// connect connects to the current node.
func (r *route) connect(ctx context.Context) (*conn, error) {
	r.node, r.began = r.at.Load(), r.c.opt.Clock.Mono()
	return r.c.dial(ctx, r.c.opt.Nodes[r.node%int64(len(r.c.opt.Nodes))])
}

// skipNode moves to the next node, unless another reader has already done so.
func (r *route) skipNode() { r.at.CompareAndSwap(r.node, r.node+1) }

// backOff pauses each time all nodes have failed in a row. The pause starts at 25 ms, doubles each
// time up to 1 s, and varies at random by up to half of its length. The time that has passed since
// the last call of connect counts as part of the pause.
func (r *route) backOff(ctx context.Context) {
	nodes, clock := len(r.c.opt.Nodes), r.c.opt.Clock
	if r.fails%nodes != 0 {
		return
	}
	pause := min(25*time.Millisecond<<min(r.fails/nodes-1, 10), time.Second)
	left := pause/2 + rand.N(pause) - (clock.Mono() - r.began)
	if left <= 0 {
		return
	}
	timer := clock.NewTimer(left)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
}
