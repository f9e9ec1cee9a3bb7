package raftnode

import (
	"fmt"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// Host runs all raft groups of a node. It is not safe for concurrent use: one goroutine calls an
// input method (Tick, Receive, Appended, …), and then calls Next until it returns false.
type Host struct {
	cfg      Config
	cores    []*core // in the order of Config.Groups
	queue    []*core // groups whose records wait for the next append
	inAppend []*core // groups whose records are in the outstanding append
	early    Output  // produced by the input methods, and returned by the next call of Next
	links    links   // connections to the other nodes
	pace     pace

	ticks     int  // number of calls of Tick
	appending bool // an append is outstanding
	appended  bool // the append is durable, and Next has not been called since
	idleTicks int  // consecutive ticks at which no append was outstanding and queue was empty
	held      bool // Output.Held was set since the last Release
	draining  bool
	drained   bool // Output.Drained has already been reported
}

// New starts the groups from the log. It fails if the log does not match the configuration or
// the checkpoint.
func New(c Config) (*Host, error) {
	c, err := c.withDefaults()
	if err != nil {
		return nil, err
	}
	if c.Log == nil {
		return nil, fmt.Errorf("raftnode: node %d has no log", c.ID)
	}
	return newHost(c, func(g GroupID) storage { return c.Log.Group(uint64(g)) })
}

func newHost(c Config, log func(GroupID) storage) (*Host, error) {
	h := &Host{cfg: c, links: links{make(map[uint64]bool), new(uint64)}, pace: pace{step: stepBytes}}
	for _, g := range c.Groups {
		core, err := h.start(g, log(g))
		if err != nil {
			return nil, err
		}
		h.cores = append(h.cores, core)
	}
	return h, nil
}

func (h *Host) start(g GroupID, log storage) (*core, error) {
	c, err := newCore(g, &h.cfg, log, &h.pace)
	if err != nil {
		return nil, err
	}
	c.reads.salt, c.links = h.cfg.Incarnation, &h.links
	if c.alone() {
		c.campaign()
	}
	return c, nil
}

// Next returns what the caller has to do now, or false if there is nothing. When Next returns
// false, the caller must check Err.
//
// If the outstanding append has become durable, Next first completes the Readys (raft's batches of
// pending work) whose records were in that append. Then every group that has no unfinished Ready
// takes its next one. Finally, if no append is outstanding, the waiting records are combined into a
// new append.
func (h *Host) Next() (Output, bool) {
	out := h.early
	h.early = Output{}
	if h.appended {
		h.appended, h.appending = false, false
		for _, c := range h.inAppend {
			c.advance(&out)
		}
		h.inAppend = nil
	}
	for _, c := range h.cores {
		free := !c.taken
		c.run(&out)
		if free && c.taken {
			h.queue = append(h.queue, c)
		}
	}
	if h.Err() != nil {
		return Output{}, false
	}
	if !h.appending {
		h.reportStopped(&out)
	}
	if !h.appending && len(h.queue) > 0 {
		out.Append = h.join()
	}
	if out.Held = out.Held && !h.held; out.Held {
		h.held = true
	}
	out.Drained = h.nowDrained()
	more := len(out.Send)+len(out.Append)+len(out.Apply)+len(out.Reads)+len(out.States)+len(out.Stopped) > 0 || out.Held || out.Drained
	if !more {
		h.pace.step = stepBytes
	}
	return out, more
}

// join returns the records of the next append. It takes the waiting records in order, up to
// maxAppendBytes, and adds the commit indexes that other groups have not written yet. A checkpoint
// needs the commit index on disk, but that is not urgent enough for a separate append while the log
// is busy.
func (h *Host) join() []wal.Record {
	var recs []wal.Record
	var bytes uint64
	for len(h.queue) > 0 {
		c := h.queue[0]
		n := recordBytes(&c.record)
		if len(recs) > 0 && bytes+n > maxAppendBytes {
			break
		}
		bytes += n
		recs = append(recs, c.record)
		h.inAppend = append(h.inAppend, c)
		h.queue = h.queue[1:]
	}
	h.appending, h.idleTicks = true, 0
	return append(recs, h.commits()...)
}

// commits returns records for all commit indexes that are not written yet.
func (h *Host) commits() []wal.Record {
	var recs []wal.Record
	for _, c := range h.cores {
		if c.behind && !c.taken && !c.stopping {
			recs = append(recs, wal.Record{Group: uint64(c.group), HardState: c.hardState()})
		}
	}
	return recs
}

func recordBytes(r *wal.Record) uint64 {
	n := uint64(64)
	for _, e := range r.Entries {
		n += 32 + uint64(len(e.GetData()))
	}
	return n
}

// Appended tells the Host that the outstanding append is durable.
func (h *Host) Appended() {
	if !h.appending || h.appended {
		panic("raftnode: an append was reported as durable, but none is outstanding")
	}
	h.appended = true
}

// Tick advances the time by one tick. It never waits for the disk.
func (h *Host) Tick() {
	h.pace.tick(slices.ContainsFunc(h.cores, (*core).uncommitted))
	for _, c := range h.cores {
		if c.stopping {
			continue
		}
		c.tickRaft(&h.early)
		c.tickReads(&h.early)
		c.tickLeadership()
	}
	h.release(true)
	if h.ticks++; h.ticks%h.cfg.HeartbeatTicks == 0 {
		h.sendSharedHeartbeats()
	}
	// Commit indexes are normally written together with other records. If the log has been idle for
	// two ticks, write the remaining ones in an append of their own.
	if h.appending || h.appended || len(h.queue) > 0 {
		h.idleTicks = 0
	} else if h.idleTicks++; h.idleTicks >= 2 && len(h.early.Append) == 0 {
		if recs := h.commits(); len(recs) > 0 {
			h.early.Append = recs
			h.appending = true
			h.idleTicks = 0
		}
	}
}

// Receive processes a message from another node. It ignores an invalid message and returns an
// error. A shared heartbeat is processed up to its first invalid listing. If the error is ErrLost,
// this node has lost entries and must stop.
func (h *Host) Receive(g GroupID, m *raftpb.Message) error {
	if m.GetType() == sharedHeartbeat {
		return h.receiveSharedHeartbeat(m)
	}
	c := h.core(g)
	if c == nil {
		return fmt.Errorf("raftnode: a message of node %d for the unknown group %s", m.GetFrom(), g)
	}
	err := h.check(m)
	if err == nil && planted.Bug != planted.ForgedTerm {
		err = c.checkPlausible(m)
	}
	if err != nil {
		return fmt.Errorf("raftnode: group %s: %s of node %d: %w", g, m.GetType(), m.GetFrom(), err)
	}
	if c.stopping || c.stateless && m.GetType() == raftpb.MsgTimeoutNow {
		return nil
	}
	if m.GetType() == raftpb.MsgSnap {
		m = c.receiveBase(m)
	}
	if err := c.checkLost(m); err != nil {
		return err
	}
	c.receiveSpace(m)
	stale := c.peers.maybeStale(m.GetFrom())
	if !stale {
		c.peers.markActive(m.GetFrom())
	}
	if t := m.GetType(); t == raftpb.MsgPreVote || t == raftpb.MsgPreVoteResp {
		c.receiveCommitHint(m)
	}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat:
		c.skipped = 0
		if stale {
			c.receiveStale(m)
		} else {
			c.step(m)
		}
	case raftpb.MsgVote, raftpb.MsgPreVote:
		c.receiveVote(m)
	case raftpb.MsgReadIndex:
		c.receiveRead(m)
	case raftpb.MsgHeartbeatResp:
		c.receiveHeartbeatResp(m)
	case raftpb.MsgTimeoutNow:
		c.receiveHandover(m)
	default:
		c.step(m)
	}
	c.unpark()
	return nil
}

