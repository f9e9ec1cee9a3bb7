package raftnode

import (
	"errors"
	"fmt"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// storage is the log of one group.
type storage interface {
	raft.Storage
	// Pos returns the position of an entry's data in the log.
	Pos(index uint64) (wal.Pos, error)
	// Cached returns the first index that Entries can serve from memory.
	Cached() uint64
}

// core runs one raft group on this node.
//
// It handles one Ready (raft's batch of pending work) at a time. What the Ready has to store forms
// a record, which the Host writes in its next append. Once that append is durable, the core
// advances the Ready, which tells raft that the work is done, and takes the next Ready. Messages
// and ticks are processed at any time. A Ready that has no new entries, term or vote to store is
// advanced immediately. If it has a new commit index, that index is written with a later append.
type core struct {
	group GroupID
	cfg   *Config
	rn    *raft.RawNode
	log   storage
	state State // as last reported in Output.States
	err   error // see Host.Err

	// The current Ready.
	taken    bool // rd holds a Ready that is not advanced yet, or rewrites is set
	rewrites bool // record is not from a Ready; see Host.Rewrite
	rd       raft.Ready
	held     []Message         // messages to send when the append is durable
	record   wal.Record        // what the append has to write
	hard     *raftpb.HardState // the latest hard state from raft
	behind   bool              // the commit index in the field hard is not in the log yet
	dirty    bool              // raft may have work other than entries to apply, so run must take a Ready even if full() is true
	idle     bool              // the method run has nothing to do until the next input
	readying bool              // a call of rn.Ready is in progress

	// The state of applying. The entries up to the index stable are committed and on this node's
	// disk.
	stable   uint64
	next     uint64 // next index to deliver in Output.Apply
	applied  uint64 // as reported by Host.Applied
	recent   []*raftpb.Entry
	out      []outstanding
	outBytes uint64

	// Snapshots.
	needs             uint64 // index of the last entry that the leader has removed from its log; recorded only if this node lacks that entry
	stateless         bool   // see Config.Stateless
	stopping, stopped bool   // see Host.Stop

	// Proposing.
	proposer Proposer
	wake     bool   // the proposer may have work
	kept     []byte // an entry from the proposer that raft dropped; it is proposed again within keptTerm
	keptTerm uint64
	stuck    bool // raft has just dropped the entry in kept; do not retry before the next input
	ownTerm  uint64
	ownIndex uint64 // index of the empty entry with which this node began to lead in ownTerm; 0 until known

	members membership
	peers   peers // the members of the configuration
	move    move

	noSpace bool // see GroupStatus.NoSpace
	skipped int  // ticks that this quiescent follower has withheld from raft since it last heard from the leader

	reads   readQueue
	lead    leadership
	witness witness
	links   *links // shared by all groups of the Host
	pace    *pace  // shared by all groups of the Host
}

// entryOverhead estimates the memory that an entry uses in addition to its data.
const entryOverhead = 256

// outstanding is a run of entries that was delivered and is not applied yet.
type outstanding struct{ last, bytes uint64 }

// newCore starts a group from its log. It returns an error for any state that would make raft
// panic.
func newCore(g GroupID, cfg *Config, log storage, pace *pace) (*core, error) {
	hs, _, err := log.InitialState()
	if err != nil {
		return nil, fmt.Errorf("raftnode: group %s: read the hard state: %w", g, err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("raftnode: group %s: read the last index: %w", g, err)
	}
	// A new commit index is not synced at once, so the applied index may be higher than the commit
	// index in the log. Only committed entries are applied, so in that case the commit index is
	// raised to the applied index.
	applied := cfg.Applied(g)
	if applied > last {
		return nil, fmt.Errorf("raftnode: group %s: the state has applied index %d, but the log ends at %d: %w", g, applied, last, ErrLost)
	}
	if hs.GetCommit() > last {
		return nil, fmt.Errorf("raftnode: group %s: the log has committed index %d, but ends at %d: %w", g, hs.GetCommit(), last, ErrLost)
	}
	conf := normalized(cfg.Conf(g))
	if err := checkConf(conf); err != nil {
		return nil, fmt.Errorf("raftnode: group %s: %w", g, err)
	}
	hard := &raftpb.HardState{Term: new(hs.GetTerm()), Vote: new(hs.GetVote()), Commit: new(max(hs.GetCommit(), applied))}
	if cfg.CommitAll {
		hard.Commit = &last
	}
	c := &core{
		group: g, cfg: cfg, log: log, pace: pace, hard: hard, behind: hard.GetCommit() > hs.GetCommit(),
		applied: applied, stable: applied, next: applied + 1,
		proposer: cfg.Proposer(g), wake: true, stateless: cfg.Stateless(g), witness: newWitness(hs.GetTerm()),
	}
	c.setConf(conf)
	c.begin()
	c.rn, err = raft.NewRawNode(&raft.Config{
		ID:                        cfg.ID,
		ElectionTick:              cfg.ElectionTicks,
		HeartbeatTick:             cfg.HeartbeatTicks,
		Storage:                   withState{pacedLog{damageable{log, c}, c}, hard, conf},
		Applied:                   applied,
		MaxSizePerMsg:             cfg.maxMessageBytes,
		MaxCommittedSizePerReady:  cfg.maxMessageBytes,
		MaxUncommittedEntriesSize: cfg.maxUncommittedBytes,
		MaxInflightMsgs:           maxInflightMessages,
		MaxInflightBytes:          cfg.maxInflightBytes,
		CheckQuorum:               true,
		PreVote:                   true,
		ReadOnlyOption:            raft.ReadOnlySafe,
		Logger:                    raftLogger{cfg.Logger, g},
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
	})
	if err != nil {
		return nil, fmt.Errorf("raftnode: group %s: %w", g, err)
	}
	c.state = c.current()
	return c, nil
}

// withState overrides the initial state that raft reads from the log.
type withState struct {
	pacedLog
	hard *raftpb.HardState
	conf *raftpb.ConfState
}

func (r withState) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	return r.hard, r.conf, nil
}

// step passes a message to raft. Errors are ignored: they mean that the message arrived at the
// wrong time, and the sender will retry.
func (c *core) step(m *raftpb.Message) {
	_ = c.rn.Step(m)
	c.touch()
}

// touch records that raft may have new work.
func (c *core) touch() {
	c.idle = false
	c.dirty = true
	c.stuck = false
}

// run does everything that does not need the disk: it proposes an entry, takes Readys, and
// advances those that have nothing to write. It stops at a Ready with a record, which the Host
// adds to an append.
func (c *core) run(out *Output) {
	if c.idle || c.stopping {
		return
	}
	for !c.taken && c.err == nil {
		c.observe(out)
		c.propose()
		// While too many entries are waiting to be applied, do not take a Ready whose only content
		// would be more committed entries. They are read from the log later.
		if c.full() && !c.dirty || !c.rn.HasReady() {
			break
		}
		c.take(out)
		c.deliver(out)
	}
	c.observe(out)
	c.deliver(out)
	c.idle = true
}

// take gets the next Ready from raft and outputs the parts that need not wait for the append.
func (c *core) take(out *Output) {
	c.readying = true
	rd := c.rn.Ready()
	c.dirty, c.readying = false, false
	if !raft.IsEmptySnap(rd.Snapshot) {
		panic(fmt.Sprintf("raftnode: group %s: unexpected snapshot at index %d", c.group, rd.Snapshot.GetMetadata().GetIndex()))
	}
	if !raft.IsEmptyHardState(rd.HardState) {
		c.behind = c.behind || rd.HardState.GetCommit() != c.hard.GetCommit()
		c.hard = rd.HardState
	}
	c.findOwn(rd.Entries)
	c.answered(out, rd.ReadStates)
	for _, m := range rd.Messages {
		if leavesAtOnce(m.GetType()) || !rd.MustSync || planted.Bug == planted.AckBeforeFsync {
			c.send(out, m)
		} else {
			c.held = append(c.held, Message{To: m.GetTo(), Group: c.group, Raft: m})
		}
	}
	c.rd, c.taken = rd, true
	if !rd.MustSync {
		c.advance(out)
		return
	}
	// Committed entries that an earlier Ready wrote are already on disk, so they can be applied
	// without waiting for this append.
	if n := committedBelow(rd.CommittedEntries, rd.Entries); n > 0 {
		c.committed(rd.CommittedEntries[:n])
	}
	c.record = wal.Record{Group: uint64(c.group), Entries: rd.Entries}
	if c.behind || !raft.IsEmptyHardState(rd.HardState) {
		c.record.HardState = c.hardState()
	}
	if planted.Bug == planted.AckBeforeFsync && len(rd.Entries) > 0 && c.rn.BasicStatus().RaftState == raft.StateLeader {
		c.step(&raftpb.Message{
			Type: raftpb.MsgAppResp.Enum(), From: new(c.cfg.ID), To: new(c.cfg.ID),
			Term: new(c.hard.GetTerm()), Index: rd.Entries[len(rd.Entries)-1].Index,
		})
	}
}

// leavesAtOnce reports whether a message may be sent before the append of its Ready is
// durable.
//
// MsgApp and MsgHeartbeat are safe for three reasons. A leader's term and vote are durable before
// it leads. It counts itself towards the majority for an entry only after its own append is
// durable. And the entries up to its commit index are already durable on a majority. MsgPreVote is
// safe because the sender promises nothing with it.
//
// MsgVote waits for the append, although raft does not require it. The request contains the
// candidate's term and the end of its log. If the candidate crashed before both are durable, it
// could restart with a shorter log, campaign again in the same term, and count votes that were
// given to the longer log. Committed entries could then be lost. Waiting prevents this, and costs
// only one fdatasync per election.
//
// All other messages wait as well. That costs nothing when there is nothing to write.
func leavesAtOnce(t raftpb.MessageType) bool {
	return t == raftpb.MsgApp || t == raftpb.MsgHeartbeat || t == raftpb.MsgPreVote
}

// hardState returns the hard state to write with the next append.
func (c *core) hardState() *raftpb.HardState {
	c.behind = false
	if planted.Bug == planted.VoteNotPersisted {
		return &raftpb.HardState{Term: c.hard.Term, Commit: c.hard.Commit}
	}
	return c.hard
}

// advance completes the current Ready after its record is durable.
func (c *core) advance(out *Output) {
	if c.rewrites {
		c.record, c.taken, c.rewrites, c.idle = wal.Record{}, false, false, false
		return
	}
	for _, m := range c.held {
		c.send(out, m.Raft)
	}
	clear(c.held)
	c.held = c.held[:0]
	c.committed(c.rd.CommittedEntries)
	c.rn.Advance(c.rd)
	// Advancing a Ready may give raft new work, so set dirty. That is unnecessary if the Ready had
	// only committed entries. The only new work can then be more entries to apply, and dirty does
	// not cover those.
	if c.rd.MustSync || c.rd.SoftState != nil || len(c.rd.Messages) > 0 || !raft.IsEmptyHardState(c.rd.HardState) {
		c.dirty = true
	}
	c.rd = raft.Ready{}
	c.record = wal.Record{}
	c.taken = false
	c.idle, c.stuck = false, false
}

// committedBelow counts the entries in committed whose index is below that of the first entry in
// appended. If appended is empty, it counts all of them.
func committedBelow(committed, appended []*raftpb.Entry) int {
	if len(appended) == 0 {
		return len(committed)
	}
	n := 0
	for n < len(committed) && committed[n].GetIndex() < appended[0].GetIndex() {
		n++
	}
	return n
}

// committed marks ents as ready to apply. If all earlier entries have been delivered, it keeps ents
// in memory (c.recent) for the next call of deliver. Otherwise deliver reads them from the log
// later.
func (c *core) committed(ents []*raftpb.Entry) {
	if len(ents) == 0 {
		return
	}
	last := ents[len(ents)-1].GetIndex()
	if last <= c.stable {
		return
	}
	for len(ents) > 0 && ents[0].GetIndex() <= c.stable {
		ents = ents[1:]
	}
	for _, e := range ents {
		if e.GetType() != raftpb.EntryNormal {
			c.changeConf(e)
		}
	}
	if c.stable+1 == c.next {
		c.recent = ents
	}
	c.stable = last
}

// full reports whether no more entries can be delivered now.
func (c *core) full() bool { return c.stateless || c.outBytes >= c.cfg.MaxApplyBytes }

// deliver outputs committed entries to apply, until the delivered but unapplied entries reach
// MaxApplyBytes.
func (c *core) deliver(out *Output) {
	for c.next <= c.stable && !c.full() && c.err == nil {
		ents := c.recent
		c.recent = nil
		if len(ents) == 0 || ents[0].GetIndex() != c.next {
			var err error
			ents, err = c.log.Entries(c.next, c.stable+1, min(c.cfg.maxMessageBytes, c.cfg.MaxApplyBytes-c.outBytes))
			if isDamage(err) {
				c.fail(err)
				return
			}
			if err != nil || len(ents) == 0 || ents[0].GetIndex() != c.next {
				panic(fmt.Sprintf("raftnode: group %s: read committed entries %d..%d of the log: got %d: %v", c.group, c.next, c.stable, len(ents), err))
			}
		}
		a := Apply{Group: c.group, Entries: make([]Entry, len(ents))}
		var bytes uint64
		for i, e := range ents {
			a.Entries[i] = c.entry(e)
			bytes += entryOverhead + uint64(len(e.GetData()))
		}
		last := ents[len(ents)-1].GetIndex()
		a.Synced, a.Replicas = c.synced(last)
		c.next = last + 1
		c.out = append(c.out, outstanding{last, bytes})
		c.outBytes += bytes
		out.Apply = append(out.Apply, a)
	}
}

func (c *core) entry(e *raftpb.Entry) Entry {
	pos, err := c.log.Pos(e.GetIndex())
	if isDamage(err) {
		c.fail(err)
	} else if err != nil {
		panic(fmt.Sprintf("raftnode: group %s: position of entry %d in the log: %v", c.group, e.GetIndex(), err))
	}
	x := Entry{Index: e.GetIndex(), Term: e.GetTerm(), Pos: pos}
	if e.GetType() != raftpb.EntryNormal {
		x.Conf = c.members.at(x.Index)
	} else if len(e.GetData()) > 0 {
		x.Data = e.GetData()
	}
	return x
}

// synced returns two numbers: how many voters are known to have the entry at index on disk, and how
// many voters there are. Both are 0 if this node is not the leader.
func (c *core) synced(index uint64) (n, of int) {
	if c.rn.BasicStatus().RaftState != raft.StateLeader {
		return 0, 0
	}
	c.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if !c.peers.find(id).voter {
			return
		}
		of++
		if pr.Match >= index {
			n++
		}
	})
	return n, of
}

