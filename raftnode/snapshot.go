package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Raft itself never sends or restores a snapshot. A leader only tells a follower where its log
// begins (MsgSnap). The follower reports GroupStatus.NeedsSnapshot, and its node fetches a snapshot
// from any other node. To install the snapshot, the node stops and restarts the group. To raft,
// this looks like a restart after a crash.

// announceBase sends a MsgSnap to each follower that needs entries that this leader has already
// removed from its log. The message names the base of the log, which is the last removed entry.
func (c *core) announceBase(out *Output) {
	b := c.rn.BasicStatus()
	first, err := c.log.FirstIndex()
	if b.RaftState != raft.StateLeader || err != nil || first == 1 {
		return
	}
	term, err := c.log.Term(first - 1)
	if err != nil {
		return // the log was compacted after FirstIndex returned
	}
	c.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id != c.cfg.ID && pr.Next < first && c.peers.find(id).active() {
			c.send(out, &raftpb.Message{
				Type: raftpb.MsgSnap.Enum(), From: new(c.cfg.ID), To: new(id), Term: new(b.GetTerm()),
				Index: new(first - 1), LogTerm: new(term),
			})
		}
	})
}

// receiveBase handles a MsgSnap, which names the last entry that the leader has removed from its
// log. If this node lacks that entry, receiveBase records that a snapshot is needed. It returns a
// MsgApp without entries, which the caller passes to raft in place of the MsgSnap. Raft
// acknowledges such a MsgApp once this node has the named entry or a later snapshot. The leader
// then resumes replication from the acknowledged index.
func (c *core) receiveBase(m *raftpb.Message) *raftpb.Message {
	if term, err := c.log.Term(m.GetIndex()); m.GetTerm() >= c.rn.BasicStatus().GetTerm() && (err != nil || term != m.GetLogTerm()) {
		c.needs = m.GetIndex()
	}
	return &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: m.From, To: m.To, Term: m.Term, Index: m.Index, LogTerm: m.LogTerm}
}

// Stop stops a group. The group is listed in Output.Stopped once its outstanding append is durable
// and all its delivered entries are applied. Until Restart, the group ignores messages and ticks,
// and does not access the log.
func (h *Host) Stop(g GroupID) { h.core(g).stopping = true }

// reportStopped adds the groups that have just stopped to the output. It must be called only while
// no append is outstanding.
func (h *Host) reportStopped(out *Output) {
	for _, c := range h.cores {
		if c.stopping && !c.stopped && !c.taken && len(c.out) == 0 {
			c.stopped = true
			out.Stopped = append(out.Stopped, c.group)
		}
	}
}

// Restart starts a stopped group from the log and the Config, as New does.
func (h *Host) Restart(g GroupID) error {
	old := h.core(g)
	old.dropReads(&h.early, ErrReadDropped)
	c, err := h.start(g, old.log)
	if err != nil {
		return err
	}
	c.state, c.witness = old.state, old.witness
	c.reads.last = old.reads.last
	c.lead.draining = h.draining
	for i := range h.cores {
		if h.cores[i] == old {
			h.cores[i] = c
		}
	}
	return nil
}

// running returns a group, or nil if it is unknown or is being stopped.
func (h *Host) running(g GroupID) *core {
	if c := h.core(g); c != nil && !c.stopping {
		return c
	}
	return nil
}
