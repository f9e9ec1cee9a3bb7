// Package backendtest provides an in-memory backend for tests.
package backendtest

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc/latency"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// Fake implements the interfaces of package backend in memory, like a single node that needs no
// other node to commit. Publishes complete at once, and every number is predictable: timestamps
// count up from Start by one microsecond, the term is 1, and the raft index of a group is the
// number of batches that the group has stored.
type Fake struct {
	// These fields are optional, and must be set before the Fake is used.
	Shards       uint32 // default 4
	NoAutoCreate bool
	Max          int      // MaxMessageBytes of the node and of topics created by publishing
	Reasons      []string // what NotReady returns

	mu          sync.Mutex
	now         uint64
	uids        uint64
	version     uint64
	epochs      uint64
	topics      map[string]*topic
	groups      map[string]consumerGroup
	changes     []change
	index       map[uint64]uint64
	last        map[uint64]uint64 // the last timestamp of each group
	parts       map[topics.Stream]*partition
	watchers    []*watch
	held        []*backend.Publish
	heldMore    sync.Cond
	hold        bool
	unannounced int               // number of batches whose watchers have not been notified yet
	announced   uint64            // the value of Fake.now before the first unannounced batch was stored
	silent      map[uint64]uint64 // the frozen closed timestamp of each group; see Silence
	ensure      func(ctx context.Context, name string) error
	barrier     func(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) error
	draining    bool
}

// Start is the initial time of a Fake's clock, in microseconds.
const Start = 1_795_341_600_000_000

type topic struct {
	topics.Topic
	object v1alpha1.Topic
}

type change struct {
	version uint64
	backend.TopicChange
}

type partition struct {
	batches   []topics.StoredBatch
	next      uint64
	first     uint64
	cleaning  topics.Cleaning // only the fields about passes and gaps
	lostEnd   uint64          // the offsets below it cannot be read; see Lose
	ids       map[string]wire.Receipt
	producers map[string]producer
}

type producer struct {
	epoch, before uint64
	receipts      []wire.Receipt // one per sequence number
}

// watch is a callback that was registered with Watch, WatchTopics or AwaitClosed.
type watch struct {
	stream topics.Stream // set by Watch
	topics bool
	wants  func(name string) bool // set by WatchTopics
	group  uint64                 // set by AwaitClosed
	ts     uint64                 // set by AwaitClosed, otherwise 0
	mu     sync.Mutex             // held while wake runs, so that stop waits for it
	wake   func()                 // nil after stop
}

// New returns a Fake without topics.
func New() *Fake {
	f := &Fake{
		Shards: 4, Max: v1alpha1.DefaultMaxMessageBytes, now: Start,
		topics: map[string]*topic{}, index: map[uint64]uint64{}, last: map[uint64]uint64{},
		parts: map[topics.Stream]*partition{}, silent: map[uint64]uint64{}, groups: map[string]consumerGroup{},
	}
	f.heldMore.L = &f.mu
	return f
}

// Hold makes publishes wait until Release.
func (f *Fake) Hold() {
	f.mu.Lock()
	f.hold = true
	f.mu.Unlock()
}

// Held returns how many publishes wait for Release.
func (f *Fake) Held() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.held)
}

// WaitHeld returns when at least n publishes wait for Release.
func (f *Fake) WaitHeld(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(f.held) < n {
		f.heldMore.Wait()
	}
}

// Release carries out the held publishes in order. Later publishes are no longer held.
func (f *Fake) Release() {
	for {
		f.mu.Lock()
		if len(f.held) == 0 {
			f.hold = false
			f.mu.Unlock()
			return
		}
		p := f.held[0]
		f.held = f.held[1:]
		f.mu.Unlock()
		f.carryOut(p)
	}
}

// ReleaseOne carries out the held publish with index i. The others stay held.
func (f *Fake) ReleaseOne(i int) {
	f.mu.Lock()
	p := f.held[i]
	f.held = slices.Delete(f.held, i, i+1)
	f.mu.Unlock()
	f.carryOut(p)
}

// Silence freezes the closed timestamp of a group until Speak is called.
func (f *Fake) Silence(group uint64) {
	f.mu.Lock()
	f.silent[group] = f.now
	f.mu.Unlock()
}

// Speak undoes Silence, so that the group's closed timestamp advances again.
func (f *Fake) Speak(group uint64) {
	f.mu.Lock()
	delete(f.silent, group)
	f.mu.Unlock()
	f.wakeClosed()
}

// Closed implements backend.Reader.
func (f *Fake) Closed(group uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.closedLocked(group)
}

func (f *Fake) closedLocked(group uint64) uint64 {
	if at, ok := f.silent[group]; ok {
		return at
	}
	if f.unannounced > 0 {
		return f.announced
	}
	return f.now
}

