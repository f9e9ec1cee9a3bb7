package member

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc/loglimit"
	"github.com/wiber/wiber/topics"
)

// Engine contains all the code of a node that makes decisions. It has no goroutines, clock or
// sockets of its own. Run calls it from several goroutines. The simulation (member/sim) calls many
// engines from a single goroutine.
//
// This table shows which goroutine calls which methods:
//
//	raft loop      Tick, Step, PeerUp, PeerDown, Linked, Appended, Applied, Release, Pump
//	append loop    Append
//	apply loops    Apply, one caller per group
//	settle loop    Settle, Expire, Reclaim, Scrub
//	any goroutine  all others
//
// The engine calls EngineConfig.Wake when Pump may have something to do.
type Engine struct {
	c       EngineConfig
	id      uint64
	member  *Membership                   // as stored in the folder; never changes; for the nodes, see layout
	current atomic.Pointer[layout.Layout] // replaced under the lock of the catalogue's group
	session topics.ForwardingSession      // identifies this start of the node
	log     *wal.WAL
	host    *raftnode.Host
	groups  []*group // indexed by raftnode.GroupID
	cat     *catalogue
	status  atomic.Pointer[[]raftnode.GroupStatus]
	// diverged is set if this node's data differs from that of a majority.
	diverged atomic.Pointer[topics.DivergedError]
	// forked is set if a majority has lost entries that are committed on this node.
	forked atomic.Pointer[error]
	// recorded is set when this node asks the catalogue to record the node's start number. It is
	// cleared if that request fails, so that the request is sent again.
	recorded atomic.Bool
	starts   struct {
		mu  sync.Mutex       // guards met
		met map[uint64]Start // the newest start number of each peer that has connected
	}
	changes       changes
	lookups       lookups
	levels        *levels
	limited       *slog.Logger // a rate-limited logger, for log lines that peers and clients can trigger
	expired       uint64       // version of the catalogue at the last Expire; owned by the settle loop
	keeper        *storage.Keeper
	confirmations confirmations
	elections     elections
	draining      bool // owned by the raft loop
}

// EngineConfig configures an Engine.
type EngineConfig struct {
	// Folder is the node's folder. The node must have joined a cluster, and Folder.CountStart must
	// have been called.
	Folder    *Folder
	Log       *wal.WAL // not closed by the engine
	Transport transport.Transport
	// Reference returns the cluster's reference time in microseconds and its maximum error. eps is -1
	// if the clock is unsynchronised.
	Reference func() (us, eps int64)
	// Raw reads the clock that leaders use to measure elapsed time. See timesvc.Clock.Raw.
	Raw func() (elapsed time.Duration, epoch uint32)
	// Mono is the clock for timeouts.
	Mono func() time.Duration
	// Wake tells the raft loop to call Pump. It must not block.
	Wake func()
	// WakeSettle tells the settle loop to call Settle. It must not block, and may be nil.
	WakeSettle func()
	Logger     *slog.Logger

	DedupIDs         uint64
	AutoCreateTopics bool
	// Retention applies to topics that set no limits of their own.
	Retention topics.Retention
	// ScrubInterval is how long Scrub takes to read all files once. Zero disables scrubbing.
	ScrubInterval time.Duration
	// Memory is the cluster's spec.memory. Default: v1alpha1.DefaultMemory.
	Memory v1alpha1.Size
	// ReadOnly must be set if Log is read-only. The engine then applies the committed entries, but
	// does not take part in the cluster.
	ReadOnly bool
	// Rescue makes a ReadOnly engine apply all entries, also those that are not known to be committed.
	Rescue bool
	// Level is the highest feature level that the node offers. Default: topics.HighestLevel(). A
	// lower one simulates an older program.
	Level topics.Level
}

const (
	// electionTicks is the number of ticks in an election timeout.
	electionTicks = 10
	// heartbeatTicks is the number of ticks between a leader's heartbeats. It is low enough that
	// one lost heartbeat does not cause an election.
	heartbeatTicks = 3
	// requestTimeout is the default timeout of a request.
	requestTimeout = 10 * time.Second
)

