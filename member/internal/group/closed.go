package group

import (
	"slices"
	"time"

	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// closedTime is what a node knows about the closed timestamps of a group. The last applied
// timestamp is always closed, because timestamps increase within a log. To get a higher closed
// timestamp while the group is idle, the node asks the leader.
type closedTime struct {
	// announced is the timestamp up to which the watchers have been notified of new messages. It is
	// updated only after the notifications. So a subscriber that reads announced has already been
	// notified of all messages up to that timestamp.
	announced uint64
	received  topics.ClosedTimestamp // the latest closed timestamp from a leader
	// valid is the latest closed timestamp from a leader that has become usable. A closed timestamp
	// c becomes usable when announced reaches c.After, the last timestamp that the leader had
	// assigned to an entry.
	valid     topics.ClosedTimestamp
	highest   uint64        // the highest closed timestamp of any term; see rememberLocked
	requested time.Duration // when this node last asked the leader, measured with Options.Mono
	waits     []*closedWait
}

// closedWait is a waiter that is notified when the group's closed timestamp reaches ts.
type closedWait struct {
	ts uint64
	w  Watch
}

// closedRequestInterval is the minimum time between two requests for a closed timestamp that this
// node sends to the leader of a group.
const closedRequestInterval = 5 * time.Millisecond

// closedLocked returns the group's closed timestamp. A closed timestamp received from a leader
// counts only during that leader's term, because the leader of a later term may assign timestamps
// below it.
func (g *Replica) closedLocked() uint64 {
	c := &g.closed
	if c.received.Term == g.state.Term && c.received.After <= c.announced {
		c.valid = c.received
	}
	if c.valid.Term == g.state.Term && c.valid.Term != 0 {
		return max(c.announced, c.valid.TS)
	}
	return c.announced
}

// receivedLocked records a leader's closed timestamp, unless a newer one has arrived before.
func (g *Replica) receivedLocked(c topics.ClosedTimestamp) {
	last := g.closed.received
	if c.Term < last.Term && last.Term <= g.state.Term || c.Term == last.Term && c.TS < last.TS {
		return
	}
	// c may not be usable yet, so the previously received value may still be needed. If that value is
	// usable, closedLocked saves it in g.closed.valid before c overwrites it.
	g.closedLocked()
	g.closed.received = c
	g.rememberLocked(c)
}

// rememberLocked records a closed timestamp, so that this node assigns only higher timestamps if it
// becomes leader. It skips c if c.TS is just the timestamp of the leader's last entry (c.After). If
// that entry is committed, the next leader finds the timestamp in the log anyway. If the entry is
// lost, its timestamp should be forgotten too, because it may come from a wrong clock.
func (g *Replica) rememberLocked(c topics.ClosedTimestamp) {
	if c.TS > c.After {
		g.closed.highest = max(g.closed.highest, c.TS)
	}
}

// endClosedWaitsLocked notifies and removes the waiters whose timestamp is now closed.
func (g *Replica) endClosedWaitsLocked() {
	closed := g.closedLocked()
	g.closed.waits = slices.DeleteFunc(g.closed.waits, func(w *closedWait) bool {
		if w.ts <= closed {
			g.laterLocked(w.w.Call)
		}
		return w.ts <= closed
	})
}

// announce records that the watchers have been notified of all messages up to ts.
func (g *Replica) announce(ts uint64) {
	g.mu.Lock()
	g.closed.announced = ts
	g.endClosedWaitsLocked()
	g.unlock()
}

// Closed returns the group's closed timestamp.
func (g *Replica) Closed() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closedLocked()
}

// AwaitClosed calls wake when the closed timestamp reaches ts. It asks the leader, which answers with
// the highest timestamp that it can close now. If that timestamp is below ts, the caller has to call
// AwaitClosed again.
func (g *Replica) AwaitClosed(ts uint64, wake func()) (stop func()) {
	w := &closedWait{ts: ts, w: Watch{wake: wake}}
	g.mu.Lock()
	g.closed.waits = append(g.closed.waits, w)
	leader, last, now := g.state.Leader, g.closed.requested, g.o.Mono()
	switch {
	case g.state.Proposing:
		if c, ok := g.leader.CloseTimestamp(); ok {
			g.receivedLocked(c)
		}
		leader = 0
	case leader == g.o.ID || last != 0 && now-last < closedRequestInterval:
		leader = 0
	case leader != 0:
		g.closed.requested = now
	}
	g.endClosedWaitsLocked()
	g.unlock()
	if leader != 0 {
		g.Send(leader, transport.KindClosedRequest, topics.EncodeClosedRequest(nil))
	}
	return func() {
		w.w.End()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.closed.waits = slices.DeleteFunc(g.closed.waits, func(x *closedWait) bool { return x == w })
	}
}

// receiveClosedRequest answers another node's request for a closed timestamp. It sends nothing
// unless this node leads the group.
func (g *Replica) receiveClosedRequest(from uint64, body []byte) error {
	if err := topics.DecodeClosedRequest(body); err != nil || g.broker == nil {
		return err
	}
	g.mu.Lock()
	c, ok := g.leader.CloseTimestamp()
	if ok {
		g.rememberLocked(c)
	}
	g.mu.Unlock()
	if ok {
		g.Send(from, transport.KindClosed, topics.EncodeClosed(nil, c))
	}
	return nil
}

// receiveClosed processes a closed timestamp from a leader.
func (g *Replica) receiveClosed(body []byte) error {
	c, err := topics.DecodeClosed(body)
	if err != nil {
		return err
	}
	now, _ := g.o.Reference()
	g.mu.Lock()
	if err := c.Check(now, g.sm.LastStamp().TS); err != nil {
		g.mu.Unlock()
		return err
	}
	g.receivedLocked(c)
	g.endClosedWaitsLocked()
	g.unlock()
	return nil
}
