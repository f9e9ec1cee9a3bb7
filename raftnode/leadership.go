package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// rankTicks is the number of ticks between one voter's turn to campaign and the next voter's turn;
// see the type leadership.
const rankTicks = 2

// leadership holds the state of two mechanisms that decide, together with raft's timers, which node
// leads a group. First, when the leader has failed, the voters campaign one after another. Second,
// a leader transfers the leadership to the voter that is connected to the most nodes. If several
// voters are equally well connected, the preferred voter wins (see Config.Conf).
//
// When a leader fails, all others see its connections close within a millisecond. If all campaigned
// at once, the vote would often be split and cost an election timeout. So the voters campaign in
// the group's order of preference, rankTicks apart, until there is a leader. Raft's election
// timeout remains the fallback. All campaigns start with a pre-vote, so a closed connection alone
// does not depose a leader that the others still hear from.
type leadership struct {
	turn  int             // ticks until this node campaigns; 0: not scheduled
	until int             // ticks until this node stops scheduling campaigns
	early *raftpb.Message // a vote request that came while this node followed a leader; see receiveVote
	age   int             // ticks since the request in the field early arrived

	candidateLast uint64 // last index in the log of the latest node that asked for a pre-vote

	commit   uint64 // commit index at the last tick
	led      int    // ticks since the leader or the term changed
	steady   int    // ticks for which the preferred voter has been ready to lead; negative to delay a retry
	worse    int    // ticks for which another voter has had more connections than this node
	draining bool
	damaged  bool // a follower needs an entry that is damaged on this node
	patience int  // ticks for which Host.HandOver is ignored
}

// activeTicks is the number of ticks without a message after which a voter counts as unavailable.
// In a real node, the leader sends a heartbeat every three ticks, so this value tolerates the loss
// of one heartbeat or response.
const activeTicks = 7

// maxLag is how many entries a node's applied index may be behind the commit index. A node that is
// further behind does not campaign, and does not count as caught up.
const maxLag = 1000

// begin schedules this node's first campaign, because a group starts without a known leader.
func (c *core) begin() {
	c.lead.turn = 1 + rankTicks*c.peers.rank(c.cfg.ID)
	c.lead.until = 2 * c.cfg.ElectionTicks
}

// majorityWithoutSelf reports whether the other available voters form a majority, so that they can
// elect a leader without this node.
func (c *core) majorityWithoutSelf() bool {
	return c.majority(func(p *peer) bool { return p.id != c.cfg.ID && c.available(p) })
}

// available reports whether the leader considers a member available. A new leader has not heard
// from all members yet. During its first activeTicks ticks, it therefore counts every member as
// available unless that member's connection has closed.
func (c *core) available(p *peer) bool { return !p.gone && (c.lead.led <= activeTicks || p.active()) }

// changed resets the counters after a change of leader or term. If there is a leader now, it
// cancels the scheduled campaigns.
func (l *leadership) changed(s State) {
	l.steady = 0
	l.worse = 0
	l.led = 0
	if s.Leader != 0 {
		l.turn, l.until = 0, 0
	}
}

// peerClosed handles the closed connection of a peer that has probably failed.
func (c *core) peerClosed(peer uint64) {
	l := &c.lead
	p := c.peers.find(peer)
	if p == nil || peer == c.cfg.ID {
		return
	}
	p.gone, p.heard = true, 0
	s := c.current()
	if s.Role == Leader {
		c.rn.ReportUnreachable(peer)
		c.touch()
		return
	}
	if s.Leader != peer {
		return
	}
	_ = c.rn.ForgetLeader()
	c.witness.suspect(CauseClosed)
	c.touch()
	l.until = 2 * c.cfg.ElectionTicks
	l.turn = rankTicks * c.peers.rank(c.cfg.ID)
	// Another follower may have noticed the failure first and already requested this node's vote.
	if early := l.early; early != nil && l.age < rankTicks && early.GetFrom() != peer {
		l.early = nil
		c.receiveVote(early)
	}
	if l.turn == 0 {
		l.turn = c.nextTurn()
		c.campaign()
	}
}

