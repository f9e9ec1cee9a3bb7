package group

import (
	"slices"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// pending is an unanswered request.
//
// A node resends its requests to each new leader, possibly long after their clients have given up
// and continued on another node. A request would then take effect after later ones. So it is
// cancelled at its deadline, and at the limits in topics.Request.
type pending struct {
	ticket    uint64
	deadline  time.Duration // measured with Options.Mono
	term      uint64        // see topics.Request.Term
	whileLed  bool          // see topics.Request.WhileLed
	cancelled bool
	done      func(topics.Result, error)
}

// submitLocked queues a request for the group's leader. Unless submitLocked returns an error, done
// is called exactly once, at a time when the lock is not held.
func (g *Sender) submitLocked(r topics.Request, deadline time.Duration, done func(topics.Result, error)) error {
	if r.Term != 0 && r.Term != g.state.Term {
		return backend.ErrNotLeader
	}
	g.token++
	ticket, err := g.forward.Submit(r, g.token)
	if err != nil {
		return wire.Errorf(wire.Busy, "too many requests are waiting for the leader of %s: slow down and try again", g.id.Name())
	}
	g.pending[g.token] = &pending{ticket: ticket, deadline: deadline, term: r.Term, whileLed: r.WhileLed && g.state.Leader != 0, done: done}
	if g.earliest == 0 || deadline < g.earliest {
		g.earliest = deadline
	}
	g.dirty.Store(true)
	return nil
}

// completeLocked schedules the callbacks of answered requests.
func (g *Sender) completeLocked(completions []topics.Completion) {
	for _, c := range completions {
		if p := g.pending[c.Token]; p != nil {
			delete(g.pending, c.Token)
			if c.Cancelled {
				g.failCancelledLocked(p)
			} else {
				g.laterLocked(func() { p.done(c.Result, nil) })
			}
		}
	}
}

// expireLocked fails the requests whose deadline has passed. If a request was never sent, the error
// says that nothing was written. Otherwise it says that the outcome is unknown.
func (g *Sender) expireLocked(now time.Duration) {
	if g.earliest == 0 || now < g.earliest {
		return
	}
	var expired []uint64
	g.earliest = 0
	for token, p := range g.pending {
		if p.deadline <= now {
			expired = append(expired, token)
		} else if g.earliest == 0 || p.deadline < g.earliest {
			g.earliest = p.deadline
		}
	}
	slices.Sort(expired)
	for _, token := range expired {
		p := g.pending[token]
		delete(g.pending, token)
		err := wire.Errorf(wire.Timeout, "timed out waiting for %s: the outcome is unknown; retry with the same id or seq, or the message may be stored twice", g.id.Name())
		if g.forward.Withdraw(p.ticket) || planted.Bug == planted.TimeoutAsRefusal {
			err = wire.Errorf(wire.NoQuorum, "%s has no leader: nothing was written; start more nodes of the cluster, or try again", g.id.Name())
			if g.state.Leader != 0 {
				err = wire.Errorf(wire.NoQuorum, "timed out waiting for %s to accept the request: nothing was written; try again", g.id.Name())
			}
		}
		g.laterLocked(func() { p.done(topics.Result{}, err) })
	}
	g.cancelSentLocked()
}

// cancelStaleLocked cancels the requests that must not be sent to the leader of the new state s.
func (g *Sender) cancelStaleLocked(s raftnode.State) {
	lost := g.headless >= ElectionTicks
	var stale []uint64
	for token, p := range g.pending {
		if p.term != 0 && p.term != s.Term || p.whileLed && lost {
			stale = append(stale, token)
		}
	}
	slices.Sort(stale)
	for _, token := range stale {
		p := g.pending[token]
		if p.cancelled = true; g.forward.Withdraw(p.ticket) {
			delete(g.pending, token)
			g.failCancelledLocked(p)
		}
	}
	g.cancelSentLocked()
}

// cancelSentLocked stops the resending of requests that have timed out or are cancelled.
func (g *Sender) cancelSentLocked() {
	g.forward.Cancel(func(token uint64) bool {
		p := g.pending[token]
		return p == nil || p.cancelled
	})
}

// failCancelledLocked fails a cancelled request that is known to have had no effect.
func (g *Sender) failCancelledLocked(p *pending) {
	err := backend.ErrNotLeader
	if p.term == 0 {
		err = wire.Errorf(wire.NoQuorum, "the node lost the connection to the leader of %s: nothing was written; try again", g.id.Name())
	}
	g.laterLocked(func() { p.done(topics.Result{}, err) })
}
