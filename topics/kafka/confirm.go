package kafka

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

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

// catchUpTimeout is how long a request waits for this node to catch up. After that, the request is
// answered from the state that the node has.
const catchUpTimeout = 500 * time.Millisecond

// catchUp waits until this node has applied everything that was acknowledged in a raft group, but
// at most for catchUpTimeout. It reports whether the node has caught up.
func (s *Server) catchUp(ctx context.Context, group uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	_, err := s.backend.Barrier(ctx, wire.ReadLinearizable, []backend.MinIndex{{Group: group}})
	return err == nil
}
