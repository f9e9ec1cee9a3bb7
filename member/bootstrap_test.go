package member

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics"
)

// folders simulates the bootstrap of several nodes, which start with empty folders and contact each
// other.
type folders struct {
	t     *testing.T
	nodes map[string]*folder
	order []string
	draws int
}

type folder struct {
	id   Identity
	boot *Bootstrap // nil if the node is not running
}

func newFolders(t *testing.T, names ...string) *folders {
	w := &folders{t: t, nodes: map[string]*folder{}, order: names}
	for _, n := range names {
		w.nodes[n] = &folder{id: Identity{Node: n, UID: UID("uid-" + n)}}
	}
	return w
}

func (w *folders) start(name string, forming ...string) {
	f := w.nodes[name]
	f.boot = NewBootstrap(BootstrapConfig{Self: f.id, Cluster: "demo", Shards: 4, Forming: forming, All: w.order,
		NewID: func() string { w.draws++; return fmt.Sprintf("cluster-%d", w.draws) }})
}

// ask runs one round of the bootstrap. Each running node that has not joined yet contacts its peers
// once, and then stores the membership if it has decided on one.
func (w *folders) ask() {
	for _, name := range w.order {
		f := w.nodes[name]
		if f.boot == nil || f.id.Member != nil {
			continue
		}
		for _, peer := range f.boot.Peers() {
			p := w.nodes[peer]
			if p.boot == nil {
				f.boot.Lost(peer, errors.New("connection refused"))
				continue
			}
			a := p.boot.Info()
			a.Member = p.id.Member
			f.boot.Handle(peer, a)
		}
		f.id.Member = f.boot.Decided()
	}
}

func (w *folders) settle() {
	for range 5 {
		w.ask()
	}
}

func TestClusterIsFormedWhenAllNodesAreEmpty(t *testing.T) {
	w := newFolders(t, "n1", "n2", "n3")
	w.start("n1", w.order...)
	w.start("n2", w.order...)
	w.settle()
	if w.draws != 0 {
		t.Fatal("the cluster is formed without n3")
	}
	if got := w.nodes["n1"].boot.Waiting(); got != "waiting for n3 to form or join the cluster" {
		t.Fatal(got)
	}
	w.start("n3", w.order...)
	w.settle()
	for i, name := range w.order {
		m := w.nodes[name].id.Member
		if m == nil || m.ClusterID != "cluster-1" {
			t.Fatalf("%s: membership %+v", name, m)
		}
		if got := w.nodes[name].id.raftID(); got != uint64(i+1) {
			t.Fatalf("%s has raft id %d, want its place in the file", name, got)
		}
	}
	if w.draws != 1 {
		t.Fatalf("%d cluster ids drawn", w.draws)
	}
}

func TestClusterOfOneNodeIsFormedAtOnce(t *testing.T) {
	w := newFolders(t, "n1")
	w.start("n1", "n1")
	if w.nodes["n1"].boot.Decided() == nil {
		t.Fatal("the cluster is not formed")
	}
}

// A node whose folder was erased waits until the cluster knows its new uid, and then joins with a
// new raft id.
func TestD6ErasedFolderJoinsAsANewReplica(t *testing.T) {
	w := newFolders(t, "n1", "n2", "n3")
	for _, n := range w.order {
		w.start(n, w.order...)
	}
	w.settle()
	w.nodes["n1"].id = Identity{Node: "n1", UID: "another"}
	w.start("n1", w.order...)
	w.settle()
	boot := w.nodes["n1"].boot
	if boot.Decided() != nil || boot.Err() != nil || boot.Info().Replaces != "uid-n1" || boot.Info().UID != "another" || boot.Info().Forming != nil {
		t.Fatalf("%+v, decided %+v, err %v", boot.Info(), boot.Decided(), boot.Err())
	}
	if w.draws != 1 {
		t.Fatal("a second cluster was formed")
	}
	member := w.nodes["n2"].id.Member
	member.Nodes[0] = NodeIdentity{Name: "n1", RaftID: 1<<16 + 1, UID: "another"}
	w.settle()
	if got := w.nodes["n1"].id.raftID(); got != 1<<16+1 {
		t.Fatalf("n1 has raft id %d", got)
	}
}

