package member

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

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
	if r.age++; r.age > electionTicks/2 {
		r.repeatLocked()
	}
}

// onRead processes the answer of raftnode.Host to a request for a read index.
func (e *Engine) onRead(r raftnode.Read) {
	g := e.groups[r.Group]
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
func (e *Engine) Linearizable(id raftnode.GroupID, done func()) {
	e.linearizable(id, new(atomic.Bool), done)
}

// linearizable is like Linearizable, but the caller can cancel the read by setting over.
func (e *Engine) linearizable(id raftnode.GroupID, over *atomic.Bool, done func()) {
	g := e.groups[id]
	g.mu.Lock()
	g.reads.waiting = append(g.reads.waiting, appliedWait{over: over, done: done})
	g.mu.Unlock()
	e.wake(g)
}

// WhenApplied calls done when this node has applied a group up to index.
func (e *Engine) WhenApplied(id raftnode.GroupID, index uint64, done func()) {
	e.groups[id].whenApplied(index, new(atomic.Bool), done)
}

// Barrier implements backend.Reader.
func (e *Engine) Barrier(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) (asOf uint64, err error) {
	ref, _ := e.c.Reference()
	now := uint64(ref)
	if consistency == wire.ReadLocal || len(indexes) == 0 {
		return e.lastStamp(indexes, now), nil
	}
	done := make(chan struct{}, len(indexes))
	// Setting over cancels the reads when Barrier returns. Otherwise they would pile up while there
	// is no leader.
	over := new(atomic.Bool)
	defer over.Store(true)
	for _, i := range indexes {
		if err := e.keeper.CheckDropped(raftnode.GroupID(i.Group), consistency, i.Index); err != nil {
			return 0, err
		}
		signal := func() { done <- struct{}{} }
		if consistency == wire.ReadLinearizable {
			e.linearizable(raftnode.GroupID(i.Group), over, signal)
		} else {
			e.groups[i.Group].whenApplied(i.Index, over, signal)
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
	return e.lastStamp(indexes, now), nil
}

// lastStamp looks at the timestamp of the last command that each of the given groups has applied.
// It returns the oldest of these timestamps, or now if that is older still.
func (e *Engine) lastStamp(indexes []backend.MinIndex, now uint64) uint64 {
	asOf := now
	for _, i := range indexes {
		g := e.groups[i.Group]
		g.mu.Lock()
		asOf = min(asOf, g.sm.LastStamp().TS)
		g.mu.Unlock()
	}
	return asOf
}

// LastTS implements backend.Reader.
func (e *Engine) LastTS(group uint64) uint64 { return e.LastStamp(raftnode.GroupID(group)).TS }

// Bounds implements backend.Reader.
func (e *Engine) Bounds(s topics.Stream) (first, next uint64, err error) {
	x, err := e.Extent(s)
	return x.First, x.Next, err
}

// Extent implements backend.Reader.
func (e *Engine) Extent(s topics.Stream) (topics.Extent, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return topics.Extent{}, backend.ErrTopicGone
	}
	if g.stateless() {
		return topics.Extent{}, wire.Errorf(wire.Internal, "node %s is fetching the state of %s, because its copy was damaged: try again, or read from another node", e.nodeName(e.id), g.id.Name())
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.broker.Extent(s), nil
}

// Seek implements backend.Reader.
func (e *Engine) Seek(s topics.Stream, ts uint64) (uint64, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return 0, backend.ErrTopicGone
	}
	offset, err := g.reader.OffsetAt(s, ts)
	return offset, e.keeper.ReadFailed(g.id, err)
}

// Read implements backend.Reader.
func (e *Engine) Read(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return nil, backend.ErrTopicGone
	}
	batches, err := g.reader.Read(s, from, maxBytes)
	return batches, e.keeper.ReadFailed(g.id, err)
}

// ReadAtMost is like Read, but returns at most maxBytes. The only exception is that it returns the
// first batch even if that batch alone is larger.
func (e *Engine) ReadAtMost(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return nil, backend.ErrTopicGone
	}
	batches, err := g.reader.ReadAtMost(s, from, maxBytes)
	return batches, e.keeper.ReadFailed(g.id, err)
}

// BytesAt returns how many bytes have to be read to get the message at an offset, or 0 if that is
// unknown.
func (e *Engine) BytesAt(s topics.Stream, offset uint64) int {
	return e.shard(s).reader.BytesAt(s, offset)
}

// SeekClientTime helps to find a partition's first record with a client timestamp of ms or later.
// The client timestamp is the record's own, not the leader's stamp, and ms is in milliseconds since
// 1970. The result is the offset at which to start searching: all records below it have earlier
// timestamps. The offset is only a lower bound, because it is computed without reading the records.
func (e *Engine) SeekClientTime(s topics.Stream, ms uint64) (uint64, error) {
	g := e.shard(s)
	g.mu.Lock()
	ts := g.broker.EarliestStamp(s, ms)
	g.mu.Unlock()
	return e.Seek(s, ts)
}

// ReadBack implements backend.Reader.
func (e *Engine) ReadBack(s topics.Stream, until uint64, maxBytes int) ([]topics.StoredBatch, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return nil, backend.ErrTopicGone
	}
	batches, err := g.reader.ReadBack(s, until, maxBytes)
	return batches, e.keeper.ReadFailed(g.id, err)
}

// streamGroup returns the group of a stream's shard, or false if the stream does not exist.
func (e *Engine) streamGroup(s topics.Stream) (*group, bool) {
	t, ok := e.cat.Topic(s.UID)
	if !ok || s.Partition >= t.Partitions {
		return nil, false
	}
	return e.shard(s), true
}

// watch is a callback for notifications. Its lock ensures that wake is not called after end
// has returned.
type watch struct {
	mu   sync.Mutex
	wake func()
}

func (w *watch) call() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.wake != nil {
		w.wake()
	}
}

func (w *watch) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wake = nil
}

// Watch implements backend.Reader. It calls wake when a stream has new messages.
func (e *Engine) Watch(s topics.Stream, wake func()) (stop func()) {
	g := e.shard(s)
	w := &watch{wake: wake}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.watches[s] = append(g.watches[s], w)
	return func() {
		w.end()
		g.mu.Lock()
		defer g.mu.Unlock()
		left := slices.DeleteFunc(g.watches[s], func(x *watch) bool { return x == w })
		if len(left) == 0 {
			delete(g.watches, s)
		} else {
			g.watches[s] = left
		}
	}
}

// notifyWatchersLocked notifies the watchers of the streams in which messages were stored.
func (g *group) notifyWatchersLocked(outcomes []topics.Outcome) {
	if len(g.watches) == 0 {
		return
	}
	written := make(map[topics.Stream]bool)
	for i := range outcomes {
		o := &outcomes[i]
		s := topics.Stream{UID: o.UID, Partition: o.Partition}
		if o.Code != topics.OK || o.Duplicate || written[s] {
			continue
		}
		written[s] = true
		for _, w := range g.watches[s] {
			g.laterLocked(w.call)
		}
	}
}

// notifyDeletedLocked notifies the watchers of all streams of deleted topics.
func (g *group) notifyDeletedLocked(uids []uint64) {
	for s, watches := range g.watches {
		if slices.Contains(uids, s.UID) {
			for _, w := range watches {
				g.laterLocked(w.call)
			}
		}
	}
}
