package group

import (
	"fmt"
	"slices"

	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// A majority that is started from older copies of its folders loses committed entries, and its
// history forks from that of the remaining node. That node has the last copy of the entries, so it
// must exit instead of taking the data of the others.
//
// Raft notices a fork only while both logs have the entries, and only if their terms differ. So a
// follower also asks each new leader whether its lineage includes the follower's last applied
// entry, and a source refuses a Fetch from another lineage. Below topics.LineageLevel, the data of
// a transfer can only be checked for contradictions.

// lineageChecks is the state of a group's questions to other replicas.
type lineageChecks struct {
	checked  leadership   // the last leader that has this replica's entries
	outvoted topics.Point // the last applied entry when a majority had another chain hash
}

// leadership identifies a leader's term. A node with an older copy of its folder can lead the same
// term twice, but not in the same start.
type leadership struct {
	leader, term uint64
	start        uint64
}

func (g *Replica) leadershipLocked() leadership {
	return leadership{g.state.Leader, g.state.Term, g.o.Met(g.state.Leader)}
}

// Replayed reports whether the group has applied the entries that were committed in its log
// when the node started. Before that, its state does not show what the node could lose.
func (g *Replica) Replayed() bool {
	return g.stateless() || g.AppliedIndex() >= min(g.atStart, g.Status().Commit)
}

// pointLocked returns the point of a group's last applied entry. A group without a state knows only
// the term of its last committed one.
func (g *Replica) pointLocked() topics.Point {
	if !g.stateless() {
		return g.sm.PointAt(g.applied())
	}
	log := g.o.Log.Group(uint64(g.id))
	index := log.Durable().GetCommit()
	term, err := log.Term(index)
	if err != nil {
		return topics.Point{}
	}
	return topics.Point{Index: index, Term: term}
}

// SentPoint returns the point to send to other nodes, or the zero Point if they may not know what a
// lineage is.
func (g *Replica) SentPoint() topics.Point {
	level := g.set.Level()
	g.mu.Lock()
	defer g.mu.Unlock()
	if max(level, g.sm.Level()) < topics.LineageLevel {
		return topics.Point{}
	}
	return g.pointLocked()
}

// PointAt returns the point of an applied entry, or the zero Point if it has no lineage.
func (g *Replica) PointAt(index uint64) topics.Point {
	g.mu.Lock()
	defer g.mu.Unlock()
	if p := g.sm.PointAt(index); p.Lineage != 0 {
		return p
	}
	return topics.Point{}
}

// Descent reports whether the history of this replica includes a point.
func (g *Replica) Descent(p topics.Point) topics.Descent {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sm.Descent(p)
}

// checkLineage is called at each tick. It asks a leader that has not answered yet, or the majority
// that has outvoted this replica (see judgeLocked).
func (g *Replica) checkLineage() {
	g.mu.Lock()
	state, verdict, now := g.lineage, g.verdict, g.leadershipLocked()
	g.mu.Unlock()
	ask := func(p topics.Point, peers ...uint64) {
		for _, peer := range peers {
			if p.Index != 0 {
				g.Send(peer, transport.KindLineage, (&topics.LineageCheck{Point: p}).Encode())
			}
		}
	}
	if verdict.Outvoted {
		ask(state.outvoted, verdict.Differ...)
	} else if now.leader != 0 && now.leader != g.o.ID && now != state.checked && g.Replayed() {
		ask(g.SentPoint(), now.leader)
	}
}

// receiveLineage answers another replica's question, or processes its answer.
func (g *Replica) receiveLineage(from uint64, body []byte) error {
	c, err := topics.DecodeLineageCheck(body)
	if err != nil {
		return err
	}
	if c.Answer == topics.Undecided {
		if c.Answer = g.Descent(c.Point); c.Answer != topics.Undecided {
			g.Send(from, transport.KindLineage, c.Encode())
		}
		return nil
	}
	g.mu.Lock()
	defer g.unlock()
	outvoted := g.verdict.Outvoted && slices.Contains(g.verdict.Differ, from)
	switch {
	case from != g.state.Leader && !outvoted:
	case c.Answer == topics.Forked:
		g.forkedLocked(from, fmt.Errorf("it lacks entry %d of term %d", c.Index, c.Term))
	case outvoted && c.Point == g.lineage.outvoted:
		g.outvotedLocked()
	case from == g.state.Leader:
		g.lineage.checked = g.leadershipLocked()
	}
	return nil
}

// CheckBatches returns an error if the batches from another node contradict this node's state.
func (g *Replica) CheckBatches(from uint64, batches []topics.StreamRecord) error {
	if g.broker == nil {
		return nil
	}
	g.mu.Lock()
	defer g.unlock()
	return g.contradictedLocked(from, g.broker.CheckBatches(batches))
}

// CheckSnapshot returns an error if a snapshot from another node, which ends after the last applied
// entry, lacks entries of this node.
func (g *Replica) CheckSnapshot(from uint64, state storage.State) (err error) {
	g.mu.Lock()
	defer g.unlock()
	switch later := state.(type) {
	case *topics.StagedBroker:
		err = g.broker.CheckSuccessor(later.Broker, g.o.ID)
	case *topics.Catalogue:
		err = g.catalogue.CheckSuccessor(later, g.o.ID)
	}
	if p := g.pointLocked(); state.Descent(p) == topics.Forked {
		err = fmt.Errorf("it lacks entry %d of term %d", p.Index, p.Term)
	}
	return g.contradictedLocked(from, err)
}

// contradictedLocked returns err, the result of checking the data of a peer. Only a leader speaks
// for a majority: any other peer may itself be the node that differs.
func (g *Replica) contradictedLocked(peer uint64, err error) error {
	if err != nil && peer == g.state.Leader {
		g.forkedLocked(peer, err)
	}
	return err
}

// forkedLocked makes Set.Err return an error from now on.
func (g *Replica) forkedLocked(peer uint64, why error) {
	g.laterLocked(func() {
		err := fmt.Errorf("%s: the data of node %s does not continue that of this node (%v): acknowledged %w; keep the folders of all nodes, and see docs/troubleshooting/data.md",
			g.id.Name(), g.set.nodeName(peer), why, raftnode.ErrOthersLost)
		g.set.forked.CompareAndSwap(nil, &err)
		g.o.Wake()
	})
}