// A node whose data was lost never forms a new cluster. It waits to rejoin the old one, and reports
// what it is waiting for.
func TestRetiredNodeWaitsForAMajority(t *testing.T) {
	all := []string{"n1", "n2", "n3"}
	member := &Membership{Shards: 4, Nodes: []NodeIdentity{{Name: "n1", RaftID: 1, UID: "old"}, {Name: "n2", RaftID: 2, UID: "u2"}, {Name: "n3", RaftID: 3, UID: "u3"}}}
	b := NewBootstrap(BootstrapConfig{Self: Identity{Node: "n1", UID: "old", Member: member, Replacement: &Replacement{UID: "new"}},
		Cluster: "demo", Shards: 4, Forming: all, All: all, NewID: func() string { t.Fatal("a cluster is formed"); return "" }})
	const waiting = "waiting to rejoin: "
	for _, step := range []struct {
		name string
		do   func()
		want string
	}{
		{"no response", func() { b.Lost("n2", errors.New("refused")); b.Lost("n3", errors.New("refused")) }, waiting + "no response from n2, n3"},
		{"an empty peer", func() { b.Handle("n2", PeerInfo{Cluster: "demo", Node: "n2", Forming: all}) }, waiting + "n2 has not joined the cluster, either"},
		{"a refusal", func() {
			b.Handle("n3", PeerInfo{Cluster: "demo", Node: "n3", Member: member, Refused: "a majority must run"})
		},
			waiting + "a majority must run; n2 has not joined the cluster, either"},
		{"consent", func() { b.Handle("n2", PeerInfo{Cluster: "demo", Node: "n2", Member: member}) }, waiting + "the cluster has not accepted it yet"},
	} {
		if step.do(); b.Waiting() != step.want || b.Decided() != nil || b.Err() != nil {
			t.Errorf("%s: %q, decided %+v, err %v", step.name, b.Waiting(), b.Decided(), b.Err())
		}
	}
	if q := b.Info(); q.UID != "new" || q.Replaces != "old" {
		t.Errorf("%+v", q)
	}
}

// A node can be replaced only if the other nodes are a majority of the cluster. In a cluster of two
// they are not, so a node whose folder was erased refuses to run.
func TestErasedNodeOfASmallClusterIsRefused(t *testing.T) {
	w := newFolders(t, "n1", "n2")
	w.start("n1", w.order...)
	w.start("n2", w.order...)
	w.settle()
	w.nodes["n2"].id = Identity{Node: "n2", UID: "another"}
	w.start("n2", w.order...)
	w.settle()
	if err := w.nodes["n2"].boot.Err(); !errors.Is(err, ErrNotRestartable) || !strings.Contains(err.Error(), "no majority") {
		t.Fatalf("err = %v", err)
	}
}

// The first node loses its folder after it has formed the cluster. No other node has joined that
// cluster yet, so all three nodes can form a new cluster.
func TestClusterIsFormedAgainIfTheFirstNodeWasErased(t *testing.T) {
	w := newFolders(t, "n1", "n2", "n3")
	for _, n := range w.order {
		w.start(n, w.order...)
	}
	// Only n1 gets the responses. It forms the cluster, and then loses its folder.
	for _, p := range []string{"n2", "n3"} {
		w.nodes["n1"].boot.Handle(p, w.nodes[p].boot.Info())
	}
	if w.nodes["n1"].boot.Decided() == nil {
		t.Fatal("the cluster is not formed")
	}
	w.nodes["n1"].id = Identity{Node: "n1", UID: "another"}
	w.start("n1", w.order...)
	w.settle()
	if m := w.nodes["n3"].id.Member; m == nil || m.ClusterID != "cluster-2" {
		t.Fatalf("n3: %+v", m)
	}
}

func TestCrashBeforeTheMembershipIsSynced(t *testing.T) {
	w := newFolders(t, "n1", "n2", "n3")
	for _, n := range w.order {
		w.start(n, w.order...)
	}
	w.settle()
	w.nodes["n2"].id.Member = nil // n2 decided to join, but only its uid reached the disk
	w.start("n2", w.order...)
	w.settle()
	if w.nodes["n2"].id.raftID() != 2 {
		t.Fatalf("n2: %+v, err %v", w.nodes["n2"].id, w.nodes["n2"].boot.Err())
	}
}

func TestStoppedNodeJoinsWhenItsUIDIsEntered(t *testing.T) {
	w := newFolders(t, "n1", "n2", "n3")
	w.start("n1", "n1", "n2")
	w.start("n2", "n1", "n2")
	w.settle()
	w.start("n3", "n1", "n2", "n3")
	w.settle()
	if w.nodes["n3"].id.Member != nil || w.nodes["n3"].boot.Err() != nil {
		t.Fatalf("n3 must wait until its uid is entered: %+v, err %v", w.nodes["n3"].id, w.nodes["n3"].boot.Err())
	}
	w.nodes["n1"].id.Member.Nodes[2].UID = "uid-n3"
	w.settle()
	if w.nodes["n3"].id.raftID() != 3 {
		t.Fatalf("n3: %+v", w.nodes["n3"].id)
	}
}

