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
	nodes := Nodes{{"a", 1, "old"}, {"b", raftnode.Replacement(2), "new"}, {"c", 3, "known"}}
	l := New(slices.Clone(nodes), 1)
	catalogue := []topics.Node{
		{Name: "a", RaftID: raftnode.Replacement(1), UID: [16]byte{0xab}},
		{Name: "b", RaftID: 2, UID: [16]byte{1}},
		{Name: "c", RaftID: 3},
	}
	next := l.With(catalogue)
	want := Nodes{{"a", raftnode.Replacement(1), "ab" + strings.Repeat("0", 30)}, nodes[1], nodes[2]}
	if !slices.Equal(next.Nodes(), want) {
		t.Errorf("nodes = %v, want %v", next.Nodes(), want)
	}
	if !slices.Equal(l.Nodes(), nodes) {
		t.Errorf("the previous layout has changed to %v", l.Nodes())
	}
	if next.With(catalogue) != next {
		t.Error("the same catalogue produced another layout")
	}
}
