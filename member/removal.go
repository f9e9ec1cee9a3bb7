package member

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/topics/kafka"
)

const (
	// activeClientsTime lets Kafka clients that publish or fetch hear that this node leads nothing.
	// They then ask it for the brokers.
	activeClientsTime = 2 * time.Second
	// idleClientsTime lets the others connect again and ask, after their connections were closed.
	idleClientsTime = time.Second
)

// stopFor stops the node because a peer has refused its folder.
func (n *node) stopFor(e *Engine, err error) {
	if !n.isRemoval(e, err) {
		n.inbox.put(func() error { return err })
		return
	}
	select {
	case n.removedc <- err:
	default:
	}
}

// isRemoval reports whether err is the expected end of a leaving node that has served clients.
func (n *node) isRemoval(e *Engine, err error) bool {
	return errors.As(err, new(supersededError)) && n.greeted.Load() && !e.self().State.Wanted()
}

// awaitRemoval returns the peers' refusal of a node that has been removed, once its clients can do
// without it. It calls closeClients as soon as the node can answer nothing but Kafka's metadata.
func (n *node) awaitRemoval(ctx context.Context, closeClients, referClients func()) error {
	select {
	case <-ctx.Done():
		return nil
	case err := <-n.removedc:
		closeClients()
		referClients()
		return err
	}
}

// referral returns a function that lets Kafka clients learn which nodes remain, if this one is not
// wanted any more. Kafka has no way to tell them, and they ask only every few minutes. The function
// returns at once if a node remains that they have known since this one started.
func (n *node) referral(ctx context.Context, e *Engine, srv *kafka.Server) func() {
	known := e.layout().Members()
	remains := func(m layout.Node) bool {
		now, _ := e.layout().Node(m.RaftID)
		return now.State.Wanted()
	}
	refer := sync.OnceFunc(func() {
		if !srv.HasClients() {
			return
		}
		n.log.Info("waiting until Kafka clients have learned of the other nodes")
		n.pauseWhile(ctx, max(activeClientsTime, n.o.referFor), srv.HasClients)
		if srv.HasClients() {
			srv.HangUp()
			n.pauseWhile(ctx, idleClientsTime, func() bool { return true })
		}
	})
	return func() {
		if !e.self().State.Wanted() && !slices.ContainsFunc(known, remains) {
			refer()
		}
	}
}

// pauseWhile waits until ctx ends, the time is up, or reason returns false.
func (n *node) pauseWhile(ctx context.Context, longest time.Duration, reason func() bool) {
	ticker := n.clock.NewTicker(askEvery)
	defer ticker.Stop()
	for end := n.clock.Mono() + longest; ctx.Err() == nil && n.clock.Mono() < end && reason(); {
		select {
		case <-ctx.Done():
		case <-ticker.C():
		}
	}
}
