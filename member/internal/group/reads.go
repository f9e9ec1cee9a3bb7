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

// readRounds confirms linearizable reads of a group. For that, it asks the leader for a read index:
// the index that this node must have applied before it answers a read. Only one such request is in
// flight at a time. Reads that arrive in the meantime wait for the next request, because a read
// index is valid only for reads that started before it was requested.
type readRounds struct {
	asking  []appliedWait // reads covered by the request in flight; nil if there is none
	waiting []appliedWait // reads waiting for the next request; their index is not known yet
	ctx     uint64        // identifies the request in flight; never reused
	age     int           // ticks since the request was sent
}

// nextLocked starts the next request if none is in flight, reads are waiting, and the group has a
// leader. If ask is true, the caller must send the request, with ctx as its id.
func (r *readRounds) nextLocked(leader bool) (ctx uint64, ask bool) {
	if r.asking != nil || len(r.waiting) == 0 || !leader {
		return 0, false
	}
	r.asking, r.waiting = r.waiting, nil
	r.ctx++
	r.age = 0
	return r.ctx, true
}

// repeatLocked abandons the request in flight, and moves its reads to the next request.
func (r *readRounds) repeatLocked() {
	if r.asking != nil {
		r.waiting = append(r.asking, r.waiting...)
		r.asking = nil
		r.ctx++ // so that a late answer is ignored
	}
}

// tickLocked drops canceled reads, and retries a request that has been unanswered for half an
// election timeout.
func (r *readRounds) tickLocked() {
	r.waiting = slices.DeleteFunc(r.waiting, func(w appliedWait) bool { return w.over.Load() })
	if r.asking == nil {
		return
	}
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
	case r.Ctx != g.reads.ctx:
	case r.Err != nil:
		g.reads.repeatLocked() // retried at the next tick, or when there is a new leader
	default:
		confirmed, g.reads.asking = g.reads.asking, nil
		g.dirty.Store(true)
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
