package raftnode

import "go.etcd.io/raft/v3/raftpb"

// A node uses a configuration only when it knows that its entry is committed, and raft learns that
// only from a leader. If the leader fails during a move, that can block all elections: the nodes
// with the longest logs do not campaign, because they know that they are removed or do not know
// that they are promoted, and they refuse to vote for the others.
//
// So in a group with a target, pre-votes and their refusals name a committed entry, in the fields
// Commit (its index) and RejectHint (its term), which raft does not use there. A node that has had
// no leader for an election timeout and has that entry commits it.

// addCommitHint names a committed entry in an outgoing pre-vote or refusal.
func (c *core) addCommitHint(m *raftpb.Message) {
	if !c.move.active() {
		return
	}
	index := c.stable
	if m.GetType() == raftpb.MsgPreVoteResp {
		index = min(index, c.lead.candidateLast)
	}
	if term, err := c.log.Term(index); err == nil && term < MaxIndex {
		m.Commit, m.RejectHint = &index, &term
	}
}

// receiveCommitHint commits the entry that a pre-vote or its response names.
func (c *core) receiveCommitHint(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgPreVote {
		c.lead.candidateLast = m.GetIndex()
	}
	s := c.current()
	if m.GetCommit() <= s.Commit || s.Leader != 0 || c.lead.led < c.cfg.ElectionTicks {
		return
	}
	if term, err := c.log.Term(m.GetCommit()); err != nil || term != m.GetRejectHint() {
		return
	}
	// Only a heartbeat or an append can raise raft's commit index.
	c.step(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: &s.Term, Commit: m.Commit})
	_ = c.rn.ForgetLeader()
}
