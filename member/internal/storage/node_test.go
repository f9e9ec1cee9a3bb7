package storage

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

var (
	catalogueID = raftnode.Catalogue
	shardID     = raftnode.Shard(1)
	// partial is the layout of a node that holds only groups 0 and 2 of four.
	partial = layout.New([]layout.Node{{Name: "n1", RaftID: 1}}, 3).Holding(catalogueID, shardID)
)

// node runs a Keeper and the raft groups of the layout partial, in the test's goroutine.
type node struct {
	*Keeper
	t          *testing.T
	disk       *vfstest.Mem
	host       *raftnode.Host
	cat, shard *fake
	followed   *fake // nil, or a shard that other nodes lead; see tail_test.go
	now        time.Duration
	level      topics.Level // the cluster's feature level
}

func newNode(t *testing.T, followed ...raftnode.GroupID) *node {
	n := startNode(t, vfstest.NewMem(rand.New(rand.NewPCG(1, 2))), followed...)
	n.submit(n.cat, topics.NewForm(topics.Form{
		ClusterInfo: topics.ClusterInfo{ID: [16]byte{1}, Shards: 3}, Nodes: []topics.Node{{Name: "n1", RaftID: 1}},
	}))
	return n
}

// startNode restores a node from a disk, and returns when it leads its groups. The node may
// follow one more shard, whose other voters are nodes 2 and 3.
func startNode(t *testing.T, disk *vfstest.Mem, followed ...raftnode.GroupID) *node {
	held := partial.Holding(slices.Concat(partial.Held(), followed)...)
	n, quiet := &node{t: t, disk: disk}, slog.New(slog.DiscardHandler)
	c := Config{
		ID: 1, Layout: func() *layout.Layout { return held }, FS: vfs.NewReserve(disk, "log/reserve"), Dir: ".",
		Mono: func() time.Duration { n.now++; return n.now }, WakeSettle: func() {}, QueueBytes: func() int { return 1 << 20 },
		Logger: quiet, Limited: quiet, ScrubInterval: time.Hour,
	}
	var err error
	c.Meta, err = store.OpenMeta(c.FS, nodefile.Name)
	n.must(err)
	c.Log, err = wal.Open(wal.Options{FS: c.FS, Dir: "log", SegmentBytes: 64 << 10, FirstSegmentBytes: 64 << 10})
	n.must(err)
	n.Keeper, err = New(c)
	n.must(err)
	n.cat = newFake(n, catalogueID, topics.NewCatalogue())
	n.shard = newFake(n, shardID, topics.NewBroker())
	replicas := []Replica{n.cat, n.shard}
	for _, id := range followed {
		n.followed = newFake(n, id, topics.NewBroker())
		n.followed.conf = &raftnode.ConfState{Voters: []uint64{1, 2, 3}}
		replicas = append(replicas, n.followed)
	}
	n.must(n.Restore(replicas))
	n.host, err = raftnode.New(raftnode.Config{
		ID: 1, Groups: held.Held(), Log: c.Log, Logger: quiet, Incarnation: 1,
		Conf:     func(id raftnode.GroupID) *raftnode.ConfState { return n.fake(id).conf },
		Proposer: func(id raftnode.GroupID) raftnode.Proposer { return n.fake(id).leader },
		Applied:  func(id raftnode.GroupID) uint64 { return n.fake(id).AppliedIndex() },
	})
	n.must(err)
	n.ticks(40)
	return n
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) fake(id raftnode.GroupID) *fake { return n.byID[uint64(id)].Replica.(*fake) }

// pump does the work of the raft, append and apply loops until none is left.
func (n *node) pump() {
	for out, ok := n.host.Next(); ok; out, ok = n.host.Next() {
		for _, s := range out.States {
			if s.Proposing {
				n.fake(s.Group).leader.Reset(s.Term)
			}
		}
		if out.Append != nil {
			n.must(n.Append(out.Append))
			n.host.Appended()
		}
		for _, a := range out.Apply {
			for _, entry := range a.Entries {
				outcomes, err := n.fake(a.Group).sm.Apply(entry)
				n.must(err)
				if i := slices.IndexFunc(outcomes, func(o topics.Outcome) bool { return o.Code != topics.OK }); i >= 0 {
					n.t.Fatalf("a request was refused: %+v", outcomes[i])
				}
			}
			n.host.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
		}
	}
}

