package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

// route selects the node to connect to, and retries on the next node after a failure. Producers and
// readers both use it, and differ only in the errors after which they give up.
type route struct {
	c *Client
	// at selects the node: modulo their number, it is an index into the addresses of the directory.
	// All readers of a Client share one index, and each Producer has its own.
	at          *atomic.Int64
	unreachable bool          // the last call of connect failed
	node        int64         // the value of *at when connect was last called
	began       time.Duration // when connect was called, on the monotonic clock
	fails       int           // consecutive failures; an attempt that makes progress may reset this to 0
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
	list := r.c.nodes.current()
	addr, clusterID := list.addresses[r.node%int64(len(list.addresses))], list.clusterID
	if slices.Contains(r.c.opt.Nodes, addr) {
		clusterID = "" // the caller has chosen it, whichever cluster is there
	}
	cn, err := r.c.dial(ctx, addr, clusterID)
	r.unreachable = err != nil
	switch {
	case err == nil:
		r.c.watchNodes(cn)
	case clusterID != "":
		// A learned address may not be meant for this client. So a refusal there, such as a
		// certificate for another name, must not end the retries.
		err = errors.New(err.Error())
	}
	return cn, err
}

// skipNode moves to the next node, unless another reader has already done so. It moves on from the
// preferred nodes to the others only if a node is unreachable.
func (r *route) skipNode() {
	list := r.c.nodes.current()
	next := (r.node + 1) % int64(len(list.addresses))
	if next == int64(list.preferred) && !r.unreachable {
		next = 0
	}
	r.at.CompareAndSwap(r.node, next)
}

// round returns how many attempts it takes to try each node that skipNode moves to.
func (r *route) round() int {
	list := r.c.nodes.current()
	if r.unreachable || r.node >= int64(list.preferred) {
		return len(list.addresses)
	}
	return list.preferred
}

// backOff pauses each time all nodes have failed in a row. The pause starts at 25 ms, doubles each
// time up to 1 s, and varies at random by up to half of its length. The time that has passed since
// the last call of connect counts as part of the pause.
func (r *route) backOff(ctx context.Context) {
	nodes, clock := r.round(), r.c.opt.Clock
	if r.fails%nodes != 0 {
		return
	}
	pause := min(25*time.Millisecond<<min(r.fails/nodes-1, 10), time.Second)
	r.c.sleep(ctx, pause/2+rand.N(pause)-(clock.Mono()-r.began))
}

// sleep returns after d, or when ctx ends.
func (c *Client) sleep(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	timer := c.opt.Clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
	case <-ctx.Done():
	}
}
