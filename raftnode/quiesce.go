package raftnode

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// An idle group whose followers have everything is quiescent: its raft gets no ticks, so it sends
// no heartbeats and starts no election. Instead, each node sends each other node one shared
// heartbeat per heartbeat interval, which lists all their idle groups. Shared heartbeats are not
// answered. See docs/internals/decisions.md.
//
//  1. A leader lists a group once every member has stored all entries.
//  2. A follower that has applied these entries becomes quiescent, and lists the group too.
//  3. The leader becomes quiescent when all followers list the group.
//
// A listing expires, so raft resumes by itself if a node fails or has new work. Quiescence only
// withholds ticks, and raft's safety does not depend on ticks.

// sharedHeartbeat is the message type of a shared heartbeat. Raft never sends this type to another
// node.
const sharedHeartbeat = raftpb.MsgBeat

// listing is the part of a shared heartbeat that describes one group.
type listing struct {
	group  GroupID
	term   uint64
	index  uint64 // the sender has applied the entries up to this index
	leader bool   // the sender leads the group
}

// listingBytes is the size of an encoded listing; see docs/internals/formats/peer.md.
const listingBytes = 25

func (l listing) appendTo(b []byte) []byte {
	for _, n := range []uint64{uint64(l.group), l.term, l.index} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	if l.leader {
		return append(b, 1)
	}
	return append(b, 0)
}

// decodeListing reads the first listingBytes bytes of b.
func decodeListing(b []byte) listing {
	le := binary.LittleEndian
	return listing{group: GroupID(le.Uint64(b)), term: le.Uint64(b[8:]), index: le.Uint64(b[16:]), leader: b[24] != 0}
}

// tickRaft passes a tick to raft, unless the group is quiescent.
func (c *core) tickRaft(out *Output) {
	b := c.rn.BasicStatus()
	for i := range c.peers {
		c.peers[i].listedFor = max(c.peers[i].listedFor-1, 0)
	}
	if c.quiescent(b) {
		if b.RaftState == raft.StateFollower {
			c.skipped++
		}
		return
	}
	// A follower makes up for the ticks that it has skipped since the last heartbeat, so that
	// quiescence does not delay an election.
	for range c.skipped + 1 {
		c.rn.Tick()
	}
	c.skipped = 0
	if leader := c.peers.find(b.Lead); leader != nil {
		// Raft's election timer has advanced. Stay awake until a heartbeat has reset it.
		leader.listedFor = 0
	}
	c.touch()
	c.announceBase(out)
}

// quiescent reports whether raft needs no ticks: the group is idle on this node, and the other side
// has recently listed it. For a follower, the other side is the leader. For a leader, it is all
// other members.
func (c *core) quiescent(b raft.BasicStatus) bool {
	if b.RaftState != raft.StateLeader {
		leader := c.peers.find(b.Lead)
		return leader != nil && leader.lists(c.applied) && c.atRest(b)
	}
	for i := range c.peers {
		if p := &c.peers[i]; p.id != c.cfg.ID && !p.lists(c.applied) {
			return false
		}
	}
	return c.atRest(b)
}

// lists reports whether the member has recently listed the group with the given index.
func (p *peer) lists(index uint64) bool { return p.listedFor > 0 && p.applied == index && !p.gone }

// atRest reports whether this node has no work in the group, and nothing to report that a listing
// cannot express. On a leader, it also requires that every member has stored all entries.
func (c *core) atRest(b raft.BasicStatus) bool {
	if c.taken || c.stopping || c.stateless || c.applied != b.GetCommit() || len(c.reads.asked) > 0 || c.noSpace || c.cfg.Full() {
		return false
	}
	if b.RaftState != raft.StateLeader {
		return true
	}
	waiting := c.kept != nil || c.wake && c.proposer != nil
	ok := c.proposing(b) && b.LeadTransferee == raft.None && !waiting
	c.rn.WithProgress(func(_ uint64, _ raft.ProgressType, pr tracker.Progress) {
		ok = ok && (pr.Match == c.applied && pr.State == tracker.StateReplicate || planted.Bug == planted.QuiescedEarly)
	})
	return ok
}

// sendSharedHeartbeats sends a shared heartbeat to each node with which this node has idle groups.
func (h *Host) sendSharedHeartbeats() {
	var messages []*raftpb.Message
	add := func(to uint64, l listing) {
		i := slices.IndexFunc(messages, func(m *raftpb.Message) bool { return m.GetTo() == to })
		if i < 0 {
			i = len(messages)
			messages = append(messages, &raftpb.Message{Type: sharedHeartbeat.Enum(), From: new(h.cfg.ID), To: new(to), Index: h.links.count})
		}
		messages[i].Context = l.appendTo(messages[i].Context)
	}
	for _, c := range h.cores {
		b := c.rn.BasicStatus()
		l := listing{group: c.group, term: b.GetTerm(), index: c.applied, leader: b.RaftState == raft.StateLeader}
		if l.leader && c.atRest(b) {
			for i := range c.peers {
				if id := c.peers[i].id; id != h.cfg.ID {
					add(id, l)
				}
			}
		} else if !l.leader && c.quiescent(b) {
			add(b.Lead, l)
		}
	}
	for _, m := range messages {
		h.early.Send = append(h.early.Send, Message{To: m.GetTo(), Group: Catalogue, Raft: m})
	}
}

// receiveSharedHeartbeat processes the listings of a shared heartbeat in order, and stops at the
// first invalid one.
func (h *Host) receiveSharedHeartbeat(m *raftpb.Message) error {
	if err := h.check(m); err != nil {
		return fmt.Errorf("raftnode: shared heartbeat of node %d: %w", m.GetFrom(), err)
	}
	for b := range slices.Chunk(m.GetContext(), listingBytes) {
		l := decodeListing(b)
		c := h.core(l.group)
		if c == nil {
			return fmt.Errorf("raftnode: shared heartbeat of node %d: it lists the unknown group %s", m.GetFrom(), l.group)
		}
		if l.leader && !c.quiescentAt(m.GetFrom(), l) {
			// The listing says the same as an ordinary heartbeat, which raft processes and answers.
			heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: m.To, Term: new(l.term), Commit: new(l.index)}
			if err := h.Receive(l.group, heartbeat); err != nil {
				return err
			}
		}
		c.recordListing(m.GetFrom(), m.GetIndex(), l)
	}
	return nil
}

// quiescentAt reports whether this node is a quiescent follower of leader, with the term and index
// that l has.
func (c *core) quiescentAt(leader uint64, l listing) bool {
	b := c.rn.BasicStatus()
	return b.Lead == leader && b.GetTerm() == l.term && c.applied == l.index && c.quiescent(b)
}

// recordListing records that the member "from" has listed the group. The parameter "linked" is the
// number of nodes that this member is connected to. The listing is ignored unless the member is
// this node's leader, or this node is the member's leader, in the listed term.
func (c *core) recordListing(from, linked uint64, l listing) {
	leader := c.cfg.ID
	if l.leader {
		leader = from
	}
	b, p := c.rn.BasicStatus(), c.peers.find(from)
	if p == nil || b.Lead != leader || b.GetTerm() != l.term || c.peers.maybeStale(from) {
		return
	}
	c.peers.markActive(from)
	p.peerReport = peerReport{linked: linked, applied: l.index, disk: diskFree, listedFor: c.listingTicks()}
	c.skipped = 0
}

// listingTicks returns the number of ticks after which a listing expires. One shared heartbeat may
// be lost without waking the group.
func (c *core) listingTicks() int { return 2*c.cfg.HeartbeatTicks + 2 }
