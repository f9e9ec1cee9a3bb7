package group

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

// watchProgressLocked finds the stalled followers, and wakes the settle loop if this replica needs a
// snapshot. A follower that needs a snapshot does not count, because it stores no entries while it
// fetches one. If the fetch stalls, the follower reports that itself.
func (g *Replica) watchProgressLocked(now time.Duration) {
	status := g.Status()
	g.stalled = slices.DeleteFunc(g.lagging.update(&status, now), func(p raftnode.PeerStatus) bool {
		return p.Match < g.o.Log.Group(uint64(g.id)).Base()
	})
	if status.NeedsSnapshot != 0 {
		g.laterLocked(g.o.WakeSettle)
	}
}

// Problems returns the replicas that differ or are stalled, as far as this node knows.
func (s *Set) Problems() (problems []nodestatus.Problem) {
	for _, g := range s.replicas {
		g.mu.Lock()
		v, stalled := g.verdict, g.stalled
		g.mu.Unlock()
		if v.Differ != nil {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventReplicasDiffer, Group: g.id.String(), Message: s.difference(v)})
		}
		if since := s.o.LastFetched(g.id); since != 0 && s.o.Mono()-since >= stalledAfter {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventReplicaStalled, Group: g.id.String(),
				Message: fmt.Sprintf("%s needs a snapshot, but has received nothing for %v: start all nodes, and check their logs and disks", s.nodeName(s.o.ID), stalledAfter)})
		}
		for _, p := range stalled {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventReplicaStalled, Group: g.id.String(),
				Message: fmt.Sprintf("%s responds, but has stored nothing after entry %d for %v: check its log and its disk", s.nodeName(p.ID), p.Match, stalledAfter)})
		}
	}
	return problems
}