// appliedTo records that entries up to index are applied.
func (c *core) appliedTo(index uint64) {
	if index >= c.next {
		panic(fmt.Sprintf("raftnode: group %s: index %d was reported as applied, but only %d were delivered", c.group, index, c.next-1))
	}
	c.applied = max(c.applied, index)
	n := 0
	for n < len(c.out) && c.out[n].last <= index {
		c.outBytes -= c.out[n].bytes
		n++
	}
	if c.out = c.out[n:]; len(c.out) == 0 {
		c.out = nil
	}
	c.idle, c.stuck = false, false
	c.unpark()
}

// findOwn records the index of the empty entry that starts this node's term as leader.
func (c *core) findOwn(ents []*raftpb.Entry) {
	b := c.rn.BasicStatus()
	if b.RaftState != raft.StateLeader || c.ownTerm == b.GetTerm() {
		return
	}
	for _, e := range ents {
		if e.GetTerm() == b.GetTerm() {
			c.ownTerm, c.ownIndex = b.GetTerm(), e.GetIndex()
			c.wake = true
			return
		}
	}
}

// propose takes at most one entry from the proposer, if this node may propose. It takes an entry
// only after the previous one has been appended to the log. The new entry can then combine all
// requests that arrived during that append. Taking entries more often would only spread the same
// requests over more, smaller entries.
func (c *core) propose() {
	b := c.rn.BasicStatus()
	if c.kept != nil && (b.RaftState != raft.StateLeader || b.GetTerm() != c.keptTerm) {
		c.kept = nil
	}
	c.proposeChange(b)
	if c.proposer == nil || c.stuck || b.LeadTransferee != 0 || !c.proposing(b) || c.yielding() || c.kept == nil && !c.wake {
		return
	}
	data := c.kept
	if data == nil {
		if data = c.proposer.NextEntry(b.GetTerm()); data == nil {
			c.wake = false
			return
		}
		if len(data) > MaxEntryBytes {
			panic(fmt.Sprintf("raftnode: group %s: the proposed entry has %d bytes, and the maximum is %d", c.group, len(data), MaxEntryBytes))
		}
	}
	c.kept, c.keptTerm = nil, b.GetTerm()
	if err := c.rn.Propose(data); err != nil {
		if !errors.Is(err, raft.ErrProposalDropped) {
			panic(fmt.Sprintf("raftnode: group %s: propose in term %d: %v", c.group, c.keptTerm, err))
		}
		c.kept, c.stuck = data, true
		return
	}
	c.pace.proposed(len(data))
	c.dirty = true
}

