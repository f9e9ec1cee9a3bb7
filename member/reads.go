package member

import (
	"context"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// Linearizable calls done once this node has applied all of the group's writes that were
// acknowledged before Linearizable was called.
func (e *Engine) Linearizable(id raftnode.GroupID, done func()) { e.groups.Get(id).Linearizable(done) }

// WhenApplied calls done when this node has applied a group up to index.
func (e *Engine) WhenApplied(id raftnode.GroupID, index uint64, done func()) {
	e.groups.Get(id).WhenApplied(index, done)
}

// Barrier implements backend.Reader.
func (e *Engine) Barrier(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) (asOf uint64, err error) {
	return e.groups.Barrier(ctx, consistency, indexes)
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
	if g.Lost() != 0 {
		return topics.Extent{}, wire.Errorf(wire.Internal, "node %s is fetching the state of %s, because its copy was damaged: try again, or read from another node", e.nodeName(e.id), g.ID().Name())
	}
	var x topics.Extent
	g.View(func(v group.View) { x = v.Broker.Extent(s) })
	return x, nil
}

// Cleaning returns the state of a partition's key compaction.
func (e *Engine) Cleaning(s topics.Stream) (c topics.Cleaning) {
	e.groups.Of(s).View(func(v group.View) { c = v.Broker.Cleaning(s) })
	return c
}

// Seek implements backend.Reader.
func (e *Engine) Seek(s topics.Stream, ts uint64) (uint64, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return 0, backend.ErrTopicGone
	}
	offset, err := g.Reader().OffsetAt(s, ts)
	return offset, e.keeper.ReadFailed(g.ID(), err)
}

// Read implements backend.Reader.
func (e *Engine) Read(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return nil, backend.ErrTopicGone
	}
	batches, err := g.Reader().Read(s, from, maxBytes)
	return batches, e.keeper.ReadFailed(g.ID(), err)
}

// ReadAtMost is like Read, but returns at most maxBytes. The only exception is that it returns the
// first batch even if that batch alone is larger.
func (e *Engine) ReadAtMost(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return nil, backend.ErrTopicGone
	}
	batches, err := g.Reader().ReadAtMost(s, from, maxBytes)
	if planted.Bug == planted.FollowerSkipsBatch && from == 0 && len(batches) > 2 && !g.State().Proposing {
		batches = append(batches[:1], batches[2:]...)
	}
	return batches, e.keeper.ReadFailed(g.ID(), err)
}

// BytesAt returns how many bytes have to be read to get the message at an offset, or 0 if that is
// unknown.
func (e *Engine) BytesAt(s topics.Stream, offset uint64) int {
	return e.groups.Of(s).Reader().BytesAt(s, offset)
}

// SeekClientTime helps to find a partition's first record with a client timestamp of ms or later.
// The client timestamp is the record's own, not the leader's stamp, and ms is in milliseconds since
// 1970. The result is the offset at which to start searching: all records below it have earlier
// timestamps. The offset is only a lower bound, because it is computed without reading the records.
func (e *Engine) SeekClientTime(s topics.Stream, ms uint64) (uint64, error) {
	var ts uint64
	e.groups.Of(s).View(func(v group.View) { ts = v.Broker.EarliestStamp(s, ms) })
	return e.Seek(s, ts)
}

// ReadBack implements backend.Reader.
func (e *Engine) ReadBack(s topics.Stream, until uint64, maxBytes int) ([]topics.StoredBatch, error) {
	g, ok := e.streamGroup(s)
	if !ok {
		return nil, backend.ErrTopicGone
	}
	batches, err := g.Reader().ReadBack(s, until, maxBytes)
	return batches, e.keeper.ReadFailed(g.ID(), err)
}

// streamGroup returns the group of a stream's shard, or false if the stream does not exist.
func (e *Engine) streamGroup(s topics.Stream) (*group.Replica, bool) {
	t, ok := e.cat.Topic(s.UID)
	if !ok || s.Partition >= t.Partitions {
		return nil, false
	}
	return e.groups.Of(s), true
}

// Watch implements backend.Reader. It calls wake when a stream has new messages.
func (e *Engine) Watch(s topics.Stream, wake func()) (stop func()) {
	return e.groups.Of(s).Watch(s, wake)
}

// Closed implements backend.Reader.
func (e *Engine) Closed(id uint64) uint64 { return e.groups.Get(raftnode.GroupID(id)).Closed() }

// AwaitClosed implements backend.Reader. It asks the leader, which answers with the highest
// timestamp that it can close now. If that timestamp is below ts, the caller has to call
// AwaitClosed again.
func (e *Engine) AwaitClosed(id, ts uint64, wake func()) (stop func()) {
	return e.groups.Get(raftnode.GroupID(id)).AwaitClosed(ts, wake)
}
