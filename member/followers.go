package member

import (
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A replica is reported as stalled if it responds and is missing committed entries, but has stored
// nothing new for stalledAfter. This time is longer than the ordinary pauses of a disk.
const stalledAfter = 10 * time.Second

// followers tracks the replicas that lack committed entries, by raft id. For each one, it records
// the index of the last entry that the replica has stored, and when that index last changed.
type followers map[uint64]struct {
	match uint64
	since time.Duration
}

// update processes the group's current status. It returns the stalled replicas: those that respond
// and are behind, but have stored nothing for stalledAfter.
func (f followers) update(s *raftnode.GroupStatus, now time.Duration) (stalled []raftnode.PeerStatus) {
	if s.Role != raftnode.Leader {
		clear(f)
		return nil
	}
	for _, p := range s.Peers {
		was, lags := f[p.ID]
		switch {
		case !p.Active || p.Full || p.Match >= s.Commit:
			delete(f, p.ID)
		case !lags || was.match != p.Match:
			was.match, was.since = p.Match, now
			f[p.ID] = was
		case now-was.since >= stalledAfter:
			stalled = append(stalled, p)
		}
	}
	return stalled
}

// withoutFetching removes the replicas that need a snapshot from the list stalled. Such a replica
// stores no entries while it fetches the snapshot. If the fetch stalls, the replica reports that
// itself.
func (e *Engine) withoutFetching(g *group, stalled []raftnode.PeerStatus) []raftnode.PeerStatus {
	return slices.DeleteFunc(stalled, func(p raftnode.PeerStatus) bool { return p.Match < e.log.Group(uint64(g.id)).Base() })
}

// problems returns the problems of the cluster that this node knows of.
func (e *Engine) problems() []nodestatus.Problem {
	problems := e.keeper.Problems()
	for _, g := range e.groups {
		g.mu.Lock()
		v, stalled := g.verdict, g.stalled
		g.mu.Unlock()
		if v.Differ != nil {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventReplicasDiffer, Group: g.id.String(), Message: e.difference(v)})
		}
		if since := e.keeper.LastFetched(g.id); since != 0 && e.c.Mono()-since >= stalledAfter {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventReplicaStalled, Group: g.id.String(),
				Message: fmt.Sprintf("%s needs a snapshot, but has received nothing for %v: start all nodes, and check their logs and disks", e.nodeName(e.id), stalledAfter)})
		}
		for _, p := range stalled {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventReplicaStalled, Group: g.id.String(),
				Message: fmt.Sprintf("%s responds, but has stored nothing after entry %d for %v: check its log and its disk", e.nodeName(p.ID), p.Match, stalledAfter)})
		}
	}
	return problems
}