// NewEngine creates the engine of a node from its checkpoint and log.
func NewEngine(c EngineConfig) (*Engine, error) {
	id := c.Folder.Identity()
	m := id.Member
	if m == nil || id.raftID() == 0 {
		return nil, fmt.Errorf("node %s belongs to no cluster yet", id.Node)
	}
	if c.WakeSettle == nil {
		c.WakeSettle = func() {}
	}
	e := &Engine{
		c: c, id: id.raftID(), member: m, log: c.Log,
		session: topics.ForwardingSession{RaftID: id.raftID(), Start: uint64(id.Start)},
		limited: loglimit.New(c.Logger),
	}
	e.current.Store(m.layout())
	e.levels = newLevels(c, e.layout)
	e.starts.met = make(map[uint64]Start)
	if err := e.startKeeper(); err != nil {
		return nil, err
	}
	for _, g := range e.groups {
		g.closed.announced = g.sm.LastStamp().TS // no need to notify watchers: there are none yet
	}
	e.cat.noted = e.cat.Version()
	e.expired = e.cat.noted
	e.updateLayoutLocked()
	if err := e.readAhead(); err != nil {
		return nil, err
	}
	ids := make([]raftnode.GroupID, len(e.groups))
	for i, g := range e.groups {
		ids[i] = g.id
	}
	host, err := raftnode.New(raftnode.Config{
		ID: e.id, Groups: ids, Log: c.Log,
		Conf:        func(id raftnode.GroupID) *raftnode.ConfState { return e.groups[id].conf },
		Proposer:    func(id raftnode.GroupID) raftnode.Proposer { return proposer{e.groups[id]} },
		Applied:     func(id raftnode.GroupID) uint64 { return max(e.groups[id].applied(), e.groups[id].lost.Load()) },
		Stateless:   func(id raftnode.GroupID) bool { return e.groups[id].stateless() },
		Committed:   func(id raftnode.GroupID) uint64 { return e.groups[id].committed.Load() },
		Damaged:     func(err error) { _ = e.keeper.ReadError(err) },
		Full:        e.keeper.DiskFull,
		CommitAll:   c.ReadOnly && c.Rescue,
		Incarnation: e.session.Start, Logger: c.Logger,
		ElectionTicks: electionTicks, HeartbeatTicks: heartbeatTicks,
		MaxApplyBytes: uint64(e.limits().apply),
	})
	if err != nil {
		return nil, err
	}
	e.host = host
	e.publishStatus()
	return e, nil
}

// limits returns the limits of the engine's queues.
func (e *Engine) limits() memory {
	l := e.layout()
	return divideMemory(e.c.Memory, len(l.Held()), len(l.Nodes()))
}

// makeGroups creates all groups with an empty state.
func (e *Engine) makeGroups() error {
	e.groups = nil
	cat, limits := topics.NewCatalogue(), e.limits()
	for _, id := range e.layout().Held() {
		g := &group{
			id: id, headless: electionTicks,
			pending: make(map[uint64]*pending),
			lagging: make(followers),
			watches: make(map[topics.Stream][]*watch),
			compare: topics.NewComparison(e.id, nil),
		}
		g.setConfLocked(&raftnode.ConfState{Voters: slices.Clone(e.layout().Founders(id))})
		g.forward = topics.NewForwarder(e.session, electionTicks, limits.window, limits.requests)
		o := topics.LeaderOptions{ID: e.id, Replicas: func() []topics.Replica { return e.replicas(g.id) }, Reference: e.c.Reference, Raw: e.c.Raw, DedupIDs: e.c.DedupIDs, QueueBytes: limits.leader}
		if g.id == raftnode.Catalogue {
			g.sm, o.Machine = cat, cat
			o.Level = func() topics.Level { return e.member.Level }
			o.MayRaise = func(r topics.Raise) bool { return e.levels.check(r) == nil }
			e.cat = newCatalogue(g, cat)
		} else {
			g.broker = topics.NewBroker()
			g.sm = g.broker
			o.Machine = g.broker
			o.View = e.cat
			o.Level = e.Level
			o.NoSpace = func() bool { return e.Status()[g.id].NoSpace }
			g.reader = topics.NewReader(&g.mu, g.broker, e.log)
		}
		leader, err := topics.NewLeader(o)
		if err != nil {
			return err
		}
		g.leader = leader
		if g.broker != nil {
			g.expiry = topics.NewExpiry(g.reader, leader, e.c.Retention)
		}
		e.groups = append(e.groups, g)
	}
	return nil
}

