package kafka

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// confirmer keeps a node from answering from stale state. The node may have been replaced as a
// shard's leader without knowing it. Its copy of the catalogue may also be behind, so that a name
// still refers to a topic that was deleted and created again. Its methods may be called concurrently.
type confirmer struct {
	backend Backend
	mono    func() time.Duration
	leases  []atomic.Int64 // by raft group, the time until which fetches need no confirmation
}

// fetchLease is how long one confirmation serves all fetches from a shard. A round trip for each
// fetch would slow consumers down, and an outdated high watermark loses no messages.
const fetchLease = 200 * time.Millisecond

func newConfirmer(o Options) *confirmer {
	return &confirmer{backend: o.Backend, mono: o.Clock.Mono, leases: make([]atomic.Int64, o.Shards+1)}
}

// groups waits until this node has applied everything that was acknowledged in some raft groups,
// and returns the groups for which it has succeeded. It gives up on a group when the node has no use
// for it any more (see serves), and on all when ctx ends.
func (c *confirmer) groups(ctx context.Context, groups ...uint64) []uint64 {
	groups = slices.Compact(slices.Sorted(slices.Values(groups)))
	for wait := catchUpTimeout; ctx.Err() == nil; wait *= 2 {
		if groups = slices.DeleteFunc(groups, func(g uint64) bool { return !c.serves(g) }); len(groups) == 0 {
			break
		}
		indexes := make([]backend.MinIndex, len(groups))
		for i, g := range groups {
			indexes[i].Group = g
		}
		limited, cancel := context.WithTimeout(ctx, wait)
		_, err := c.backend.Barrier(limited, wire.ReadLinearizable, indexes)
		timedOut := limited.Err() != nil
		if cancel(); err == nil {
			return groups
		} else if !timedOut {
			break
		}
	}
	return nil
}

// all is like groups, but only reports whether it has succeeded for all of them.
func (c *confirmer) all(ctx context.Context, groups ...uint64) bool {
	confirmed := c.groups(ctx, groups...)
	return !slices.ContainsFunc(groups, func(g uint64) bool { return !slices.Contains(confirmed, g) })
}

// serves reports whether this node answers from a raft group's state. It does so for a shard that
// it leads, and for the catalogue as long as it leads any group.
func (c *confirmer) serves(group uint64) bool {
	if group != backend.Catalogue {
		return c.backend.Leadership(group).Serving
	}
	for g := range uint64(len(c.leases)) {
		if c.backend.Leadership(g).Serving {
			return true
		}
	}
	return false
}

// leased reports whether a group was confirmed for a fetch less than fetchLease ago.
func (c *confirmer) leased(group uint64) bool {
	return c.mono() < time.Duration(c.leases[group].Load())
}

// lease is like groups, and starts a lease for each confirmed group.
func (c *confirmer) lease(ctx context.Context, groups []uint64) (confirmed []uint64) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	until := c.mono() + fetchLease
	confirmed = c.groups(ctx, groups...)
	for _, g := range confirmed {
		c.leases[g].Store(int64(until))
	}
	return confirmed
}

// confirmCoordinator confirms the state that a request to the coordinator reads. It returns an
// error response if the request must not be answered from the state that this node has.
func (s *Server) confirmCoordinator(ctx context.Context, req kmsg.Request) (refusal kmsg.Response) {
	shardOf := func(name string) uint64 { return shardGroup(topics.GroupShard(name, s.o.Shards)) }
	var shards []uint64
	switch req := req.(type) {
	case *kmsg.OffsetCommitRequest: // the shard needs no confirmation, because a commit is bound to its term
		if !s.confirmer.serves(shardOf(req.Group)) || !s.confirmer.all(ctx, backend.Catalogue) {
			return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(req.Topics, notCoordinator)}
		}
	case *kmsg.OffsetFetchRequest:
		if !s.confirmer.serves(shardOf(req.Group)) || !s.confirmer.all(ctx, backend.Catalogue, shardOf(req.Group)) {
			return refuseOffsetFetch(req, notCoordinator)
		}
	// For the next two it is enough to wait: a node that is cut off stops leading, and the
	// coordinator then drops its groups.
	case *kmsg.DescribeGroupsRequest:
		for _, name := range req.Groups {
			shards = append(shards, shardOf(name))
		}
		s.confirmer.groups(ctx, shards...)
	case *kmsg.ListGroupsRequest:
		for shard := range s.o.Shards {
			shards = append(shards, shardGroup(shard))
		}
		s.confirmer.groups(ctx, shards...)
	}
	return nil
}
