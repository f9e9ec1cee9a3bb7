package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// lonely wraps an Engine that runs without its loops and without peers. The test decides which
// entries are committed.
type lonely struct {
	*Engine
	t       *testing.T
	index   uint64 // index of the catalogue's last entry
	numbers uint64 // sequence number of the last request
}

// outside is a fake transport: a function that is called with each message that an engine sends.
type outside func(to uint64, m transport.Message)

func (f outside) Send(to uint64, m transport.Message) { f(to, m) }
func (outside) Close()                                {}

func newLonely(t *testing.T, id uint64, send outside) *lonely {
	t.Helper()
	m := &Membership{ClusterID: "c", Cluster: "demo", Shards: 2}
	for i, name := range []string{"n1", "n2", "n3"} {
		m.Nodes = append(m.Nodes, NodeIdentity{Name: name, RaftID: uint64(i + 1), UID: UID("uid-" + name)})
	}
	disk := vfstest.NewMem(rand.New(rand.NewPCG(id, 0)))
	folder := startFolder(t, disk, m.Nodes[id-1].Name, m)
	log, err := openSmallLog(folder)
	if err != nil {
		t.Fatal(err)
	}
	e, err := NewEngine(EngineConfig{
		Folder: folder, Log: log, Transport: send,
		Reference: func() (int64, int64) { return 1_000_000, -1 },
		Raw:       standing, Mono: func() time.Duration { return 0 },
		Wake: func() {}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	return &lonely{Engine: e, t: t}
}

func quiet(uint64, transport.Message) {}

// entry returns the next entry of the catalogue. The entry contains the request r, as if node 3 had
// submitted r.
func (e *lonely) entry(r topics.Request) topics.Entry {
	e.index++
	e.numbers++
	return topics.Entry{Index: e.index, Term: 1, Data: topics.AppendCommand(nil, topics.Command{
		Kind: r.Kind, Session: topics.ForwardingSession{RaftID: 3, Start: 7}, Sequence: e.numbers,
		Stamp: topics.Stamp{TS: e.index, Eps: -1, Lamport: e.index}, Body: r.Body,
	})}
}

// commit applies requests to the catalogue.
func (e *lonely) commit(requests ...topics.Request) {
	e.t.Helper()
	a := raftnode.Apply{Group: raftnode.Catalogue}
	for _, r := range requests {
		a.Entries = append(a.Entries, raftnode.Entry(e.entry(r)))
	}
	if err := e.Apply(a); err != nil {
		e.t.Fatal(err)
	}
}

func formed() topics.Request {
	return topics.NewForm(topics.Form{ClusterInfo: topics.ClusterInfo{Shards: 2}})
}

func made(name string) topics.Request {
	return topics.NewCreate(topics.TopicChange{Name: name, Spec: topics.DefaultSpec})
}

// A subscriber calls TopicChanges while an entry that creates a topic is half applied. The
// subscriber must get that topic, either from this call or from the next one.
func TestTopicChangesDuringApplyAreReportedLater(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed(), made("a"))
	_, version := e.TopicChanges(0)

	g := e.groups[raftnode.Catalogue]
	g.mu.Lock()
	outcomes, err := e.cat.cat.Apply(e.entry(made("b"))) // the first half of Apply
	g.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	first, version := e.TopicChanges(version)
	e.catalogueApplied(outcomes) // the other half
	more, _ := e.TopicChanges(version)
	if !slices.ContainsFunc(append(first, more...), func(c backend.TopicChange) bool { return c.Name == "b" }) {
		t.Errorf("the changes are %v and then %v, without topic b", first, more)
	}
}

// answered records the result of a publish.
type answered struct {
	receipt wire.Receipt
	err     error
}

func (a *answered) Complete(r wire.Receipt, err error) { a.receipt, a.err = r, err }

// A shard has refused a message because its topic is deleted. This node's catalogue still has the
// topic. Even so, EnsureTopic must not return the old topic. It may succeed only when a new topic
// of that name exists.
func TestTopicDeletedByAShardIsCreatedAgain(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed(), made("a"))
	a, _ := e.Topic("a")
	var got answered
	e.Publish(&backend.Publish{Topic: "a", UID: a.UID, Batch: []byte("b"), Done: &got})
	g := e.shard(topics.Stream{UID: a.UID})
	g.forward.SetLeader(2, 1)
	_, sent := g.forward.Outgoing()
	e.Receive(2, transport.Message{Kind: transport.KindResults, Group: uint64(g.id), Body: topics.EncodeResults(nil, e.session,
		[]topics.Result{{Sequence: sent[0].Sequence, Code: topics.NoTopic, UID: a.UID}})})
	if !errors.Is(got.err, backend.ErrTopicGone) {
		t.Fatal(got.err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if again, err := e.EnsureTopic(ctx, "a"); err == nil {
		t.Fatalf("topic a with uid %d is returned again", again.UID)
	}
	e.commit(topics.NewDelete(topics.Delete{Name: "a", UID: a.UID}), made("a"))
	created, err := e.EnsureTopic(context.Background(), "a")
	if err != nil || created.UID == a.UID {
		t.Fatalf("topic %v, %v", created, err)
	}
	if len(e.cat.refused) != 0 {
		t.Errorf("%v is still recorded", e.cat.refused)
	}
}

// A node that cannot reach a majority may have an outdated catalogue. For a topic that it does not
// know, it must return NO_QUORUM instead of reporting that the topic does not exist.
func TestNodeThatMayBeBehindDoesNotReportAMissingTopic(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed())
	for what, ask := range map[string]func(ctx context.Context) error{
		"publish without autoCreateTopics": func(ctx context.Context) error {
			_, err := e.EnsureTopic(ctx, "a")
			return err
		},
		"delete": func(ctx context.Context) error { return e.DeleteTopic(ctx, "a", true) },
	} {
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
		err := ask(ctx)
		cancel()
		var e *wire.Error
		if !errors.As(err, &e) || e.Code != wire.NoQuorum {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// An entry is committed while this node is a follower, and applied after the node has become the
// leader. The receipt must still say how many replicas have synced the entry.
func TestReceiptOfANewLeaderCountsReplicas(t *testing.T) {
	e := newLonely(t, 3, quiet)
	e.session = topics.ForwardingSession{RaftID: 3, Start: 7}
	g := e.groups[raftnode.Catalogue]
	f := topics.NewForwarder(e.session, 10, 16<<20, 64<<20)
	g.forward = f
	var got topics.Result
	e.Change(formed(), time.Second, func(r topics.Result, err error) { got = r })
	f.SetLeader(2, 1)
	f.Outgoing()
	g.state.Role = raftnode.Leader
	e.commit(formed()) // without Synced and Replicas, as on a follower
	if got.Synced != 2 || got.Replicas != 3 {
		t.Errorf("sync=%d/%d", got.Synced, got.Replicas)
	}
}

// Peers send their requests as soon as they hear from a new leader, so the leader must be ready to
// accept them before it sends its first message.
func TestLeaderIsReadyBeforeItSendsMessages(t *testing.T) {
	var nodes [3]*lonely
	var queue []func()
	sent := 0
	for i := range nodes {
		nodes[i] = newLonely(t, uint64(i+1), func(to uint64, m transport.Message) {
			if m.Kind != transport.KindRaft {
				return
			}
			if m.Raft.GetType().String() == "MsgApp" {
				sent++
				if g := nodes[i].groups[m.Group]; g.state.Role != raftnode.Leader {
					t.Errorf("node %d sends node %d a message as leader of group %s, but is still a %s", i+1, to, g.id, g.state.Role)
				}
			}
			queue = append(queue, func() {
				if err := nodes[to-1].Step(m); err != nil {
					t.Error(err)
				}
			})
		})
	}
	for range 40 {
		for _, e := range nodes {
			e.Tick()
		}
		for range 10 {
			now := queue
			queue = nil
			for _, deliver := range now {
				deliver()
			}
			for _, e := range nodes {
				w := e.Pump()
				if w.Append != nil {
					if err := e.Append(w.Append); err != nil {
						t.Fatal(err)
					}
					e.Appended()
				}
				for _, a := range w.Apply {
					if err := e.Apply(a); err != nil {
						t.Fatal(err)
					}
					e.Applied(a.Group, a.Entries[len(a.Entries)-1].Index)
				}
			}
		}
	}
	if sent == 0 {
		t.Error("no leader was elected")
	}
}

// A peer that has just started may respond before it knows which nodes form the cluster. The node
// that asked must not take this for a conflict of settings. It must ask the peer again.
func TestNodeThatHasJustStartedIsAskedAgain(t *testing.T) {
	w := newFolders(t, "n1", "n2")
	w.start("n1", "n1", "n2")
	b := w.nodes["n1"].boot
	b.Handle("n2", PeerInfo{Cluster: "demo", Node: "n2", UID: "uid-n2"})
	if b.Err() != nil || b.Decided() != nil {
		t.Fatalf("err = %v, decided = %v", b.Err(), b.Decided())
	}
	w.start("n2", "n1", "n2")
	w.settle()
	if w.nodes["n1"].id.Member == nil || w.nodes["n2"].id.Member == nil {
		t.Error("the cluster is not formed")
	}
}

// The receipt for a message that is sent again normally has the offset and timestamp of the
// original message. If the original cannot be read, the receipt must have neither. In particular,
// it must not contain the timestamp of the retry.
func TestDuplicateWithoutAFirstReceipt(t *testing.T) {
	e := newLonely(t, 1, quiet)
	again := []topics.Result{{UID: 9, Ack: wire.Ack{Offset: 4, Stamp: topics.Stamp{TS: 77}, Index: 12, Duplicate: true}}}
	e.firstReceipts(e.groups[1], again)
	if got := receipt(again[0]); got.Offset != wire.NoOffset || got.TS != 0 || !got.Duplicate {
		t.Errorf("receipt %+v", got)
	}
}

// A shard has refused a publish because the topic has more partitions than this node knew of. The
// next call of EnsureTopic must wait until this node's catalogue has the new number of partitions.
func TestRefusedNumberOfPartitionsIsNotReturnedAgain(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed(), made("a"))
	a, _ := e.Topic("a")
	var got answered
	e.Publish(&backend.Publish{Topic: "a", UID: a.UID, Partitions: 1, Batch: []byte("b"), Done: &got})
	g := e.shard(topics.Stream{UID: a.UID})
	g.forward.SetLeader(2, 1)
	_, sent := g.forward.Outgoing()
	e.Receive(2, transport.Message{Kind: transport.KindResults, Group: uint64(g.id), Body: topics.EncodeResults(nil, e.session,
		[]topics.Result{{Sequence: sent[0].Sequence, Code: topics.Repartitioned, UID: a.UID}})})
	if !errors.Is(got.err, backend.ErrPartitions) {
		t.Fatal(got.err)
	}
	offered := make(chan *topics.Topic)
	go func() {
		a, _ := e.EnsureTopic(t.Context(), "a")
		offered <- a
	}()
	spec := topics.DefaultSpec
	spec.Partitions = 3
	e.commit(topics.NewPut(topics.TopicChange{Name: "a", Spec: spec}))
	if a, _ := e.Topic("a"); a.Partitions != 1 || e.Confirmed(a.UID) {
		t.Errorf("%d partitions are in use before the shards have confirmed it", a.Partitions)
	}
	e.commit(topics.NewConfirm(topics.Confirm{UID: a.UID, Index: e.index}))
	if a := <-offered; a == nil || a.Partitions != 3 {
		t.Errorf("returned %+v", a)
	}
	if len(e.cat.refused) != 0 {
		t.Errorf("%v is still recorded", e.cat.refused)
	}
}

// A node that starts without its peers may have to find the shard of a stream before its catalogue
// has the topic. So Group must work with an empty catalogue.
func TestShardsAreKnownBeforeTheCatalogue(t *testing.T) {
	e := newLonely(t, 1, quiet)
	if a, b := e.Group(topics.Stream{UID: 1}), e.Group(topics.Stream{UID: 1, Partition: 1}); a == b || a > 2 || b > 2 {
		t.Errorf("two partitions are in the groups %d and %d, and there are 2 shards", a, b)
	}
}

// A change wakes only the watchers of that topic. Otherwise each new topic would wake thousands of
// unrelated subscribers.
func TestOnlyWatchesOfAChangedTopicAreCalled(t *testing.T) {
	e := newLonely(t, 1, quiet)
	e.commit(formed())
	calls := map[string]int{}
	for _, name := range []string{"a", "b"} {
		defer e.WatchTopics(func(changed string) bool { return changed == name }, func() { calls[name]++ })()
	}
	e.commit(made("a"), made("c"))
	if calls["a"] != 1 || calls["b"] != 0 {
		t.Errorf("after topics a and c were created, the calls are %v", calls)
	}

	// There is one exception. The list of recent changes has a limited length, and all watchers are
	// woken before changes that they have not read are dropped from it. Otherwise a watcher's next
	// call of TopicChanges would return all topics.
	_, version := e.TopicChanges(0)
	for i := range 2 * maxTopicChanges {
		e.commit(made(fmt.Sprintf("x%d", i)))
		if calls["b"] > 0 {
			calls["b"] = 0
			if _, _, known := e.cat.since(version); !known {
				t.Fatalf("after %d topics, the changes since the previous call are no longer available", i+1)
			}
			_, version = e.TopicChanges(version)
		}
	}
	if _, _, known := e.cat.since(version); !known {
		t.Error("the watch was not called before the changes since its last call were removed")
	}
}
