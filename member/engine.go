package member

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/catalogue"
	"github.com/wiber/wiber/member/internal/clean"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/member/internal/move"
	"github.com/wiber/wiber/member/internal/recovery"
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
//	settle loop    Settle, Expire, Clean, Reclaim, Scrub
//	any goroutine  all others
//
// The engine calls EngineConfig.Wake when Pump may have something to do.
type Engine struct {
	c             EngineConfig
	id            uint64
	member        *Membership                   // as stored in the folder; never changes; for the nodes, see layout
	current       atomic.Pointer[layout.Layout] // replaced under the lock of the catalogue's group
	session       topics.ForwardingSession      // identifies this start of the node
	log           *wal.WAL
	followedLevel topics.Level // of the catalogue; guarded by the lock of its group
	host          *raftnode.Host
	mover         *move.Mover
	survivor      *recovery.Survivor
	groups        *group.Set
	cat           *catalogue.Copy
	publisher     publisher
	starts        starts
	levels        *levels
	limited       *slog.Logger // a rate-limited logger, for log lines that peers and clients can trigger
	expired       uint64       // version of the catalogue at the last Expire; owned by the settle loop
	keeper        *storage.Keeper
	cleaner       *clean.Cleaner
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
	// WakeSettle tells the settle loop to call Settle and Clean. It must not block, and may be nil.
	WakeSettle func()
	// Changed is called when the result of Membership, the feature level or the voters of a group may
	// have changed. It must not block or call the engine, and may be nil.
	Changed func()
	// ClockFits reports whether the clock of the node with a number has been read, and is within 500
	// ms of the cluster's time. Other nodes are not added to groups. If it is nil, all clocks fit.
	ClockFits func(number uint64) bool
	Logger    *slog.Logger

	// Nodes are those of the node's settings. Their addresses take precedence over those in Folder.
	Nodes            []v1alpha1.NodeSpec
	DedupIDs         uint64
	AutoCreateTopics bool
	// AutoCreatePartitions is the number of partitions of such a topic. Default: 1.
	AutoCreatePartitions int
	// Retention applies to topics that set no limits of their own.
	Retention topics.Retention
	// ScrubInterval is how long Scrub takes to read all files once. Zero disables scrubbing.
	ScrubInterval time.Duration
	// Memory is the cluster's spec.memory. Default: v1alpha1.DefaultMemory.
	Memory v1alpha1.Size
	// Cleaning has the limits of Clean. The simulation lowers them.
	Cleaning clean.Limits
	// ReadOnly must be set if Log is read-only. The engine then applies the committed entries, but
	// does not take part in the cluster.
	ReadOnly bool
	// Rescue makes a ReadOnly engine apply all entries, also those that are not known to be committed.
	Rescue bool
	// Level is the highest feature level that the node offers. Default: topics.HighestLevel(). A
	// lower one simulates an older program.
	Level topics.Level

	fullByFault func() bool // see storage.Config.FullByFault
}

// heartbeatTicks is the number of ticks between a leader's heartbeats. It is low enough that one lost
// heartbeat does not cause an election.
const heartbeatTicks = 3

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
	if c.Changed == nil {
		c.Changed = func() {}
	}
	e := &Engine{
		c: c, id: id.raftID(), member: m, log: c.Log,
		session: topics.ForwardingSession{RaftID: id.raftID(), Start: uint64(id.Start)},
		limited: loglimit.New(c.Logger),
	}
	e.current.Store(m.layout(c.Nodes...))
	e.levels = newLevels(c, e.layout)
	e.starts.peers = make(map[uint64]Start)
	if err := e.startKeeper(); err != nil {
		return nil, err
	}
	if err := e.startSurvivor(); err != nil {
		return nil, err
	}
	if err := e.groups.Start(e.starts.inLog); err != nil {
		return nil, err
	}
	e.cat = catalogue.New(e.groups, catalogue.Options{Cluster: m.Cluster, AutoCreateTopics: c.AutoCreateTopics, AutoCreatePartitions: c.AutoCreatePartitions,
		Retention: c.Retention, Wake: c.Wake})
	e.expired, e.cleaner = e.cat.FeedVersion(), newCleaner(e)
	e.publisher = publisher{groups: e.groups, cat: e.cat, reference: c.Reference, mono: c.Mono}
	get := e.groups.Get
	host, err := raftnode.New(raftnode.Config{
		ID: e.id, Groups: e.layout().Held(), Log: c.Log,
		Conf:        func(id raftnode.GroupID) *raftnode.ConfState { return get(id).Conf() },
		Proposer:    func(id raftnode.GroupID) raftnode.Proposer { return get(id) },
		Applied:     func(id raftnode.GroupID) uint64 { return max(get(id).AppliedIndex(), get(id).Lost()) },
		Stateless:   func(id raftnode.GroupID) bool { return get(id).Lost() != 0 },
		Committed:   func(id raftnode.GroupID) uint64 { return get(id).Committed() },
		Damaged:     func(err error) { _ = e.keeper.ReadError(err) },
		Full:        e.keeper.DiskFull,
		CommitAll:   c.ReadOnly && c.Rescue,
		Incarnation: e.session.Start, Logger: c.Logger,
		ElectionTicks: group.ElectionTicks, HeartbeatTicks: heartbeatTicks, ReadTicks: group.ReadTicks,
		MaxApplyBytes: uint64(e.limits().apply),
	})
	if err != nil {
		return nil, err
	}
	e.host, e.mover = host, move.New(movingNode{e}, host)
	e.publishStatus()
	return e, nil
}

