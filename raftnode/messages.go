package raftnode

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// No correct node reaches these limits. They are checked because the terms and indexes in messages
// are written to the log, where an extreme value would block the group permanently.
const (
	// maxTermJump is how far a message's term may be ahead of this node's. To get that far ahead, the
	// others would need one election per millisecond for 49 days.
	maxTermJump = 1 << 32
	// maxTerm is low enough that later elections cannot overflow the term.
	maxTerm = 1 << 62
	// MaxIndex is greater than any real log index. Reaching it would take a million entries per
	// second for two thousand years.
	MaxIndex = 1 << 56
)

// checkPlausible returns an error if a message has numbers that no correct node reaches.
func (c *core) checkPlausible(m *raftpb.Message) error {
	if term := m.GetTerm(); term >= maxTerm {
		return fmt.Errorf("its term %d is impossible", term)
	} else if term > maxTermJump { // a term up to maxTermJump cannot be too far ahead of this node's term
		if own := c.rn.BasicStatus().GetTerm(); term > own+maxTermJump {
			return fmt.Errorf("its term %d is too far above this node's, which is %d", term, own)
		}
	}
	if m.GetIndex() >= MaxIndex || m.GetRejectHint() >= MaxIndex {
		return fmt.Errorf("its index %d, or its hint %d, is impossible", m.GetIndex(), m.GetRejectHint())
	}
	if m.GetCommit() >= MaxIndex {
		return fmt.Errorf("its commit index %d is impossible", m.GetCommit())
	}
	return nil
}

// check returns an error for messages that would make raft panic, and for types that no Host sends.
// Proposals (MsgProp) are one such type, because raft's proposal forwarding is disabled.
func (h *Host) check(m *raftpb.Message) error {
	if m.GetTo() != h.cfg.ID {
		return fmt.Errorf("it is for node %d", m.GetTo())
	}
	if m.GetFrom() == h.cfg.ID || NodeOf(m.GetFrom()) == 0 {
		return errors.New("its sender is not another node")
	}
	if m.GetTerm() == 0 && m.GetType() != raftpb.MsgReadIndex && m.GetType() != sharedHeartbeat {
		return errors.New("it has no term")
	}
	switch m.GetType() {
	case raftpb.MsgApp:
		return checkEntries(m)
	case raftpb.MsgSnap:
		if m.GetIndex() == 0 || m.GetLogTerm() == 0 || m.GetLogTerm() > m.GetTerm() {
			return fmt.Errorf("no log begins after entry %d of term %d", m.GetIndex(), m.GetLogTerm())
		}
	case raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp:
		if n := len(m.GetContext()); n != 0 && n != 8 {
			return fmt.Errorf("its context has %d bytes", n)
		}
		return checkLinked(m)
	case sharedHeartbeat:
		if m.GetTerm() != 0 || m.GetCommit() != 0 {
			return errors.New("it has a term or a commit index outside its list of groups")
		}
		if n := len(m.GetContext()); n%listingBytes != 0 || n/listingBytes > len(h.cores) {
			return fmt.Errorf("its list of groups has %d bytes", n)
		}
		return checkLinked(m)
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		if len(m.GetEntries()) != 1 || len(m.GetEntries()[0].GetData()) != 16 {
			return errors.New("it does not have exactly one context")
		}
	case raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp, raftpb.MsgTimeoutNow:
	default:
		return errors.New("unexpected message type")
	}
	return nil
}

// checkLinked checks the number of connections that the sender of a message reports.
func checkLinked(m *raftpb.Message) error {
	if n := m.GetIndex(); n >= 1<<nodeBits {
		return fmt.Errorf("its sender is connected to %d other nodes", n)
	}
	return nil
}

// checkLost returns an error if a message proves that committed entries are missing. There are two
// cases, and raft would panic in both:
//
// First, the commit index in a heartbeat is never higher than the last index that the receiver has
// acknowledged. So if that commit index is beyond the end of this node's log, this node has lost
// entries (ErrLost).
//
// Second, a follower acknowledges only entries that the leader has sent, or entries that were
// already committed. So if this node leads and a follower acknowledges an index beyond the end of
// this node's log, this node lacks committed entries and should not have been elected (ErrElected).
func (c *core) checkLost(m *raftpb.Message) error {
	index := uint64(0)
	switch s := c.rn.BasicStatus(); m.GetType() {
	case raftpb.MsgHeartbeat:
		if m.GetTerm() >= s.GetTerm() {
			index = m.GetCommit()
		}
	case raftpb.MsgAppResp:
		if m.GetTerm() == s.GetTerm() && s.RaftState == raft.StateLeader && !m.GetReject() {
			index = m.GetIndex()
		}
	case raftpb.MsgApp:
		if m.GetTerm() >= s.GetTerm() && m.GetIndex() <= c.stable {
			return c.checkCommitted(m)
		}
	}
	if index <= c.stable { // the usual case
		return nil
	}
	last, err := c.log.LastIndex()
	if n := len(c.rd.Entries); n > 0 {
		last = max(last, c.rd.Entries[n-1].GetIndex())
	}
	if err != nil || index <= last {
		return err
	}
	if m.GetType() == raftpb.MsgAppResp {
		return fmt.Errorf("%s: a follower has committed entry %d, but the log ends at %d: %w", c.group.Name(), index, last, ErrElected)
	}
	return fmt.Errorf("%s: this node has acknowledged entry %d, but its log ends at %d: %w", c.group.Name(), index, last, ErrLost)
}