// LastTS implements backend.Reader.
func (f *Fake) LastTS(group uint64) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last[group]
}

// Watch implements backend.Reader.
func (f *Fake) Watch(s topics.Stream, wake func()) (stop func()) {
	return f.watch(&watch{stream: s, wake: wake})
}

// WatchTopics implements backend.Topics.
func (f *Fake) WatchTopics(wants func(name string) bool, wake func()) (stop func()) {
	return f.watch(&watch{topics: true, wants: wants, wake: wake})
}

// AwaitClosed implements backend.Reader.
func (f *Fake) AwaitClosed(group, ts uint64, wake func()) (stop func()) {
	stop = f.watch(&watch{group: group, ts: ts, wake: wake})
	f.wakeClosed()
	return stop
}

func (f *Fake) watch(w *watch) (stop func()) {
	f.mu.Lock()
	f.watchers = append(f.watchers, w)
	f.mu.Unlock()
	return func() {
		f.mu.Lock()
		f.watchers = slices.DeleteFunc(f.watchers, func(x *watch) bool { return x == w })
		f.mu.Unlock()
		w.mu.Lock()
		w.wake = nil
		w.mu.Unlock()
	}
}

// wake wakes each watcher for which the given function returns true. That function is called with
// f.mu held.
func (f *Fake) wake(is func(w *watch) bool) {
	f.mu.Lock()
	var called []*watch
	for _, w := range f.watchers {
		if is(w) {
			called = append(called, w)
		}
	}
	f.mu.Unlock()
	for _, w := range called {
		w.mu.Lock()
		if w.wake != nil {
			w.wake()
		}
		w.mu.Unlock()
	}
}

func (f *Fake) wakeStream(s topics.Stream) {
	f.wake(func(w *watch) bool { return w.stream == s && s != topics.Stream{} })
}

func (f *Fake) wakeTopics(name string) {
	f.wake(func(w *watch) bool { return w.topics && (w.wants == nil || w.wants(name)) })
}

// wakeClosed wakes the callers of AwaitClosed whose timestamps have been closed.
func (f *Fake) wakeClosed() {
	f.wake(func(w *watch) bool {
		if w.ts == 0 || w.ts > f.closedLocked(w.group) {
			return false
		}
		w.ts = 0 // so that the caller is woken only once
		return true
	})
}

// OnEnsure makes EnsureTopic call check first, and fail if check returns an error.
func (f *Fake) OnEnsure(check func(ctx context.Context, name string) error) {
	f.mu.Lock()
	f.ensure = check
	f.mu.Unlock()
}

// OnBarrier makes Barrier call check first, and fail if check returns an error.
func (f *Fake) OnBarrier(check func(ctx context.Context, consistency wire.Consistency, indexes []backend.MinIndex) error) {
	f.mu.Lock()
	f.barrier = check
	f.mu.Unlock()
}

// SetTime advances the clock to us. It never moves the clock back.
func (f *Fake) SetTime(us uint64) {
	f.mu.Lock()
	f.now = max(f.now, us)
	f.mu.Unlock()
}

func (f *Fake) partitionLocked(name string, n uint32) *partition {
	return f.parts[f.topics[name].Stream(n)]
}

// Trim removes the messages of a partition below first.
func (f *Fake) Trim(topic string, partition uint32, first uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.partitionLocked(topic, partition)
	p.first = first
	p.batches = slices.DeleteFunc(p.batches, func(b topics.StoredBatch) bool { return b.Next() <= first })
}

// Lose discards all messages of a partition and sets its next offset. Reading them then fails with
// topics.ErrNotStored.
func (f *Fake) Lose(topic string, partition uint32, next uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.partitionLocked(topic, partition)
	p.batches, p.next, p.lostEnd = nil, next, next
}

// Damage makes the batch at an offset unreadable.
func (f *Fake) Damage(topic string, partition uint32, offset uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.partitionLocked(topic, partition)
	for i := range p.batches {
		if p.batches[i].Base == offset {
			p.batches[i].Batch = p.batches[i].Batch[:batch.HeaderBytes]
		}
	}
}

// Watches returns the number of Watch, WatchTopics and AwaitClosed calls that have not been
// stopped.
func (f *Fake) Watches() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.watchers)
}

// Draining returns whether Drain was called.
func (f *Fake) Draining() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.draining
}

// Append stores the encoded batch b in a partition, without the checks of Publish. The batch may
// have several records.
func (f *Fake) Append(topic string, partition uint32, b []byte) { f.AppendAt(topic, partition, b, 0) }