// proposing reports whether this node leads and has applied all entries of earlier terms.
func (c *core) proposing(b raft.BasicStatus) bool {
	return b.RaftState == raft.StateLeader && c.ownTerm == b.GetTerm() && c.applied >= c.ownIndex
}

// current returns the group's current state.
func (c *core) current() State {
	b := c.rn.BasicStatus()
	s := State{Group: c.group, Leader: b.Lead, Term: b.GetTerm(), Commit: b.GetCommit(), Proposing: c.proposing(b)}
	switch b.RaftState {
	case raft.StateLeader:
		s.Role = Leader
	case raft.StateCandidate, raft.StatePreCandidate:
		s.Role = Candidate
	}
	return s
}

// observe adds the group's state to the output if the state has changed. If the leader or the term
// has changed, it also resets everything that depended on the previous leader or term.
func (c *core) observe(out *Output) {
	now, was := c.current(), c.state
	if now.Role == was.Role && now.Leader == was.Leader && now.Term == was.Term && now.Proposing == was.Proposing {
		return
	}
	c.state = now
	out.States = append(out.States, now)
	if now.Leader != was.Leader || now.Term != was.Term {
		c.dropReads(out, ErrReadDropped)
		c.lead.changed(now)
		if e, ok := c.witness.observe(was, now); ok {
			out.Elections = append(out.Elections, e)
		}
		c.members.change, c.members.changing = nil, false
		for i := range c.peers {
			c.peers[i].peerReport = peerReport{disk: diskUnknown}
			c.peers[i].sent = 0
		}
		c.noSpace, c.skipped = false, 0
	}
}