// proposer implements raftnode.Proposer. It locks the group, and asks the group's topics.Leader for
// the next entry to propose.
type proposer struct{ g *group }

func (p proposer) NextEntry(term uint64) []byte {
	p.g.mu.Lock()
	defer p.g.mu.Unlock()
	return p.g.leader.NextEntry(term)
}

// Work is what the caller of Pump has to do.
type Work struct {
	// Append lists records to write to the log. Pass them to Engine.Append, and then call
	// Engine.Appended.
	Append []wal.Record
	// Apply lists committed entries. For each element, call Engine.Apply and then Engine.Applied. The
	// elements of one group must be applied in order.
	Apply []raftnode.Apply
	// Held is set if the engine has held back raft messages that carry only a new commit index. Call
	// Engine.Release within 1 ms to send them.
	Held bool
	// Drained is set if this node is draining, and has handed over the leadership of every group for
	// which that is possible.
	Drained bool
	// Err is set if this node's data is damaged. The process must then exit.
	Err error
}

// Tick must be called ten times per election timeout. While all groups have a leader, the caller
// may delay a few ticks and then make the calls back to back.
func (e *Engine) Tick() {
	now := e.c.Mono()
	reference, _ := e.c.Reference()
	status := e.Status()
	for i, g := range e.groups {
		g.mu.Lock()
		g.stalled = e.withoutFetching(g, g.lagging.update(&status[i], now))
		if status[i].NeedsSnapshot != 0 {
			g.laterLocked(e.c.WakeSettle)
		}
		g.forward.Tick()
		if g.state.Proposing {
			g.leader.Tick()
		}
		g.expireLocked(e.deadlineLocked(g, now))
		g.reads.tickLocked()
		g.endWaitsLocked()
		e.watchLeaderLocked(g)
		e.watchStampsLocked(g, reference)
		g.dirty.Store(true)
		g.unlock()
		e.checkLineage(g)
	}
	e.expireLookups(now)
	// A read-only node does not call host.Tick, so it never starts an election.
	if !e.c.ReadOnly {
		e.recordStart()
		e.changes.retry()
		e.bringChanges()
		ids := e.cat.raftIDs()
		for _, g := range e.groups {
			e.host.Want(g.id, ids)
		}
		for _, id := range e.keeper.TakeUnserved() {
			e.host.HandOver(id)
		}
		e.host.Tick()
	}
	e.publishStatus()
}

// led reports whether all groups have a leader and the node is not draining. In that state, the
// exact timing of ticks does not matter.
func (e *Engine) led() bool {
	return !e.draining && !slices.ContainsFunc(e.Status(), func(g raftnode.GroupStatus) bool { return g.Leader == 0 })
}

// deadlineLocked returns the time that the deadlines of the group's requests are compared with.
// Normally that is now. But a draining node waits only half an election timeout for another node to
// lead the group. After that, deadlineLocked returns the maximum time, so that all requests expire.
// Otherwise, nodes that are stopped together would wait for each other.
func (e *Engine) deadlineLocked(g *group, now time.Duration) time.Duration {
	if !e.draining || g.state.Leader != 0 && g.state.Leader != e.id {
		g.leaderlessDrain = 0
		return now
	}
	if g.leaderlessDrain++; g.leaderlessDrain <= electionTicks/2 {
		return now
	}
	return math.MaxInt64
}