// AppendAt is like Append, but gives the batch the timestamp ts, unless ts is 0. With an old ts, a
// test can simulate a shard whose leader's clock is behind. Silence must have been called for the
// shard, and ts must be greater than the shard's other timestamps.
func (f *Fake) AppendAt(topic string, partition uint32, b []byte, ts uint64) {
	f.mu.Lock()
	if ts == 0 {
		ts = f.now + 1
	}
	s := f.topics[topic].Stream(partition)
	f.storeLocked(s, b, ts)
	f.mu.Unlock()
	f.notify(s)
}

// notify is called after a batch was stored. It wakes the watchers of the batch's stream first, and
// then the callers of AwaitClosed.
func (f *Fake) notify(s topics.Stream) {
	f.wakeStream(s)
	f.mu.Lock()
	f.unannounced--
	f.mu.Unlock()
	f.wakeClosed()
}

// Info implements backend.Node.
func (f *Fake) Info() backend.Info {
	return backend.Info{Node: "n1", Cluster: "demo", Version: "v0-fake", Shards: int(f.Shards), MaxMessageBytes: f.Max, HTTPPort: 9201}
}

// Now implements backend.Node.
func (f *Fake) Now() (uint64, int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now, 0
}

// Nodes implements backend.Node.
func (f *Fake) Nodes() []backend.NodeInfo {
	n1 := backend.NodeInfo{ID: "n1", Role: "leader", Term: 1, LeaderOf: []string{"catalogue"}, Gossip: "alive"}
	for s := range f.Shards {
		n1.LeaderOf = append(n1.LeaderOf, strconv.Itoa(int(s)))
	}
	return []backend.NodeInfo{n1, {ID: "n2", Role: "follower", Term: 1, Gossip: "suspect"}}
}

// Clocks implements backend.Node.
func (f *Fake) Clocks() []wire.ClockLine {
	return []wire.ClockLine{
		{Node: "n1", Known: true, DriftKnown: true, State: "synchronised", Lamport: 7},
		{Node: "n2", Eps: wire.Unsynchronised, State: "unknown"},
	}
}

// NotReady implements backend.Node.
func (f *Fake) NotReady() []string { return f.Reasons }

var (
	fakeDrift = -0.5
	fakeFree  = uint64(1 << 30)
)

// Counters implements backend.Node.
func (f *Fake) Counters() backend.Counters {
	var syncs latency.Histogram
	syncs.Observe(time.Millisecond)
	return backend.Counters{LogSyncs: syncs.Snapshot(), LogFrames: 6, LogBytes: 700, LeaderChanges: map[string]uint64{"catalogue": 8}, ForwardsSent: 9, ForwardsWaiting: 10, MessagesDropped: 11,
		PacketsSent: 12, PacketsReceived: 13, PacketsUntaken: 14, PacketsStrange: 15, PacketsNoRoom: 16, ProbesAsked: 17, ProbesAnswered: 18, ScrubbedBytes: 19}
}

// Status implements backend.Node.
func (f *Fake) Status() nodestatus.Status {
	return nodestatus.Status{Node: "n1", Cluster: "demo", Version: "v0-fake", Incarnation: 1, Groups: []nodestatus.Group{
		{ID: "catalogue", Role: "leader", Leader: "n1", Term: 1, Commit: 3, Applied: 3, Chain: "00",
			Followers: []nodestatus.Follower{{Node: "n2", Match: 1, Lag: 2, Active: true}}},
	}, Gossip: []nodestatus.Gossip{{Node: "n1", State: "alive"}, {Node: "n2", State: "suspect"}}, Links: []nodestatus.Link{{Node: "n2", Up: true}},
		Clock: nodestatus.Clock{State: "synchronised", OffsetMicros: 12, Eps: 40, DriftPPM: &fakeDrift, Lamport: 7, Reference: Start, Ahead: []nodestatus.Ahead{},
			Peers: []nodestatus.PeerClock{{Node: "n2", State: "unknown", Eps: wire.Unsynchronised}}},
		Storage: nodestatus.Storage{FreedBytes: 20, CompactedBytes: 21, FetchedBytes: 22, Snapshots: 23, Repairs: 24},
		Load:    &nodestatus.Load{Seconds: 10, DiskBytes: 4096, DiskFreeBytes: &fakeFree, DiskFullSeconds: 7200}}
}

// Identity implements backend.Node.
func (f *Fake) Identity() nodestatus.Identity {
	return nodestatus.Identity{Cluster: "demo", Node: "n1", UID: "u1", Incarnation: 1, PID: 7, BootID: "b1", DataDir: "/data/n1", KeyID: "k1"}
}

// Drain implements backend.Node.
func (f *Fake) Drain(context.Context, string, bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.draining = true
	return nil
}

// Group implements backend.Reader.
func (f *Fake) Group(s topics.Stream) uint64 {
	return (s.UID+uint64(s.Partition))%uint64(f.Shards) + 1
}

// Leader implements backend.Node.
func (f *Fake) Leader(uint64) string { return "n1" }
