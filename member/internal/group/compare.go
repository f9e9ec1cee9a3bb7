package group

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// Replicas compare their states at each Clock command in the log, by sending each other their chain
// hash at that index. A replica that differs from a majority stops (see Set.Err).

// replicas returns, for each replica of the group, the index of the last committed entry that the
// replica has synced. This node must be the group's leader.
func (g *Replica) replicas() []topics.Replica {
	s := g.Status()
	all := []topics.Replica{{RaftID: g.o.ID, Synced: min(s.Synced, s.Commit)}}
	for _, p := range s.Peers {
		all = append(all, topics.Replica{RaftID: p.ID, Synced: min(p.Match, s.Commit)})
	}
	return all
}

// clockedLocked checks whether the last applied entry has a Clock command with the leader's chain
// hash. If so, it compares the leader's hash with this replica's hash at the same index. It returns
// this replica's hash in a report, which the caller sends to the other replicas.
func (g *Replica) clockedLocked(self uint64) (own topics.ChainReport, ok bool) {
	for _, theirs := range g.sm.Reports() {
		chain, known := g.sm.ChainAt(theirs.Index)
		if !known {
			continue // this replica has no hash for an index before its checkpoint
		}
		own, ok = topics.ChainReport{RaftID: self, Index: theirs.Index, Chain: chain}, true
		g.compare.Add(own)
		g.compare.Add(theirs)
	}
	return own, ok
}

// report sends this replica's chain hash to all other replicas. Learners get it too, so that they
// can verify their data before they become voters.
func (g *Replica) report(conf *raftnode.ConfState, own topics.ChainReport) {
	for _, id := range slices.Concat(conf.Voters, conf.Learners) {
		if id != g.o.ID {
			g.sendChain(id, own)
		}
	}
}

func (g *Replica) sendChain(to uint64, r topics.ChainReport) {
	g.Send(to, transport.KindChain, topics.EncodeChain(nil, r))
}

// receiveChain processes another replica's chain hash. If it differs from this replica's hash, this
// replica sends its own hash again, in case the other replica did not get it the first time.
func (g *Replica) receiveChain(from uint64, body []byte) error {
	r, err := topics.DecodeChain(body, from)
	if err != nil {
		return err
	}
	g.mu.Lock()
	fresh := g.compare.Add(r)
	own, differs := g.compare.Contradicts(r)
	g.judgeLocked()
	g.unlock()
	if fresh && differs {
		g.sendChain(from, own)
	}
	return nil
}

// judgeLocked records which replicas have a different chain hash than this replica. If a majority
// differs from this replica, the replica is either damaged or has the last copy of entries that the
// majority has lost. With a lineage, checkLineage finds out which.
func (g *Replica) judgeLocked() {
	v, before := g.compare.Verdict(), g.verdict
	g.verdict = v
	switch {
	case v.Outvoted:
		if p := g.sm.PointAt(g.applied()); p.Lineage == 0 {
			g.outvotedLocked()
		} else if !before.Outvoted {
			g.lineage.outvoted = p
		}
	case slices.Equal(v.Differ, before.Differ) && v.Confirmed == before.Confirmed:
	case v.Differ == nil:
		g.laterLocked(func() { g.o.Logger.Info("the replicas agree again", g.id.Attr()) })
	default:
		g.laterLocked(func() {
			g.o.Logger.Error("replicas differ", g.id.Attr(), "peers", strings.Join(g.set.nodeNames(v.Differ), ","), "index", v.Index, "reason", g.set.difference(v))
		})
	}
}

// outvotedLocked makes Set.Err return an error from now on, so that the replica is replaced.
func (g *Replica) outvotedLocked() {
	g.set.diverged.Store(&topics.DivergedError{Group: g.id.Name(), Index: g.verdict.Index, Node: g.set.nodeName(g.o.ID), Peers: g.set.nodeNames(g.verdict.Differ)})
	g.laterLocked(g.o.Wake)
}

// difference returns a message for operators that says which replicas differ, and where in the log.
func (s *Set) difference(v topics.Verdict) string {
	peers := strings.Join(s.nodeNames(v.Differ), " and ")
	if v.Confirmed {
		return fmt.Sprintf("the data of %s differs from that of the majority at log entry %d: its disk or memory is faulty", peers, v.Index)
	}
	return fmt.Sprintf("the data of %s differs from that of %s at log entry %d, and there is no majority to decide which is correct: start all nodes of the cluster",
		peers, s.nodeName(s.o.ID), v.Index)
}