// Step processes a raft message from another node. It returns an error if the message is invalid.
// If the error is raftnode.ErrLost or raftnode.ErrElected, this node must exit.
func (e *Engine) Step(m transport.Message) error {
	if e.keeper.DropsAppend(m) {
		return nil
	}
	err := e.host.Receive(raftnode.GroupID(m.Group), m.Raft)
	if errors.Is(err, raftnode.ErrElected) {
		return fmt.Errorf("message of node %s: %w: a node with an older copy of its folder voted for this node; restart this node", e.nodeName(m.Raft.GetFrom()), err)
	}
	if errors.Is(err, raftnode.ErrOthersLost) {
		return fmt.Errorf("message of node %s: %w; keep the folders of all nodes, and see docs/troubleshooting/data.md", e.nodeName(m.Raft.GetFrom()), err)
	}
	if errors.Is(err, raftnode.ErrLost) {
		return fmt.Errorf("message of node %s: %w", e.nodeName(m.Raft.GetFrom()), err)
	}
	return err
}

// Appended must be called when the last Append has returned.
func (e *Engine) Appended() { e.host.Appended() }

// Applied must be called when Apply has returned for the entries up to index.
func (e *Engine) Applied(g raftnode.GroupID, index uint64) { e.host.Applied(g, index) }

// Release sends the delayed messages that carry only a new commit index; see Work.Held.
func (e *Engine) Release() { e.host.Release() }

// PeerDown must be called when a peer has closed its connection, which probably means that it has
// exited.
func (e *Engine) PeerDown(peer uint64) {
	e.levels.connected(peer, false)
	e.host.PeerClosed(peer)
	e.resend(peer)
}

// PeerUp must be called when a peer has connected.
func (e *Engine) PeerUp(peer uint64) {
	e.levels.connected(peer, true)
	e.resend(peer)
}

// resend makes this node send its unanswered requests again in each group that peer leads. The
// requests may have been lost when the connection to peer broke.
func (e *Engine) resend(peer uint64) {
	for _, g := range e.groups {
		g.mu.Lock()
		if g.state.Leader == peer {
			g.forward.Broken()
			g.dirty.Store(true)
		}
		g.mu.Unlock()
	}
}

// Linked must be called when it becomes possible (up is true) or impossible (up is false) to send
// messages to a peer.
func (e *Engine) Linked(peer uint64, up bool) { e.host.Linked(peer, up) }

// drain starts to hand over the groups that this node leads to other nodes. Work.Drained reports
// when that is done.
func (e *Engine) drain() {
	e.draining = true
	e.host.TransferAll()
}

// Pump does all work that can be done without blocking, and returns the work for the append loop
// and the apply loops.
func (e *Engine) Pump() Work {
	if err := e.forked.Load(); err != nil {
		return Work{Err: *err}
	}
	if err := e.diverged.Load(); err != nil {
		return Work{Err: err}
	}
	if err := e.switchGroups(); err != nil {
		return Work{Err: err}
	}
	var w Work
	for {
		e.flush()
		out, ok := e.host.Next()
		if !ok {
			w.Err = e.host.Err()
			return w
		}
		for _, r := range out.Reads {
			e.onRead(r)
		}
		// Process the changes of leadership before sending messages. Peers send requests to a new
		// leader as soon as they hear from it, so the leader must be ready by then.
		for _, s := range out.States {
			e.onState(s)
		}
		for _, seen := range out.Elections {
			e.elections.add(seen, e.c.Mono())
		}
		for _, id := range out.Stopped {
			e.groups[id].phase.Store(phaseStopped)
			e.c.WakeSettle()
		}
		for _, m := range out.Send {
			e.c.Transport.Send(m.To, transport.Message{Kind: transport.KindRaft, Group: uint64(m.Group), Raft: m.Raft})
		}
		if out.Append != nil {
			w.Append = out.Append
		}
		w.Apply = append(w.Apply, out.Apply...)
		if len(out.States) > 0 {
			e.publishStatus()
		}
		w.Held = w.Held || out.Held
		w.Drained = w.Drained || out.Drained
	}
}

