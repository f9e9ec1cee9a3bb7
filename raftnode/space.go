package raftnode

import "go.etcd.io/raft/v3/raftpb"

// Followers report a full disk in their heartbeat responses. The leader decides whether a majority
// has space, and reports that in its heartbeats. Both messages use the Reject field, which raft
// ignores in them. A leader with a full disk transfers the group to a voter with space.

// diskState is what a leader knows about the disk of a member.
type diskState uint8

const (
	diskUnknown diskState = iota // no heartbeat response in this term
	diskFree
	diskFull
)

// reportSpace marks an outgoing heartbeat or heartbeat response if disk space is lacking.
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

// lacksSpace reports whether a voter's disk is full and the available voters with space do not form
// a majority.
func (c *core) lacksSpace() bool {
	full, free, voters := 0, 0, c.peers.voters()
	for i := range voters {
		switch v, self := &voters[i], voters[i].id == c.cfg.ID; {
		case !self && !c.available(v):
		case v.disk == diskFull || self && c.cfg.Full():
			full++
		default:
			free++
		}
	}
	return full > 0 && free <= len(voters)/2
}

// yielding reports whether this leader has stopped proposing in order to hand the group over: its
// own disk is full, but a majority of the voters has space.
func (c *core) yielding() bool { return !c.noSpace && c.cfg.Full() }

// yield transfers the group to a voter that has space and is up to date, if there is one.
func (c *core) yield() {
	for _, v := range c.peers.voters() {
		if v.disk == diskFree && v.active() && c.caughtUp(v.id) {
			c.transfer(v.id)
			return
		}
	}
}