// Applied tells the Host that a group's entries up to index are applied.
func (h *Host) Applied(g GroupID, index uint64) {
	if c := h.core(g); c != nil {
		c.appliedTo(index)
	}
}

// Wake tells the Host that a group's Proposer has a new entry.
func (h *Host) Wake(g GroupID) {
	if c := h.core(g); c != nil {
		c.wake, c.idle = true, false
	}
}

// ReadIndex requests the index that this node must have applied to serve a linearizable read that
// starts now. The result appears in Output.Reads with the same ctx, at the latest after
// Config.ReadTicks. Callers may reuse a ctx, because the Host gives raft a unique context for each
// request.
func (h *Host) ReadIndex(g GroupID, ctx uint64) {
	c := h.running(g)
	if c == nil {
		h.early.Reads = append(h.early.Reads, Read{Group: g, Ctx: ctx, Err: ErrNoLeader})
		return
	}
	c.readIndex(&h.early, ctx)
}

// Release sends the delayed messages (see Output.Held) that have been waiting since before the
// previous call. Newer ones wait for the next call, and the next Output sets Held again.
func (h *Host) Release() { h.release(false) }

func (h *Host) release(all bool) {
	h.held = false
	for _, c := range h.cores {
		c.release(&h.early, all)
	}
}

// links is the set of nodes to which this node can send. All groups share it.
type links struct {
	up map[uint64]bool
	// count points to len(up). Outgoing messages hold this pointer, so the value behind it must
	// never change. The method links.set therefore allocates a new value each time.
	count *uint64
}

