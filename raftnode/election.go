package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Cause is why a group held an election. It is only for display. The values are sent to other nodes;
// see docs/internals/formats/peer.md.
type Cause uint8

// The causes. Those after CauseHandover are a leader's reasons for a handover.
const (
	CauseFirst       Cause = iota + 1 // the group has never had a leader
	CauseStart                        // this node has not known a leader since it started
	CauseClosed                       // the leader's connection closed
	CauseTimeout                      // this node did not hear from the leader for an election timeout
	CauseNoMajority                   // this node was the leader, and did not hear from a majority
	CauseHandover                     // the leader handed over, and this node does not know why
	CauseDrain                        // the leader is about to exit
	CauseBalance                      // the group's preferred voter is ready to lead
	CauseConnections                  // another voter is connected to more nodes
	CauseDiskFull                     // the leader's disk is full
	CauseDamage                       // the leader's copy is damaged
	CauseRemoval                      // the leader's replica is being removed from the group
	causeEnd
)

// Election is a change of a group's leader or term, as this node saw it.
type Election struct {
	Group        GroupID
	Term, Leader uint64
	Previous     uint64 // the last leader that this node knew; 0: none
	Cause        Cause
}

// witness follows the leaders of a group, to find the cause of each election. It influences no
// decision.
type witness struct {
	leader, term uint64 // the last known leader, and its term
	// cause is the first sign since then that an election is coming, or 0.
	cause Cause
}

func newWitness(term uint64) witness {
	if term == 0 {
		return witness{cause: CauseFirst}
	}
	return witness{cause: CauseStart}
}

func (w *witness) suspect(cause Cause) {
	if w.cause == 0 {
		w.cause = cause
	}
}

// tick forgets a cause that has not led to an election, such as a handover that raft has given up.
func (w *witness) tick(b raft.BasicStatus) {
	if b.Lead != raft.None && b.GetTerm() == w.term && b.LeadTransferee == raft.None {
		w.cause = 0
	}
}

// observe processes a change of the leader or the term. It returns an Election if there is a new
// leader, unless this node has seen nothing of the election.
func (w *witness) observe(was, now State) (Election, bool) {
	if now.Leader == 0 {
		switch {
		case was.Role != Leader:
			w.suspect(CauseTimeout)
		case was.Term == now.Term:
			w.suspect(CauseNoMajority)
		}
		return Election{}, false
	}
	e := Election{Group: now.Group, Term: now.Term, Leader: now.Leader, Previous: w.leader, Cause: w.cause}
	// A node that has just started cannot tell a new leader from one that has led for days.
	seen := w.cause != 0 && now.Term != w.term && (w.leader != 0 || now.Role == Leader)
	*w = witness{leader: now.Leader, term: now.Term}
	return e, seen
}

// receiveHandover processes the leader's request to campaign at once. The request carries the
// leader's reason, because a leader that drains will not be there to report it.
func (c *core) receiveHandover(m *raftpb.Message) {
	term := c.current().Term
	c.step(m)
	if c.current().Term == term {
		return
	}
	c.witness.cause = CauseHandover
	if cause := m.GetIndex(); cause > uint64(CauseHandover) && cause < uint64(causeEnd) {
		c.witness.cause = Cause(cause)
	}
}

// isHandover reports whether m is the vote request of a node to which the leader is handing over.
func isHandover(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgVote && string(m.GetContext()) == "CampaignTransfer"
}