// flush sends this node's queued requests to the leaders. It also tells the raftnode.Host which
// groups have entries to propose, and which have reads that wait for a read index.
func (e *Engine) flush() {
	for _, g := range e.groups {
		if !g.dirty.Swap(false) {
			continue
		}
		g.mu.Lock()
		e.forwardLocked(g)
		pending := g.state.Proposing && g.leader.Pending()
		ctx, ask := g.reads.nextLocked(g.state.Leader != 0)
		g.unlock()
		if pending {
			e.host.Wake(g.id)
		}
		if ask {
			e.host.ReadIndex(g.id, ctx)
		}
	}
}

func (e *Engine) forwardLocked(g *group) {
	for {
		to, requests := g.forward.Outgoing()
		if len(requests) == 0 {
			return
		}
		if to != e.id {
			e.send(to, g, transport.KindRequests, topics.EncodeRequests(nil, e.session, requests))
			continue
		}
		answers, nack := g.leader.Receive(e.session, requests)
		if nack != nil {
			g.forward.Nack(e.session, *nack)
			if nack.Busy {
				// The leader has no room for more requests. They are sent again at the next tick.
				return
			}
		}
		e.answerLocked(g, e.session, answers)
	}
}

// onState processes a change of leadership.
func (e *Engine) onState(s raftnode.State) {
	g := e.groups[s.Group]
	g.mu.Lock()
	before := g.state
	g.state = s
	if s.Proposing != before.Proposing || s.Term != before.Term {
		if s.Proposing {
			g.leader.Reset(s.Term)
			g.leader.Above(g.closed.highest)
		} else {
			g.leader.Reset(0)
		}
	}
	leader := s.Leader
	if leader == e.id && !s.Proposing {
		leader = 0 // requests wait until this node can propose them
	}
	g.expireLocked(e.c.Mono()) // after a pause of the process, the next tick may come too late
	g.cancelStaleLocked(s)
	g.forward.SetLeader(leader, s.Term)
	if s.Leader != before.Leader || s.Term != before.Term {
		g.reads.repeatLocked()
	}
	if s.Proposing {
		for _, r := range g.early {
			e.receiveLocked(g, r.from, r.requests)
		}
	}
	if s.Proposing || s.Role != raftnode.Leader {
		g.early, g.earlyRequests = nil, 0
	}
	if s.Leader != before.Leader && s.Leader != 0 {
		g.changes++
		e.newLeaderLocked(g)
	}
	g.dirty.Store(true)
	g.unlock()
	if s.Group == raftnode.Catalogue && s.Proposing {
		e.form()
		e.bringChanges()
	}
}

// leaderlessTicks is the number of ticks for which a group may have no leader before a warning is
// logged. A leadership transfer or an election takes less time, even if the election has to be
// repeated once because of a split vote.
const leaderlessTicks = 3 * electionTicks

// newLeaderLocked logs the group's new leader.
func (e *Engine) newLeaderLocked(g *group) {
	attrs := []any{g.id.Attr(), "leader", e.nodeName(g.state.Leader)}
	if g.lastLeader != 0 && g.lastLeader != g.state.Leader {
		attrs = append(attrs, "before", e.nodeName(g.lastLeader))
	}
	attrs = append(attrs, "term", g.state.Term)
	switch {
	case g.lastLeader != g.state.Leader:
		g.laterLocked(func() { e.c.Logger.Info("leader changed", attrs...) })
	case g.headless >= leaderlessTicks:
		g.laterLocked(func() { e.c.Logger.Info("leader is back", attrs...) })
	}
	g.lastLeader, g.headless = g.state.Leader, 0
}

// watchLeaderLocked counts the ticks without a leader, and logs a warning if there are too many.
func (e *Engine) watchLeaderLocked(g *group) {
	if g.state.Leader != 0 {
		g.headless = 0
		return
	}
	if g.headless++; g.headless != leaderlessTicks {
		return
	}
	attrs := []any{g.id.Attr()}
	if g.lastLeader != 0 {
		attrs = append(attrs, "before", e.nodeName(g.lastLeader))
	}
	g.laterLocked(func() {
		e.c.Logger.Warn("no leader: nothing can be written until a majority of the nodes is connected", attrs...)
	})
}