// receiveStale processes a message from a leader whose connection has just closed. That leader has
// probably failed since it sent the message. This node accepts the entries, but does not treat the
// sender as its leader again. If this node was campaigning, it campaigns again.
func (c *core) receiveStale(m *raftpb.Message) {
	was := c.current()
	c.step(m)
	if now := c.current(); now.Leader != m.GetFrom() || was.Leader == now.Leader {
		return
	}
	_ = c.rn.ForgetLeader()
	if was.Role == Candidate {
		c.campaign()
	}
}

// nextTurn returns the number of ticks until this node may campaign again. The delay is long enough
// for every other voter to campaign once.
func (c *core) nextTurn() int {
	n := 0
	for _, v := range c.peers.voters() {
		if !v.gone {
			n++
		}
	}
	return rankTicks * max(n, 1)
}

// campaign starts a pre-vote if the group has no leader and this node is able to lead: it is a
// voter, has not lost its applied state (see Config.Stateless), and has all entries known to be
// committed. The node must also be at most maxLag entries behind the commit index, because before a
// campaign raft scans all unapplied entries for configuration changes.
func (c *core) campaign() {
	b := c.rn.BasicStatus()
	if self := c.peers.find(c.cfg.ID); self == nil || !self.voter || c.stateless {
		return
	}
	if b.RaftState == raft.StateLeader || b.Lead != raft.None || b.GetCommit() > c.stable+maxLag {
		return
	}
	if last, err := c.log.LastIndex(); err != nil || last < c.cfg.Committed(c.group) {
		return
	}
	_ = c.rn.Campaign()
	c.touch()
}

// receiveVote processes a request for a vote or a pre-vote. It drops the request if the candidate
// lacks entries that are known to be committed.
//
// While this node follows a leader, raft ignores the request. But this node may learn a moment
// later that the leader has failed. So receiveVote saves the request, and peerClosed then processes
// it again.
//
// If there is no leader and the candidate's log is behind this node's, the candidate cannot get
// this node's vote. This node then campaigns itself, without waiting for its turn.
func (c *core) receiveVote(m *raftpb.Message) {
	if m.GetIndex() < c.cfg.Committed(c.group) {
		return
	}
	l := &c.lead
	s := c.current()
	if s.Leader != 0 && s.Role != Leader {
		l.early, l.age = m, 0
	}
	c.step(m)
	if isHandover(m) && m.GetTerm() > s.Term {
		c.witness.suspect(CauseHandover)
	}
	if s.Leader == 0 && s.Role == Follower && l.until > 0 && m.GetType() == raftpb.MsgPreVote && c.longerThan(m) {
		c.campaign()
	}
}

// longerThan reports whether this node's log on disk is more up to date than a candidate's.
func (c *core) longerThan(m *raftpb.Message) bool {
	last, err := c.log.LastIndex()
	if err != nil {
		return false
	}
	term, err := c.log.Term(last)
	if err != nil {
		return false
	}
	return term > m.GetLogTerm() || term == m.GetLogTerm() && last > m.GetIndex()
}

// tickLeadership starts scheduled campaigns and transfers the leadership if another voter should
// lead the group.
func (c *core) tickLeadership() {
	l := &c.lead
	for i := range c.peers {
		c.peers[i].heard++
	}
	l.led++
	l.patience = max(l.patience-1, 0)
	if l.age++; l.age >= rankTicks {
		l.early = nil
	}
	if l.until > 0 {
		l.until--
	}
	if l.until > 0 && l.turn > 0 {
		if l.turn--; l.turn == 0 {
			l.turn = c.nextTurn()
			c.campaign()
		}
	}
	b := c.rn.BasicStatus()
	c.witness.tick(b)
	if b.RaftState == raft.StateLeader {
		c.noSpace = c.lacksSpace()
	}
	if b.RaftState == raft.StateLeader && b.LeadTransferee == raft.None {
		if l.draining {
			l.damaged = false
			c.drain(CauseDrain)
		} else if l.damaged {
			l.damaged = false
			c.drain(CauseDamage)
		} else if c.cfg.Full() {
			c.yield()
		} else if !c.connect() {
			c.spread()
		}
	}
	l.commit = b.GetCommit()
}

