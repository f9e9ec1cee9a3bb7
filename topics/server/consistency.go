package server

import (
	"context"
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// This file implements the waits that precede a read. A client may have learned of a topic,
// partition or offset from another node. So unless the read is local, this node catches up with the
// leader before it answers that something does not exist.

// resolve finds a topic, and waits until this node is up to date enough to read it with the given
// consistency. It also returns the as_of timestamp: this node has all messages up to that time.
func (s *session) resolve(ctx context.Context, want wire.TopicSelector, consistency wire.Consistency, marks ...mark) (*topics.Topic, uint64, error) {
	b := s.srv.backend
	if consistency == wire.ReadSession {
		if err := s.catchUpMissing(ctx, []wire.TopicSelector{want}, marks...); err != nil {
			return nil, 0, err
		}
	}
	for try := 0; ; try++ {
		before, known := b.Topic(want.Name)
		asOf, err := b.Barrier(ctx, consistency, s.indexes(before, want.Partition, consistency))
		if err != nil {
			return nil, 0, err
		}
		t, ok := b.Topic(want.Name)
		switch {
		case !ok:
			return nil, 0, wire.Errorf(wire.NoTopic, "topic %s does not exist", want.Name)
		case !has(t, want):
			return nil, 0, noPartition(t, want.Partition)
		case known && t.UID == before.UID && t.Partitions == before.Partitions:
			return t, asOf, nil
		case try == maxTries:
			return nil, 0, wire.Errorf(wire.Busy, "topic %s is being changed: try again", want.Name)
		}
	}
}

// catchUp waits until this node has applied everything that the group has acknowledged.
func (s *Server) catchUp(ctx context.Context, group uint64) error {
	_, err := s.backend.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: group}})
	return err
}

// catchUpMissing catches up with the catalogue if the request refers to something that this node
// does not know. That may be one of the named topics or partitions, or the topic of a cursor in
// marks.
func (s *session) catchUpMissing(ctx context.Context, named []wire.TopicSelector, marks ...mark) error {
	for _, want := range named {
		t, ok := s.srv.backend.Topic(want.Name)
		if !want.IsPattern() && (!ok || !has(t, want) || slices.ContainsFunc(marks, func(m mark) bool { return m.newer(t) })) {
			return s.srv.catchUp(ctx, backend.Catalogue)
		}
	}
	return nil
}

// has reports whether t has the partition that want names. If want names no partition, has returns
// true.
func has(t *topics.Topic, want wire.TopicSelector) bool {
	return want.Partition == wire.AnyPartition || uint64(want.Partition) < uint64(t.Partitions)
}

// awaitPosition checks whether a position is past the end of this node's copy of a partition. If
// so, and the read has session consistency, it catches up with the shard. It returns an error for a
// cursor that is still past the end.
func (s *session) awaitPosition(ctx context.Context, consistency wire.Consistency, stream topics.Stream, m mark) error {
	b := s.srv.backend
	ahead, err := m.isAhead(b, stream)
	if ahead && consistency == wire.ReadSession {
		if err := s.srv.catchUp(ctx, b.Group(stream)); err != nil {
			return err
		}
		ahead, err = m.isAhead(b, stream)
	}
	// Report the error here only for a cursor. For a plain offset that is past the end, offsetOf
	// reports the error.
	if err == nil && ahead && m.cursor != nil {
		return wire.Errorf(wire.Range, "the cursor is past the end of the data on this node: read without read=local")
	}
	return err
}

// indexes returns, for each group involved, the index that this node must have applied before it
// reads topic t. t is nil if this node does not know the topic yet.
func (s *session) indexes(t *topics.Topic, partition int, consistency wire.Consistency) []backend.MinIndex {
	var indexes []backend.MinIndex
	if consistency == wire.ReadLinearizable {
		indexes = append(indexes, backend.MinIndex{Group: backend.Catalogue})
	}
	if t == nil {
		return indexes
	}
	var groups []uint64
	if partition == wire.AnyPartition {
		groups = groupsOf(s.srv.backend, t.UID, t.Partitions)
	} else {
		groups = []uint64{s.srv.backend.Group(t.Stream(uint32(partition)))}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, group := range groups {
		indexes = append(indexes, backend.MinIndex{Group: group, Index: s.written[group]})
	}
	return indexes
}

// allWritten returns the index of the connection's last write in each group.
func (s *session) allWritten() []backend.MinIndex {
	s.mu.Lock()
	defer s.mu.Unlock()
	indexes := make([]backend.MinIndex, 0, len(s.written))
	for group, index := range s.written {
		indexes = append(indexes, backend.MinIndex{Group: group, Index: index})
	}
	return indexes
}

func noPartition(t *topics.Topic, partition int) *wire.Error {
	return wire.Errorf(wire.Range, "%s has no partition %d: it has %d, numbered from 0", t.Name, partition, t.Partitions)
}

func severalOffsets(t *topics.Topic) *wire.Error {
	return wire.Errorf(wire.Syntax, "%s has %d partitions, and each has its own offsets: choose one, as in %s/0, or use times", t.Name, t.Partitions, t.Name)
}