// checkCommitted returns ErrOthersLost if the leader has a different entry where this node has a
// committed one. Without this check, raft would ignore the message, and this replica would stay
// behind forever.
func (c *core) checkCommitted(m *raftpb.Message) error {
	index, term := m.GetIndex(), m.GetLogTerm()
	for i := 0; index <= c.stable; i++ {
		own, err := c.log.Term(index)
		if err != nil && !errors.Is(err, raft.ErrCompacted) {
			return fmt.Errorf("raftnode: group %s: term of entry %d: %w", c.group, index, err)
		}
		if err == nil && own != term {
			return fmt.Errorf("%s: entry %d is committed here with term %d, but the leader has it with term %d: acknowledged %w",
				c.group.Name(), index, own, term, ErrOthersLost)
		}
		if i == len(m.GetEntries()) {
			break
		}
		index, term = m.GetEntries()[i].GetIndex(), m.GetEntries()[i].GetTerm()
	}
	return nil
}

// checkEntries checks that the indexes of the entries are consecutive, that their terms never
// decrease, and that no entry has a higher term than the message.
func checkEntries(m *raftpb.Message) error {
	index, term := m.GetIndex(), m.GetLogTerm()
	for _, e := range m.GetEntries() {
		if e.GetIndex() != index+1 || e.GetTerm() < term || e.GetTerm() > m.GetTerm() || e.GetTerm() == 0 {
			return fmt.Errorf("entry %d of term %d follows entry %d of term %d", e.GetIndex(), e.GetTerm(), index, term)
		}
		if e.GetType() != raftpb.EntryNormal {
			if _, err := decodeChange(e); err != nil {
				return err
			}
		}
		index, term = e.GetIndex(), e.GetTerm()
	}
	return nil
}

// send adds a message to the output. A MsgApp that carries only a new commit index is delayed,
// because a MsgApp with entries often follows and makes it unnecessary. The delayed message is sent
// before any message that relies on the follower knowing the commit index.
func (c *core) send(out *Output, m *raftpb.Message) {
	p := c.peers.find(m.GetTo()) // nil if m answers a leader that is not in this node's configuration yet
	c.reportSpace(m)
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if c.stateless || m.GetIndex() < c.cfg.Committed(c.group) {
			return // this node must not lead, but raft's own election timeout made it campaign
		}
		if m.GetType() == raftpb.MsgPreVote {
			c.addCommitHint(m)
		}
	case raftpb.MsgPreVoteResp:
		if m.GetReject() {
			c.addCommitHint(m)
		}
	case raftpb.MsgApp:
		// The commit index of a change may be the last message to a member that the change removes.
		urgent := c.move.active() && (c.members.changing || len(c.members.conf.VotersOutgoing) > 0)
		if p != nil && !urgent && p.delay(m) {
			out.Held = true
			return
		}
	case raftpb.MsgHeartbeatResp:
		// Raft does not use Index and Commit in this message, so they carry this node's number of
		// connections and its applied index to the leader; see receiveHeartbeatResp.
		m.Index, m.Commit = c.links.count, new(c.applied)
	case raftpb.MsgTimeoutNow:
		m.Index = new(uint64(c.witness.cause)) // see receiveHandover
		fallthrough
	case raftpb.MsgReadIndexResp:
		if p != nil {
			c.releaseTo(out, p)
		}
	}
	out.Send = append(out.Send, Message{To: m.GetTo(), Group: c.group, Raft: m})
}

// delay holds back m if it carries only a new commit index, and reports whether it did.
func (p *peer) delay(m *raftpb.Message) bool {
	if q := p.delayed; q != nil && (m.GetTerm() > q.GetTerm() || m.GetTerm() == q.GetTerm() && m.GetCommit() >= q.GetCommit()) {
		p.delayed, p.aged = nil, false
	}
	if len(m.GetEntries()) == 0 && m.GetCommit() > p.sent {
		p.delayed, p.aged = m, false
		return true
	}
	p.sent = max(p.sent, m.GetCommit())
	return false
}

// release sends the messages that were already delayed at the previous call. If all is set, it
// sends every delayed message.
func (c *core) release(out *Output, all bool) {
	for i := range c.peers {
		if p := &c.peers[i]; all || p.aged {
			c.releaseTo(out, p)
		} else if p.delayed != nil {
			p.aged, out.Held = true, true
		}
	}
}

func (c *core) releaseTo(out *Output, p *peer) {
	m := p.delayed
	if p.delayed, p.aged = nil, false; m == nil {
		return
	}
	if m.GetTerm() == c.state.Term {
		p.sent = max(p.sent, m.GetCommit())
	}
	out.Send = append(out.Send, Message{To: m.GetTo(), Group: c.group, Raft: m})
}
