package layout

import (
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

func TestNodesAreFoundDespiteGapsInNumbers(t *testing.T) {
	t.Parallel()
	l := New(Nodes{{Name: "a", RaftID: 1}, {Name: "d", RaftID: raftnode.Replacement(4)}}, 2)
	for id, want := range map[uint64]string{0: "", 1: "a", 2: "", 4: "d", raftnode.Replacement(1): "a"} {
		if got := l.Name(id); got != want {
			t.Errorf("Name(%d) = %q, want %q", id, got, want)
		}
	}
	if got := l.Founders(raftnode.Catalogue); !slices.Equal(got, []uint64{1, 4}) {
		t.Errorf("founders = %v, want the numbers 1 and 4", got)
	}
	if got := l.Held(); !slices.Equal(got, []raftnode.GroupID{0, 1, 2}) {
		t.Errorf("held groups = %v, want the catalogue and two shards", got)
	}
}

func TestWithTakesOnlyNewerFolders(t *testing.T) {
	t.Parallel()
	nodes := Nodes{{Name: "a", RaftID: 1, UID: "old"}, {Name: "b", RaftID: raftnode.Replacement(2), UID: "new"}, {Name: "c", RaftID: 3, UID: "known"}}
	l := New(slices.Clone(nodes), 1)
	catalogue := []topics.Node{
		{Name: "a", RaftID: raftnode.Replacement(1), UID: [16]byte{0xab}},
		{Name: "b", RaftID: 2, UID: [16]byte{1}},
		{Name: "c", RaftID: 3},
	}
	next := l.With(topics.Layout{Nodes: catalogue})
	want := Nodes{{Name: "a", RaftID: raftnode.Replacement(1), UID: "ab" + strings.Repeat("0", 30)}, nodes[1], nodes[2]}
	if !slices.Equal(next.Nodes(), want) {
		t.Errorf("nodes = %v, want %v", next.Nodes(), want)
	}
	if !slices.Equal(l.Nodes(), nodes) {
		t.Errorf("the previous layout has changed to %v", l.Nodes())
	}
	if next.With(topics.Layout{Nodes: catalogue}) != next {
		t.Error("the same catalogue produced another layout")
	}
}

func TestWithFollowsTheCataloguesLayout(t *testing.T) {
	t.Parallel()
	file, applied := topics.Address{Host: "file"}, topics.Address{Host: "applied"}
	l := From(Origin{Founders: 1, Revision: 2, Index: 20}, Nodes{
		{Name: "a", RaftID: 1, UID: "01", Address: file},
		{Name: "b", RaftID: 2, UID: "02", State: topics.NodeJoining, Address: file}}, 1)
	catalogue := topics.Layout{Founders: 1, Revision: 1, Index: 10, Nodes: []topics.Node{{Name: "a", RaftID: 1, State: topics.NodeLeaving}}}
	if l.With(catalogue) != l {
		t.Error("a catalogue that is still replaying has changed the layout")
	}

	catalogue = topics.Layout{Founders: 1, Revision: 2, Index: 21, Nodes: []topics.Node{
		{Name: "a", RaftID: 1, Address: applied}, {Name: "b", RaftID: 2, Address: applied}}}
	l = l.With(catalogue)
	if b, _ := l.ByName("b"); b.State != topics.NodeMember || b.Address != file {
		t.Errorf("in the same revision, b is %+v; want a member with the address of the start", b)
	}

	catalogue.Revision, catalogue.Index = 3, 30
	catalogue.Nodes[0].RaftID, catalogue.Nodes[0].State = raftnode.Replacement(1), topics.NodeRemoved
	catalogue.Nodes = append(catalogue.Nodes, topics.Node{Name: "c", RaftID: 3, State: topics.NodeJoining, Address: applied})
	l = l.With(catalogue)
	if got := l.Nodes(); !slices.Equal(got.Names(), []string{"b", "c"}) || got[0].Address != applied {
		t.Errorf("nodes = %+v, want b and c with the new addresses", got)
	}
	if a, _ := l.Node(1); a.RaftID != raftnode.Replacement(1) || a.UID != "" {
		t.Errorf("the removed node is %+v, want its next raft id and no uid", a)
	}
	if replicas, founders := l.Replicas(0).Names(), l.Founders(0); !slices.Equal(replicas, []string{"b"}) || !slices.Equal(founders, []uint64{1}) {
		t.Errorf("replicas = %v and founders = %v, want b and 1", replicas, founders)
	}
}
