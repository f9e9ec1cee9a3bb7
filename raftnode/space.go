package raftnode

import "go.etcd.io/raft/v3/raftpb"

// Followers report a full disk in their heartbeat responses. From these reports the leader decides
// whether the group is short of space (see lacksSpace), and tells the followers in its heartbeats.
// Both kinds of message carry the information in the Reject field, which raft does not use for
// them. A leader with a full disk transfers the leadership to a voter with space.

// diskState is what a leader knows about the disk of a member.
type diskState uint8

const (
	diskUnknown diskState = iota // the member has sent no heartbeat response in this term
	diskFree
	diskFull
)

// reportSpace sets Reject in an outgoing heartbeat if the group is short of space, and in an
// outgoing heartbeat response if this node's disk is full.
func (c *core) reportSpace(m *raftpb.Message) {
	if t := m.GetType(); t == raftpb.MsgHeartbeat && c.noSpace || t == raftpb.MsgHeartbeatResp && c.cfg.Full() {
		m.Reject = new(true)
	}
}

// receiveSpace records whether an incoming heartbeat or heartbeat response reports a lack of disk
// space.
func (c *core) receiveSpace(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgHeartbeat:
		if m.GetTerm() == c.state.Term {
			c.noSpace = m.GetReject()
		}
	case raftpb.MsgHeartbeatResp:
		if p := c.peers.find(m.GetFrom()); p != nil {
			if p.disk = diskFree; m.GetReject() {
				p.disk = diskFull
			}
		}
	}
}

// lacksSpace reports whether the group is short of space. That is the case if at least one
// available voter has a full disk, and the available voters with space do not form a majority.
func (c *core) lacksSpace() bool {
	full := false
	free := c.majority(func(p *peer) bool {
		self := p.id == c.cfg.ID
		if !self && !c.available(p) {
			return false
		}
		if p.disk == diskFull || self && c.cfg.Full() {
			full = true
			return false
		}
		return true
	})
	return full && !free
}

// yielding reports whether this leader has stopped proposing in order to hand the group over: its
// own disk is full, but a majority of the voters has space.
func (c *core) yielding() bool { return !c.noSpace && c.cfg.Full() }

// yield transfers the leadership to a voter that has space and is up to date, if there is one.
// Voters that stay in the group come first.
func (c *core) yield() {
	for _, stays := range []bool{true, false} {
		for _, v := range c.peers.voters() {
			if c.move.keeps(v.id) == stays && v.disk == diskFree && v.active() && c.caughtUp(v.id) {
				c.transfer(v.id, CauseDiskFull)
				return
			}
		}
	}
}