func (l *links) set(peer uint64, up bool) {
	if up {
		l.up[peer] = true
	} else {
		delete(l.up, peer)
	}
	l.count = new(uint64(len(l.up)))
}

// Linked tells the Host whether this node can send messages to a peer. The Host counts these links,
// because a leader hands its groups over to a voter that is connected to more nodes than the leader
// itself.
func (h *Host) Linked(peer uint64, up bool) { h.links.set(peer, up) }

// IsLinked reports whether this node can send messages to a peer, according to Linked.
func (h *Host) IsLinked(peer uint64) bool { return h.links.up[peer] }

// PeerClosed tells the Host that a peer's connection closed, which means that the peer has probably
// failed. The groups that the peer led elect a new leader at once.
func (h *Host) PeerClosed(peer uint64) {
	for _, c := range h.cores {
		if !c.stopping {
			c.peerClosed(peer)
		}
	}
}

// TransferAll transfers the leadership of each group that this node leads, now or later, to an
// up-to-date voter. Output.Drained is set when all groups are handed over. The Host does not wait
// for a group in which too few other voters are available to elect a leader.
func (h *Host) TransferAll() {
	h.draining, h.drained = true, false
	for _, c := range h.cores {
		c.lead.draining = true
		if c.current().Role == Leader {
			c.drain(CauseDrain)
		}
	}
}

// Leads counts the groups that this node leads.
func (h *Host) Leads() int {
	n := 0
	for _, c := range h.cores {
		if c.current().Role == Leader {
			n++
		}
	}
	return n
}

// nowDrained reports whether TransferAll has become complete since the previous call.
func (h *Host) nowDrained() bool {
	if !h.draining {
		return false
	}
	none := true
	for _, c := range h.cores {
		none = none && (c.current().Role != Leader || !c.majorityWithoutSelf())
	}
	said := h.drained
	h.drained = none
	return none && !said
}

// Want starts the next change that moves a group's configuration towards the wanted voters, if
// this node leads the group and no change is in progress. Call it at each tick.
//
// A wanted voter that is not a member yet is first added as a learner. When it has caught up, a
// single change makes it a voter and removes the previous raft id of the same node. An existing
// voter is not removed just because its node is missing from voters.
func (h *Host) Want(g GroupID, voters []uint64) {
	if c := h.running(g); c != nil {
		c.want(voters)
	}
}

// Status returns the state of all groups, in the order of Config.Groups.
func (h *Host) Status() []GroupStatus {
	all := make([]GroupStatus, len(h.cores))
	for i, c := range h.cores {
		all[i] = c.status()
	}
	return all
}

func (h *Host) core(g GroupID) *core {
	for _, c := range h.cores {
		if c.group == g {
			return c
		}
	}
	return nil
}

// CanCheckpoint reports whether a group's state may be saved as a checkpoint. applied is the index
// of the last entry in that state. The log's durable commit index must have reached that index
// (invariant D2 in docs/internals/architecture.md).
func CanCheckpoint(log *wal.WAL, g GroupID, applied uint64) bool {
	hs := log.Group(uint64(g)).Durable()
	return hs != nil && hs.GetCommit() >= applied
}