// receiveHeartbeatResp records a follower's number of connections and its applied index, and passes
// the message to raft. The follower has put these two numbers into the fields Index and Commit; see
// core.send.
func (c *core) receiveHeartbeatResp(m *raftpb.Message) {
	if p := c.peers.find(m.GetFrom()); p != nil {
		p.linked, p.applied = m.GetIndex(), m.GetCommit()
	}
	c.step(m)
}

// connect transfers the leadership to a voter that is connected to more nodes than this leader, and
// reports whether such a voter exists. This helps a follower that has lost its link to this leader
// but still reaches other nodes. Such a follower receives no entries, and it cannot win an
// election, because the others still hear from the leader. A better connected leader may be able to
// reach that follower. Each transfer goes to a voter with more connections, so the leadership
// cannot move back and forth.
func (c *core) connect() bool {
	l := &c.lead
	to, most := uint64(0), *c.links.count
	voters := c.peers.voters()
	for i := range voters {
		if v := &voters[i]; v.id != c.cfg.ID && c.move.keeps(v.id) && v.linked > most && v.disk != diskFull && v.active() && c.caughtUp(v.id) {
			to, most = v.id, v.linked
		}
	}
	if to == 0 {
		l.worse = 0
		return false
	}
	// Wait for an election timeout before the transfer. When a node fails, the others do not all
	// notice it at the same moment, so one of them may briefly seem to be better connected.
	if l.worse++; l.worse >= c.cfg.ElectionTicks {
		l.worse = 0
		c.transfer(to, CauseConnections)
	}
	return true
}

// spread transfers the leadership to the group's preferred voter once that voter has been ready for
// spreadTicks. The groups prefer different voters, so this spreads the leaders over the nodes.
// Ready means available, up to date, with disk space, and at least as well connected as this node.
// If the transfer fails, spread waits ten times as long before the next attempt.
func (c *core) spread() {
	l := &c.lead
	to := c.preferred()
	if to == nil || to.id == c.cfg.ID || !to.active() || to.disk == diskFull || to.linked < *c.links.count || !c.caughtUp(to.id) {
		l.steady = min(l.steady, 0)
		return
	}
	if l.steady++; l.steady < c.cfg.spreadTicks {
		return
	}
	l.steady = -10 * c.cfg.spreadTicks
	c.transfer(to.id, CauseBalance)
}

// preferred returns the first voter in the order of preference that stays in the group, or nil.
func (c *core) preferred() *peer {
	for i := range c.peers.voters() {
		if c.move.keeps(c.peers[i].id) {
			return &c.peers[i]
		}
	}
	return nil
}

// caughtUp reports whether a member has stored all entries that were committed at the last tick,
// and has applied all but at most maxLag of them. caughtUp does not require the newest entries,
// because in a busy group those are always still in flight.
func (c *core) caughtUp(id uint64) bool {
	p := c.peers.find(id)
	if p == nil || p.applied+maxLag < c.lead.commit {
		return false
	}
	ok := false
	c.rn.WithProgress(func(v uint64, _ raft.ProgressType, pr tracker.Progress) {
		if v == id {
			ok = pr.State == tracker.StateReplicate && pr.Match >= max(c.lead.commit, c.ownIndex)
		}
	})
	return ok
}

// drain transfers the leadership to the active voter with the longest log, other than this node.
// Among the voters that are up to date, those that stay in the group come first.
func (c *core) drain(cause Cause) {
	var to, match uint64
	var toStays bool
	c.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if p := c.peers.find(id); id == c.cfg.ID || !p.voter || !p.active() {
			return
		}
		stays := c.move.keeps(id) && pr.Match >= c.lead.commit
		longer := pr.Match > match || pr.Match == match && c.peers.rank(id) < c.peers.rank(to)
		if to == 0 || stays && !toStays || stays == toStays && longer {
			to, match, toStays = id, pr.Match, stays
		}
	})
	if to != 0 {
		c.transfer(to, cause)
	}
}

func (c *core) transfer(to uint64, cause Cause) {
	if b := c.rn.BasicStatus(); b.RaftState == raft.StateLeader && to != c.cfg.ID {
		c.rn.TransferLeader(to)
		c.witness.cause = cause
		c.touch()
	}
}