// limits returns the limits of the engine's queues.
func (e *Engine) limits() memory {
	l := e.layout()
	return divideMemory(e.c.Memory, len(l.Held()), len(l.Nodes()))
}

// makeGroups creates all groups with an empty state.
func (e *Engine) makeGroups() (err error) {
	c, limits := &e.c, e.limits()
	e.groups, err = group.NewSet(group.Options{
		ID: e.id, Session: e.session, Layout: e.layout, FoundingLevel: e.member.Level,
		Log: c.Log, Transport: c.Transport, Reference: c.Reference, Raw: c.Raw, Mono: c.Mono,
		Wake: c.Wake, WakeSettle: c.WakeSettle, Logger: c.Logger, Limited: e.limited,
		DedupIDs: c.DedupIDs, Retention: c.Retention,
		WindowBytes: limits.window, RequestBytes: limits.requests, QueueBytes: limits.leader,
		Met:          func(peer uint64) uint64 { return uint64(e.starts.met(peer)) },
		CheckSession: e.checkSession,
		MayRaise:     func(r topics.Raise) bool { return e.levels.check(r) == nil },
		CheckRead:    e.keeper.CheckDropped,
		ReadFailed:   e.keeper.ReadFailed, LastFetched: e.keeper.LastFetched,
		CatalogueChangedLocked: e.followCatalogueLocked, ConfChanged: c.Changed,
		CatalogueApplied:  func(outcomes []topics.Outcome) { e.cat.Applied(outcomes) },
		CatalogueReplaced: func() { e.cat.Replaced() },
		PartitionChanged:  func(s topics.Stream) { e.cleaner.Changed(s) },
	})
	return err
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
	e.groups.Tick(now, e.draining)
	e.publisher.expireLookups(now)
	// A read-only node does not call host.Tick, so it never starts an election.
	if !e.c.ReadOnly {
		e.starts.record(e.groups.Catalogue())
		e.cat.Tick()
		survivingNode{e}.record()
		e.mover.Tick()
		for _, id := range e.keeper.TakeUnserved() {
			e.host.HandOver(id)
		}
		e.host.Tick()
	}
	e.publishStatus()
}

// led reports whether all groups have a leader, no node is joining or leaving, and this one is not
// draining. In that state, the exact timing of ticks does not matter.
func (e *Engine) led() bool {
	return !e.draining && !e.mover.Busy() && !slices.ContainsFunc(e.Status(), func(g raftnode.GroupStatus) bool { return g.Leader == 0 })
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
func (e *Engine) Applied(g raftnode.GroupID, index uint64) {
	if e.host.Applied(g, index); !e.c.ReadOnly {
		e.mover.Applied(g)
	}
}

// Release sends the delayed messages that carry only a new commit index; see Work.Held.
func (e *Engine) Release() { e.host.Release() }

// PeerDown must be called when a peer has closed its connection, which probably means that it has
// exited.
func (e *Engine) PeerDown(peer uint64) {
	e.levels.connected(peer, false)
	e.host.PeerClosed(peer)
	e.groups.Resend(peer)
}

// PeerUp must be called when a peer has connected.
func (e *Engine) PeerUp(peer uint64) {
	e.levels.connected(peer, true)
	e.groups.Resend(peer)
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
	if err := e.groups.Err(); err != nil {
		return Work{Err: err}
	}
	if err := e.groups.Switch(e.host); err != nil {
		return Work{Err: err}
	}
	var w Work
	for {
		e.groups.Flush(e.host)
		out, ok := e.host.Next()
		if !ok {
			w.Err = e.host.Err()
			return w
		}
		for _, r := range out.Reads {
			e.groups.Get(r.Group).OnRead(r)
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
			e.groups.Get(id).OnStopped()
		}
		for _, m := range out.Send {
			e.c.Transport.Send(m.To, transport.Message{Kind: transport.KindRaft, Group: uint64(m.Group), Raft: m.Raft})
		}
		if out.Append != nil {
			w.Append = out.Append
		}
		w.Apply = append(w.Apply, out.Apply...)
		// Receipts and Clock commands take the voters from the status, so it must not wait for a tick.
		if len(out.States) > 0 || slices.ContainsFunc(out.Apply, changesConf) {
			e.publishStatus()
		}
		w.Held = w.Held || out.Held
		w.Drained = w.Drained || out.Drained
	}
}

func changesConf(a raftnode.Apply) bool {
	return slices.ContainsFunc(a.Entries, func(e raftnode.Entry) bool { return e.Conf != nil })
}

// onState processes a change of leadership.
func (e *Engine) onState(s raftnode.State) {
	e.groups.Sender(s.Group).OnState(s)
	if s.Group == raftnode.Catalogue && s.Proposing {
		e.form()
		e.cat.BringChanges()
	}
}
