package group

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// appliedWait is a waiter that is notified when the group has applied index.
type appliedWait struct {
	index uint64
	over  *atomic.Bool // set when the caller has given up
	done  func()
}

// ReadTicks is how long raftnode.Host waits for the answer to a request for a read index. Requests
// are repeated much sooner, but on a slow link the answers to the earlier ones are the first to come.
const ReadTicks = 10 * ElectionTicks

// readRounds confirms linearizable reads of a group. For that, it asks the leader for a read index:
// the index that this node must have applied before it answers a read. It waits for one request at a
// time. Reads that arrive in the meantime wait for the next request, because a read index is valid
// only for reads that started before it was requested.
type readRounds struct {
	asking  []appliedWait // reads that a request covers; index is the id of the first such request
	waiting []appliedWait // reads waiting for the next request
	ctx     uint64        // the id of the latest request; never reused
	pending bool          // the latest request is unanswered, and need not be repeated yet
	age     int           // ticks since the latest request was sent
}

// nextLocked starts the next request if none is pending, reads are unconfirmed, and the group has a
// leader. If ask is true, the caller must send the request, with ctx as its id.
func (r *readRounds) nextLocked(leader bool) (ctx uint64, ask bool) {
	if r.pending || len(r.asking)+len(r.waiting) == 0 || !leader {
		return 0, false
	}
	r.ctx++
	for i := range r.waiting {
		r.waiting[i].index = r.ctx
	}
	r.asking, r.waiting = append(r.asking, r.waiting...), nil
	r.pending, r.age = true, 0
	return r.ctx, true
}

// repeatLocked stops waiting for the latest request. Its answer still counts if it comes.
func (r *readRounds) repeatLocked() { r.pending = false }

// confirmLocked removes and returns the reads that the answer to a request confirms.
func (r *readRounds) confirmLocked(ctx uint64) (confirmed []appliedWait) {
	if n := slices.IndexFunc(r.asking, func(w appliedWait) bool { return w.index > ctx }); n >= 0 {
		confirmed, r.asking = r.asking[:n:n], r.asking[n:]
		return confirmed
	}
	confirmed, r.asking, r.pending = r.asking, nil, false
	return confirmed
}

// tickLocked drops canceled reads, and retries a request that has been unanswered for half an
// election timeout.
func (r *readRounds) tickLocked() {
	canceled := func(w appliedWait) bool { return w.over.Load() }
	r.asking, r.waiting = slices.DeleteFunc(r.asking, canceled), slices.DeleteFunc(r.waiting, canceled)
	if r.age++; r.age > ElectionTicks/2 {
		r.repeatLocked()
	}
}

// OnRead processes the answer of raftnode.Host to a request for a read index. Only the raft loop may
// call it.
func (g *Replica) OnRead(r raftnode.Read) {
	g.mu.Lock()
	var confirmed []appliedWait
	switch {
	case r.Err == nil:
		confirmed = g.reads.confirmLocked(r.Ctx)
		g.dirty.Store(true)
	case r.Ctx == g.reads.ctx:
		g.reads.repeatLocked() // retried at the next tick, or when there is a new leader
	}
	g.mu.Unlock()
	for _, w := range confirmed {
		g.whenApplied(r.Index, w.over, w.done)
	}
}

// Linearizable calls done once this node has applied all of the group's writes that were
// acknowledged before Linearizable was called.
func (g *Replica) Linearizable(done func()) {
	g.linearizable(new(atomic.Bool), done)
}

// linearizable is like Linearizable, but the caller can cancel the read by setting over.
func (g *Replica) linearizable(over *atomic.Bool, done func()) {
	g.mu.Lock()
	g.reads.waiting = append(g.reads.waiting, appliedWait{over: over, done: done})
	g.mu.Unlock()
	g.wake()
}

// WhenApplied calls done when this node has applied the group up to index.
func (g *Replica) WhenApplied(index uint64, done func()) {
	g.whenApplied(index, new(atomic.Bool), done)
}

// whenApplied calls done when the group has applied index. If index is already applied, done is
// called before whenApplied returns. The caller can set over to give up waiting.
func (g *Replica) whenApplied(index uint64, over *atomic.Bool, done func()) {
	g.mu.Lock()
	if g.applied() < index {
		g.waits = append(g.waits, appliedWait{index, over, done})
		g.mu.Unlock()
		return
	}
	g.mu.Unlock()
	done()
}

// endWaitsLocked notifies the waiters whose index has been applied, and drops those that gave up.
func (g *Replica) endWaitsLocked() {
	applied := g.applied()
	g.waits = slices.DeleteFunc(g.waits, func(w appliedWait) bool {
		if w.index <= applied && !w.over.Load() {
			g.laterLocked(w.done)
		}
		return w.index <= applied || w.over.Load()
	})
}

// Barrier is backend.Reader.Barrier, for groups that this node holds.
func (s *Set) Barrier(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) (asOf uint64, err error) {
	ref, _ := s.o.Reference()
	now := uint64(ref)
	if consistency == wire.ReadLocal || len(indexes) == 0 {
		return s.lastStamp(indexes, now), nil
	}
	done := make(chan struct{}, len(indexes))
	// Setting over cancels the reads when Barrier returns. Otherwise they would pile up while there
	// is no leader.
	over := new(atomic.Bool)
	defer over.Store(true)
	for _, i := range indexes {
		if err := s.o.CheckRead(raftnode.GroupID(i.Group), consistency, i.Index); err != nil {
			return 0, err
		}
		signal := func() { done <- struct{}{} }
		if consistency == wire.ReadLinearizable {
			s.Get(raftnode.GroupID(i.Group)).linearizable(over, signal)
		} else {
			s.Get(raftnode.GroupID(i.Group)).whenApplied(i.Index, over, signal)
		}
	}
	for range indexes {
		select {
		case <-done:
		case <-ctx.Done():
			return 0, wire.Errorf(wire.NoQuorum, "timed out waiting for the latest data from a leader confirmed by a majority: try again, start more nodes of the cluster, or read with read=local")
		}
	}
	if consistency == wire.ReadLinearizable {
		return now, nil
	}
	return s.lastStamp(indexes, now), nil
}

// lastStamp looks at the timestamp of the last command that each of the given groups has applied.
// It returns the oldest of these timestamps, or now if that is older still.
func (s *Set) lastStamp(indexes []backend.MinIndex, now uint64) uint64 {
	asOf := now
	for _, i := range indexes {
		asOf = min(asOf, s.Get(raftnode.GroupID(i.Group)).LastStamp().TS)
	}
	return asOf
}