func (n *node) ticks(count int) {
	for range count {
		n.host.Tick()
		n.pump()
	}
}

// submit commits and applies a request.
func (n *node) submit(g *fake, r topics.Request) {
	n.t.Helper()
	session := topics.ForwardingSession{RaftID: 1, Start: 1}
	r.Sequence, _ = g.sm.NextSequence(session)
	g.leader.Receive(session, []topics.Request{r})
	n.host.Wake(g.id)
	n.pump()
	if next, _ := g.sm.NextSequence(session); next != r.Sequence+1 {
		n.t.Fatalf("request %d of %s was not applied", r.Sequence, g.id.Name())
	}
}

// stream returns the partition of a topic that is in this node's shard, and creates the topic first
// if necessary.
func (n *node) stream(name string) topics.Stream { return n.streamIn(shardID, name) }

func (n *node) streamIn(shard raftnode.GroupID, name string) topics.Stream {
	topic, ok := n.catalogue().Lookup(name)
	if !ok {
		spec := topics.DefaultSpec
		spec.Partitions = 3
		n.submit(n.cat, topics.NewCreate(topics.TopicChange{Name: name, Spec: spec}))
		topic, _ = n.catalogue().Lookup(name)
	}
	s := topic.Stream(0)
	for partial.GroupOf(s) != shard {
		s.Partition++
	}
	return s
}

func (n *node) catalogue() *topics.Catalogue { return n.cat.sm.(*topics.Catalogue) }

func (n *node) publish(name string, size int) {
	s, b := n.stream(name), batch.AppendRecord(nil, &batch.Record{Value: make([]byte, size)})
	n.submit(n.shard, topics.NewPublish(topics.Publish{UID: s.UID, Partition: s.Partition, Batch: b}, 0, n.catalogue().Version()))
}

// cut removes the messages of a topic below an offset.
func (n *node) cut(name string, offset uint64) {
	c, err := n.shard.reader.CutBefore(n.stream(name), offset)
	n.must(err)
	n.submit(n.shard, topics.NewTrim(c))
}

func (n *node) delete(name string) {
	uid, before := n.stream(name).UID, n.catalogue().Version()
	n.submit(n.cat, topics.NewDelete(topics.Delete{Name: name, UID: uid}))
	n.submit(n.shard, n.catalogue().Pending(before, 1)[0].Request)
}

// fillSegments publishes to topic "a" until count more segments have index files and a checkpoint.
func (n *node) fillSegments(count int) {
	for range count {
		for len(n.log.Sealed()) == 0 {
			n.publish("a", 10<<10)
		}
		n.settleAll()
	}
}

// settleAll calls Settle until all sealed segments have index files and the checkpoint is saved.
func (n *node) settleAll() {
	for range 3 {
		for busy := true; busy; {
			var err error
			busy, err = n.Settle()
			n.must(err)
		}
		n.ticks(5)
		n.must(n.log.Idle())
	}
}

// run simulates the given number of seconds of the settle loop.
func (n *node) run(seconds int) {
	for range seconds {
		n.must(n.Reclaim())
		n.now += time.Second
		n.settleAll()
	}
}

// scrubFor runs the scrub for some time.
func (n *node) scrubFor(d time.Duration) {
	for end := n.now + d; n.now < end; {
		pause, err := n.Scrub()
		n.must(err)
		n.now += pause
	}
}

// checkMessages checks that a topic has the given number of readable messages.
func (n *node) checkMessages(name string, want int) {
	n.t.Helper()
	s := n.stream(name)
	if batches, err := n.shard.reader.Read(s, n.shard.FirstLive(s), 1<<30); err != nil || len(batches) != want {
		n.t.Errorf("%s has %d messages, want %d: %v", name, len(batches), want, err)
	}
}