func TestContradictorySettingsAreRefused(t *testing.T) {
	w := newFolders(t, "n1", "n2", "n3")
	w.start("n1", w.order...)
	w.start("n2", "n2", "n1", "n3")
	w.start("n3", w.order...)
	w.settle()
	if err := w.nodes["n1"].boot.Err(); err == nil || !strings.Contains(err.Error(), "same file") {
		t.Fatalf("err = %v", err)
	}
	for _, c := range []struct {
		name   string
		answer PeerInfo
		want   string
	}{
		{"another cluster answers", PeerInfo{Cluster: "prod", Node: "n2"}, `"prod"`},
		{"another node answers", PeerInfo{Cluster: "demo", Node: "n3"}, "n3 responded"},
		{"another number of shards", PeerInfo{Cluster: "demo", Node: "n2", Member: &Membership{Shards: 8, Nodes: []NodeIdentity{{Name: "n1"}}}}, "shards: 8"},
	} {
		b := NewBootstrap(BootstrapConfig{Self: Identity{Node: "n1", UID: "u"}, Cluster: "demo", Shards: 4, Forming: w.order, All: w.order})
		b.Handle("n2", c.answer)
		if b.Err() == nil || !strings.Contains(b.Err().Error(), c.want) {
			t.Errorf("%s: %v", c.name, b.Err())
		}
	}
}

func TestAddedNodeWaitsForTheLayoutAndFormsNoCluster(t *testing.T) {
	all := []string{"n4", "n1"}
	b := NewBootstrap(BootstrapConfig{Self: Identity{Node: "n4", UID: "u"}, Cluster: "demo", Shards: 4, Forming: all, All: all})
	answer := func(index uint64, n4 ...NodeIdentity) string {
		b.Handle("n1", PeerInfo{Cluster: "demo", Node: "n1", Member: &Membership{Shards: 4, Index: index, Nodes: append([]NodeIdentity{{Name: "n1", RaftID: 1}}, n4...)}})
		if b.Err() != nil {
			t.Fatal(b.Err())
		}
		if b.Decided() != nil {
			return "joined"
		}
		return b.Waiting()
	}
	const unwanted = `waiting to be added: cluster "demo" has n1, but not n4`
	for i, step := range []struct{ got, want string }{
		{answer(0), unwanted},
		{answer(5, NodeIdentity{Name: "n4", State: topics.NodeRemoved}), unwanted},
		{answer(7, NodeIdentity{Name: "n4", State: topics.NodeJoining}), "waiting to join"},
		{answer(3, NodeIdentity{Name: "n4", UID: "u"}), "waiting to join"}, // an outdated peer
	} {
		if !strings.HasPrefix(step.got, step.want) {
			t.Errorf("step %d: %q, want %q", i, step.got, step.want)
		}
	}
	if b.Handle("n1", PeerInfo{Cluster: "demo", Node: "n1", UID: "erased", Forming: all}); b.Decided() != nil {
		t.Fatalf("the node has formed a second cluster: %+v", b.Decided())
	}
	if got := answer(8, NodeIdentity{Name: "n4", UID: "u", State: topics.NodeJoining}); got != "joined" {
		t.Errorf("with its uid in the catalogue, the node is %s", got)
	}
}

// A leaving node that is wanted again is joining, although it may never have stopped voting.
func TestErasedNodeWaitsWhileAJoiningNodeMayBeAVoter(t *testing.T) {
	for uid, waits := range map[UID]bool{"u3": true, "": false} {
		b := NewBootstrap(BootstrapConfig{Self: Identity{Node: "n2", UID: "new"}, Cluster: "demo", All: []string{"n1", "n2", "n3"}})
		b.Handle("n1", PeerInfo{Cluster: "demo", Node: "n1", Member: &Membership{Nodes: []NodeIdentity{
			{Name: "n1", RaftID: 1, UID: "u1"}, {Name: "n2", RaftID: 2, UID: "old"}, {Name: "n3", RaftID: 3, UID: uid, State: topics.NodeJoining}}}})
		if (b.Err() == nil) != waits || b.Replaced() != waits {
			t.Errorf("n3 has the uid %q: n2 asks to be replaced: %v, error: %v", uid, b.Replaced(), b.Err())
		}
	}
}
