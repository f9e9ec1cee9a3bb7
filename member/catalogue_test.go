package member

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/group"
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
	t        *testing.T
	index    uint64                                // index of the catalogue's last entry
	numbers  uint64                                // sequence number of the last request
	now      time.Duration                         // the value of EngineConfig.Mono
	requests map[raftnode.GroupID][]topics.Request // see forwarded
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
	e := &lonely{t: t, requests: make(map[raftnode.GroupID][]topics.Request)}
	e.Engine, err = NewEngine(EngineConfig{
		Folder: folder, Log: log,
		Transport: outside(func(to uint64, m transport.Message) {
			if id := raftnode.GroupID(m.Group); m.Kind == transport.KindRequests {
				_, requests, err := topics.DecodeRequests(m.Body)
				if err != nil {
					t.Error(err)
				}
				e.requests[id] = append(e.requests[id], requests...)
			}
			send(to, m)
		}),
		Reference: func() (int64, int64) { return 1_000_000, -1 },
		Raw:       standing, Mono: func() time.Duration { return e.now },
		Wake: func() {}, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// forwarded sends the queued requests, and returns those that went to a group since the last call.
func (e *lonely) forwarded(g *group.Replica) []topics.Request {
	e.groups.Flush(e.host)
	defer delete(e.requests, g.ID())
	return e.requests[g.ID()]
}

// unanswered returns the number of this node's requests to the catalogue.
func (e *lonely) unanswered() int {
	_, sent, waiting := e.groups.Catalogue().Counters()
	return sent + waiting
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
	g := e.groups.Of(topics.Stream{UID: a.UID})
	e.onState(raftnode.State{Group: g.ID(), Term: 1, Leader: 2})
	sent := e.forwarded(g)
	e.Receive(2, transport.Message{Kind: transport.KindResults, Group: uint64(g.ID()), Body: topics.EncodeResults(nil, e.session,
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
				if g := nodes[i].groups.Get(raftnode.GroupID(m.Group)); g.State().Role != raftnode.Leader {
					t.Errorf("node %d sends node %d a message as leader of group %s, but is still a %s", i+1, to, g.ID(), g.State().Role)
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
	again := []topics.Result{{UID: 9, NoOffset: true, Ack: wire.Ack{Offset: 4, Stamp: topics.Stamp{TS: 77}, Index: 12, Duplicate: true}}}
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
	g := e.groups.Of(topics.Stream{UID: a.UID})
	e.onState(raftnode.State{Group: g.ID(), Term: 1, Leader: 2})
	sent := e.forwarded(g)
	e.Receive(2, transport.Message{Kind: transport.KindResults, Group: uint64(g.ID()), Body: topics.EncodeResults(nil, e.session,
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
}

// A node that starts without its peers may have to find the shard of a stream before its catalogue
// has the topic. So Group must work with an empty catalogue.
func TestShardsAreKnownBeforeTheCatalogue(t *testing.T) {
	e := newLonely(t, 1, quiet)
	if a, b := e.Group(topics.Stream{UID: 1}), e.Group(topics.Stream{UID: 1, Partition: 1}); a == b || a > 2 || b > 2 {
		t.Errorf("two partitions are in the groups %d and %d, and there are 2 shards", a, b)
	}
}