// status returns the group's status.
func (c *core) status() GroupStatus {
	s := c.current()
	g := GroupStatus{Group: c.group, Role: s.Role, Leader: s.Leader, Term: s.Term, Commit: s.Commit, Applied: c.applied,
		Voters: c.members.conf.GetVoters(), Learners: c.members.conf.GetLearners(), Outgoing: c.members.conf.GetVotersOutgoing(),
		ConfIndex: c.members.index, NoSpace: c.noSpace}
	g.Last, _ = c.log.LastIndex()
	g.Released = min(c.applied, c.rn.BasicStatus().Applied)
	if c.stateless {
		g.Applied = 0
		g.Released = 0
		g.NeedsSnapshot = c.applied
	}
	if c.needs > s.Commit {
		g.NeedsSnapshot = c.needs
	}
	if s.Role != Leader {
		return g
	}
	g.Peers = make([]PeerStatus, 0, len(c.peers))
	c.rn.WithProgress(func(id uint64, typ raft.ProgressType, pr tracker.Progress) {
		if id == c.cfg.ID {
			g.Synced = pr.Match
			return
		}
		p := c.peers.find(id)
		g.Peers = append(g.Peers, PeerStatus{ID: id, Match: pr.Match, Active: p.active(), Full: p.disk == diskFull, Learner: typ == raft.ProgressTypeLearner})
	})
	return g
}
