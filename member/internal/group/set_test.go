package group

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// node is a Set without an engine: node 1 of three, which holds groups 0 and 2 of four.
type node struct {
	*Set
	sent    []transport.Message
	woken   []raftnode.GroupID
	applied int // calls of Options.CatalogueApplied
	now     time.Duration
	said    bytes.Buffer // the log
}

func newNode(t *testing.T) *node {
	t.Helper()
	log, err := wal.Open(wal.Options{FS: vfstest.NewMem(rand.New(rand.NewPCG(1, 1))), Dir: "log", SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	l := layout.New([]layout.Node{{Name: "n1", RaftID: 1}, {Name: "n2", RaftID: 2}, {Name: "n3", RaftID: 3}}, 3).Holding(0, 2)
	n := new(node)
	logger := slog.New(slog.NewTextHandler(&n.said, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
	n.Set, err = NewSet(Options{
		ID: 1, Session: topics.ForwardingSession{RaftID: 1, Start: 7}, Layout: func() *layout.Layout { return l },
		Log: log, Transport: n, Logger: logger, Limited: logger, Wake: func() {}, WakeSettle: func() {},
		Reference:   func() (int64, int64) { return 1_000_000, -1 },
		Raw:         func() (time.Duration, uint32) { return 0, 0 },
		Mono:        func() time.Duration { return n.now },
		WindowBytes: 1 << 20, RequestBytes: 1 << 20, QueueBytes: 1 << 20,
		Met:                    func(uint64) uint64 { return 0 },
		CheckSession:           func(uint64, topics.ForwardingSession) error { return nil },
		CheckRead:              func(raftnode.GroupID, wire.Consistency, uint64) error { return nil },
		ReadFailed:             func(_ raftnode.GroupID, err error) error { return err },
		CatalogueChangedLocked: func(*topics.Catalogue) {},
		CatalogueApplied:       func([]topics.Outcome) { n.applied++ },
	})
	if err == nil {
		err = n.Start(func(topics.ForwardingSession) {})
	}
	if err != nil {
		t.Fatal(err)
	}
	n.SetStatus([]raftnode.GroupStatus{{Group: 0, Voters: []uint64{1, 2, 3}}, {Group: 2, Voters: []uint64{1, 2, 3}}})
	return n
}

// These methods implement transport.Transport and Host.
func (n *node) Send(_ uint64, m transport.Message)       { n.sent = append(n.sent, m) }
func (n *node) Close()                                   {}
func (n *node) Wake(id raftnode.GroupID)                 { n.woken = append(n.woken, id) }
func (n *node) ReadIndex(raftnode.GroupID, uint64)       {}
func (n *node) Stop(raftnode.GroupID)                    {}
func (n *node) Rewrite(raftnode.GroupID, uint64, uint64) {}
func (n *node) Restart(raftnode.GroupID) error           { return nil }

func form() topics.Request {
	return topics.NewForm(topics.Form{ClusterInfo: topics.ClusterInfo{Shards: 3}})
}

func TestSetHasReplicasOnlyOfHeldGroups(t *testing.T) {
	n := newNode(t)
	for id := range raftnode.GroupID(5) {
		g, sender := n.Get(id), n.Sender(id)
		if (g != nil) != (id == 0 || id == 2) || (sender != nil) != (id < 4) {
			t.Errorf("group %d: has a replica: %v, has a sender: %v", id, g != nil, sender != nil)
		}
		if g != nil && (g.ID() != id || g.Status().Group != id) {
			t.Errorf("group %d has id %d and the status of %d", id, g.ID(), g.Status().Group)
		}
	}
	if !slices.Equal(n.All(), []*Replica{n.Get(0), n.Get(2)}) || !slices.Equal(n.Shards(), []*Replica{n.Get(2)}) {
		t.Errorf("%d replicas, of which %d are shards", len(n.All()), len(n.Shards()))
	}
}

// A request to a group that this node leads is proposed, applied and answered locally. Only the
// catalogue's entries call the hook.
func TestHeldGroupsAnswerRequests(t *testing.T) {
	n := newNode(t)
	for id, request := range map[raftnode.GroupID]topics.Request{0: form(), 2: topics.NewTrim(topics.Cut{})} {
		g := n.Get(id)
		apply := func(index uint64, data []byte) {
			if err := g.Apply(raftnode.Apply{Group: id, Entries: []raftnode.Entry{{Index: index, Term: 1, Data: data}}, Synced: 3, Replicas: 3}); err != nil {
				t.Fatal(err)
			}
		}
		apply(1, nil) // the first entry of the term
		g.OnState(raftnode.State{Group: id, Role: raftnode.Leader, Leader: 1, Term: 1, Proposing: true})
		var got topics.Result
		g.Submit(request, 0, func(r topics.Result, err error) {
			if got = r; err != nil {
				t.Error(err)
			}
		})
		n.woken = nil
		if n.Flush(n); !slices.Equal(n.woken, []raftnode.GroupID{id}) {
			t.Fatalf("group %d: the host was woken for %v", id, n.woken)
		}
		apply(2, g.NextEntry(1))
		if n.Flush(n); got.Index != 2 || got.Synced != 3 || g.AppliedIndex() != 2 {
			t.Errorf("group %d: result %+v, applied %d", id, got, g.AppliedIndex())
		}
	}
	n.sent = slices.DeleteFunc(n.sent, func(m transport.Message) bool { return m.Kind == transport.KindChain })
	if n.applied != 2 || len(n.sent) != 0 {
		t.Errorf("%d calls of the catalogue's hook, %d messages", n.applied, len(n.sent))
	}
}

func TestGroupWithoutAReplicaForwardsRequests(t *testing.T) {
	n := newNode(t)
	g := n.Sender(3)
	var results []topics.Result
	var errs []error
	submit := func() {
		g.Submit(topics.NewTrim(topics.Cut{}), time.Second, func(r topics.Result, err error) { results, errs = append(results, r), append(errs, err) })
		n.Flush(n)
	}
	g.OnState(raftnode.State{Group: 3, Leader: 2, Term: 1})
	if submit(); len(n.sent) != 1 || n.sent[0].Group != 3 {
		t.Fatalf("sent %+v", n.sent)
	}
	session, requests, err := topics.DecodeRequests(n.sent[0].Body)
	if err != nil {
		t.Fatal(err)
	}
	answer := topics.EncodeResults(nil, session, []topics.Result{{Sequence: requests[0].Sequence, Ack: wire.Ack{Index: 9}}})
	// The first message is for a replica, so it is ignored.
	for _, m := range []transport.Message{n.sent[0], {Kind: transport.KindResults, Body: answer}} {
		if err := g.Receive(2, m); err != nil {
			t.Fatal(err)
		}
	}
	if len(results) != 1 || results[0].Index != 9 || errs[0] != nil || len(n.sent) != 1 {
		t.Fatalf("results %+v, errors %v, %d messages", results, errs, len(n.sent))
	}

	submit()
	n.now = time.Second
	n.Tick(n.now, false)
	if failed, ok := errors.AsType[*wire.Error](errs[len(errs)-1]); !ok || failed.Code != wire.Timeout {
		t.Errorf("errors %v, want a timeout", errs)
	}
}