var onlyN1 = &raftnode.ConfState{Voters: []uint64{1}}

// machine is a Catalogue or a Broker.
type machine interface {
	topics.Machine
	store.Machine
	Apply(topics.Entry) ([]topics.Outcome, error)
	Checkpoint() *topics.Checkpoint
	ForgetCheckpoints()
}

// fake is a Replica that has no peers, and so never receives a snapshot.
type fake struct {
	Replica // nil: the methods that no test needs panic
	n       *node
	id      raftnode.GroupID
	conf    *raftnode.ConfState
	sm      machine
	broker  *topics.Broker // nil for the catalogue
	reader  *topics.Reader
	leader  *topics.Leader
	ahead   int64 // microseconds added to the leader's clock
}

func newFake(n *node, id raftnode.GroupID, sm machine) *fake {
	f := &fake{n: n, id: id, conf: onlyN1, sm: sm}
	o := topics.LeaderOptions{ID: 1, Machine: sm, Level: func() topics.Level { return n.level },
		Reference: func() (int64, int64) { return 1_000_000 + f.ahead, 0 }, Raw: func() (time.Duration, uint32) { return 0, 0 }}
	if f.broker, _ = sm.(*topics.Broker); f.broker != nil {
		f.reader, o.View = topics.NewReader(new(sync.Mutex), f.broker, n.log), n.catalogue()
	}
	var err error
	f.leader, err = topics.NewLeader(o)
	n.must(err)
	return f
}

func (f *fake) ID() raftnode.GroupID                 { return f.id }
func (f *fake) Running() bool                        { return true }
func (f *fake) SentPoint() topics.Point              { return topics.Point{} }
func (f *fake) PointAt(uint64) topics.Point          { return topics.Point{} }
func (f *fake) Reader() *topics.Reader               { return f.reader }
func (f *fake) Restore(from *store.State) error      { return from.Restore(uint64(f.id), f.sm) }
func (f *fake) Restored(*raftnode.ConfState, uint64) {}
func (f *fake) Unload(segment uint64)                { f.broker.Unload(segment) }
func (f *fake) FirstLive(s topics.Stream) uint64     { return f.broker.FirstLive(s) }
func (f *fake) Removed() uint64                      { return f.broker.Removed() }
func (f *fake) RetryExpiry(topics.Stream)            {}

func (f *fake) Rewrite(first, segment uint64) { f.n.host.Rewrite(f.id, first, segment) }

func (f *fake) Status() raftnode.GroupStatus {
	all := f.n.host.Status()
	return all[slices.IndexFunc(all, func(s raftnode.GroupStatus) bool { return s.Group == f.id })]
}

func (f *fake) AppliedIndex() uint64 {
	index, _ := f.sm.Applied()
	return index
}

func (f *fake) Checkpoint(whole bool) (*store.GroupState, error) {
	if whole {
		f.sm.ForgetCheckpoints()
	}
	conf, err := raftnode.EncodeConf(f.conf)
	return &store.GroupState{Group: uint64(f.id), ConfState: conf, State: f.sm.Checkpoint()}, err
}

func (f *fake) Seal(segment uint64, rows []topics.StreamRecord) []topics.StreamRecord {
	sealed := f.broker.Seal(segment)
	return sealed.Records(rows)
}

func (f *fake) Unindexed(first, last uint64) []topics.Located {
	return f.broker.Unindexed(first, last)()
}

func (f *fake) FirstOffsets() ([]topics.StreamRecord, uint64) {
	return f.broker.FirstOffsets(), f.AppliedIndex()
}

func (f *fake) Snapshot(first, saved uint64) (s Snapshot, err error) {
	s = Snapshot{Applied: f.AppliedIndex(), Removed: f.Removed(), Unindexed: f.Unindexed(first, f.AppliedIndex())}
	if s.Applied != saved {
		s.Checkpoint, err = f.Checkpoint(false)
	}
	return s, err
}
