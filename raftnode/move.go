package raftnode

import (
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Target is the configuration that a group should reach. With Hold, learners are added, but the
// voters stay, and so do the other learners and the leader.
type Target struct {
	Voters []uint64
	Hold   bool
}

// Move takes the next step towards a target if this node leads the group. Call it on every node at
// each tick, and more often to shorten a move. The target may change at any time. A target without
// voters means that the group has none.
//
// One change removes the learners that are not in the target, and adds the missing replicas as
// learners. When all learners have caught up and a majority of the target responds, one joint
// change reaches the target. A leader that is not in the target first hands over to a voter that
// is. If none of those responds, it changes the voters to the target plus itself, and then hands
// over. As with Want, a raft id never replaces a newer id of the same node.
//
// reached is true if this node is a proposing leader, the group has exactly the target's voters
// and no other members, and no change is in progress. Other nodes may not know that yet, and this
// node's commit index may not be on disk. So the removed replicas are needed until an entry that is
// proposed after that moment is committed.
func (h *Host) Move(g GroupID, t Target) (reached bool) {
	c := h.running(g)
	if c == nil {
		return false
	}
	if c.move.aim(t) {
		c.members.change = nil
	}
	b := c.rn.BasicStatus()
	if !c.move.active() || !c.proposing(b) {
		return false
	}
	if c.move.remindedAt != h.ticks {
		c.move.remindedAt = h.ticks
		c.remind(&h.early, b)
	}
	conf := c.members.conf
	switch {
	case c.members.changing || c.members.change != nil:
	case slices.Equal(conf.Voters, c.move.voters) && len(conf.Learners)+len(conf.VotersOutgoing) == 0:
		return true
	case b.LeadTransferee != raft.None:
	case len(conf.VotersOutgoing) == 0:
		c.approach(h.ticks)
	case c.quiet(b):
		c.members.change, c.idle = &raftpb.ConfChangeV2{}, false // ends the joint configuration
	}
	return false
}

// move is a group's target, as last passed to Host.Move.
type move struct {
	given  []uint64 // Target.Voters
	voters []uint64 // the same ids, sorted
	hold   bool

	remindedAt int    // Host.ticks at the last call of core.remind
	handedAt   int    // Host.ticks at the last handover to the target
	handedTerm uint64 // the term of that handover
}

// aim sets the target, and reports whether it has changed.
func (m *move) aim(t Target) bool {
	if t.Hold == m.hold && slices.Equal(t.Voters, m.given) {
		return false
	}
	m.given, m.voters, m.hold = slices.Clone(t.Voters), slices.Sorted(slices.Values(t.Voters)), t.Hold
	return true
}

// active reports whether the group has a target.
func (m *move) active() bool { return len(m.voters) > 0 }

// keeps reports whether a member stays in the group. Without a target, all members stay.
func (m *move) keeps(id uint64) bool {
	return !m.active() || slices.ContainsFunc(m.voters, func(v uint64) bool { return NodeOf(v) == NodeOf(id) && v <= id })
}

// goal returns the target's voters, sorted, each with the newest raft id that conf has for its node.
func (m *move) goal(conf *ConfState) []uint64 {
	goal := slices.Clone(m.voters)
	for _, id := range slices.Concat(conf.Voters, conf.Learners) {
		for i, v := range goal {
			if NodeOf(v) == NodeOf(id) {
				goal[i] = max(v, id)
			}
		}
	}
	slices.Sort(goal)
	return slices.Compact(goal)
}

// approach takes the next step of a move. The configuration must not be joint or changing.
func (c *core) approach(now int) {
	conf, self := c.members.conf, c.cfg.ID
	goal := c.move.goal(conf)
	leaving := !slices.Contains(goal, self)
	if leaving && !c.move.hold && c.handToTarget(goal, now) {
		return
	}
	if !c.majority(func(p *peer) bool { return p.id == self || p.active() }) {
		return
	}
	changes := changesOf(raftpb.ConfChangeAddLearnerNode, goal, slices.Concat(conf.Voters, conf.Learners))
	if !c.move.hold {
		changes = append(changes, changesOf(raftpb.ConfChangeRemoveNode, conf.Learners, goal)...)
	}
	if len(changes) > 0 {
		c.members.change, c.idle = &raftpb.ConfChangeV2{Changes: changes}, false
		return
	}
	if c.move.hold || !c.canDecide(goal) {
		return
	}
	if leaving {
		if slices.ContainsFunc(c.peers.voters(), func(p peer) bool { return p.active() && slices.Contains(goal, p.id) }) {
			return // that voter takes over when it has caught up
		}
		goal = append(goal, self)
	}
	if changes := voterChanges(conf, goal); len(changes) > 0 {
		c.members.change = &raftpb.ConfChangeV2{Transition: raftpb.ConfChangeTransitionJointImplicit.Enum(), Changes: changes}
		c.idle = false
	}
}

// canDecide reports whether the group would commit without a pause if it had these voters: all
// learners have caught up, and so has a majority of the voters, which also responds.
func (c *core) canDecide(voters []uint64) bool {
	if slices.ContainsFunc(c.members.conf.Learners, func(id uint64) bool { return !c.caughtUp(id) }) {
		return false
	}
	n := 0
	for _, id := range voters {
		if id == c.cfg.ID || c.peers.find(id).active() && c.caughtUp(id) {
			n++
		}
	}
	return n > len(voters)/2 || planted.Bug == planted.ShrinkOntoDead
}

// handToTarget transfers the leadership to the most preferred voter in goal that can lead at once,
// and reports whether there is one. The group accepts no proposals during a transfer, so a failed
// one is repeated only after three election timeouts.
func (c *core) handToTarget(goal []uint64, now int) bool {
	term := c.state.Term
	if c.move.handedTerm == term && now-c.move.handedAt < 3*c.cfg.ElectionTicks {
		return false
	}
	for _, v := range c.peers.voters() {
		// Raft does not campaign before it has applied all changes of the configuration. A voter with
		// a full disk would hand the group back.
		ready := v.active() && c.caughtUp(v.id) && v.applied >= c.members.index && (v.disk == diskFree || v.disk == diskFull && c.cfg.Full())
		if ready && slices.Contains(goal, v.id) {
			c.move.handedAt, c.move.handedTerm = now, term
			c.transfer(v.id, CauseRemoval)
			return true
		}
	}
	return false
}

// remind sends the messages that a move would otherwise wait for. A member reports its applied
// index only in response to a heartbeat, so it gets an extra one. And a voter ignores the request
// to campaign until it has applied the latest change of the configuration, so that is repeated.
func (c *core) remind(out *Output, b raft.BasicStatus) {
	conf := c.members.conf
	if b.LeadTransferee == raft.None && (c.move.hold || slices.Equal(conf.Voters, c.move.voters)) {
		return
	}
	last, _ := c.log.LastIndex()
	c.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		p := c.peers.find(id)
		if id == c.cfg.ID || !p.active() {
			return
		}
		m := &raftpb.Message{From: new(c.cfg.ID), To: new(id), Term: new(b.GetTerm())}
		switch {
		case id == b.LeadTransferee && pr.Match == last && !c.taken:
			m.Type = raftpb.MsgTimeoutNow.Enum()
		case c.move.keeps(id) && (p.disk == diskUnknown || p.applied < c.members.index || p.applied+maxLag < c.lead.commit):
			m.Type, m.Commit = raftpb.MsgHeartbeat.Enum(), new(min(pr.Match, b.GetCommit()))
		default:
			return
		}
		c.send(out, m)
	})
}

// voterChanges returns the changes after which the voters are goal.
func voterChanges(conf *ConfState, goal []uint64) []*raftpb.ConfChangeSingle {
	return slices.Concat(
		changesOf(raftpb.ConfChangeAddNode, goal, conf.Voters),
		changesOf(raftpb.ConfChangeRemoveNode, conf.Voters, goal))
}

// changesOf returns a change of type t for each of ids that is not in except.
func changesOf(t raftpb.ConfChangeType, ids, except []uint64) (changes []*raftpb.ConfChangeSingle) {
	for _, id := range ids {
		if !slices.Contains(except, id) {
			changes = append(changes, &raftpb.ConfChangeSingle{Type: t.Enum(), NodeId: new(id)})
		}
	}
	return changes
}
