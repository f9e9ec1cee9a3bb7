package move

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// cluster parses nodes such as "member+voter+down". Node number i is named n<i>.
func cluster(nodes ...string) (*topics.Layout, func(topics.Node) health) {
	l := &topics.Layout{Revision: 1, Founders: 1, Target: topics.Target{Version: 1}}
	states := map[string]topics.NodeState{"joining": topics.NodeJoining, "leaving": topics.NodeLeaving, "removed": topics.NodeRemoved}
	healths := map[string]health{}
	for i, text := range nodes {
		words := strings.Split(text, "+")
		has := func(word string) bool { return slices.Contains(words, word) }
		n := topics.Node{Name: fmt.Sprint("n", i+1), RaftID: uint64(i + 1), State: states[words[0]]}
		if has("voter") {
			l.Target.Voters = append(l.Target.Voters, n.RaftID)
		}
		if has("replaced") {
			n.RaftID = raftnode.Replacement(n.RaftID)
		}
		if !has("unstarted") && !has("removed") {
			n.UID[0] = 1
		}
		h := health{connected: !has("down") && !has("gone") && !has("unstarted"), gone: has("gone")}
		if has("skewed") {
			h.unfit = "its clock is off"
		}
		l.Nodes, healths[n.Name] = append(l.Nodes, n), h
	}
	return l, func(n topics.Node) health { return healths[n.Name] }
}

func TestChoose(t *testing.T) {
	t.Parallel()
	const m, l = "member+voter", "leaving+voter"
	for name, c := range map[string]struct {
		nodes   []string
		voters  string
		waiting string
	}{
		"one grows to three":           {[]string{m, "joining", "joining"}, "[1 2 3]", ""},
		"one grows to two":             {[]string{m, "joining"}, "[1 2]", ""},
		"never two on the way":         {[]string{m, "joining", "joining+unstarted"}, "[1]", "n2:it needs n3 too"},
		"four on the way":              {[]string{m, m, m, "joining", "joining+down"}, "[1 2 3 4]", "n5:it is not connected"},
		"a wrong clock":                {[]string{m, m, m, "joining+skewed"}, "[1 2 3]", "n4:its clock is off"},
		"a dead member stays":          {[]string{m, m, m + "+gone", "removed"}, "[1 2 3]", ""},
		"three shrink to one":          {[]string{l, m, l}, "[2]", ""},
		"a dead node is replaced":      {[]string{m, m, l + "+gone", "joining"}, "[1 2 4]", ""},
		"a leaving node stands in":     {[]string{m, m, l, "joining+unstarted"}, "[1 2 3]", "n3:it stays until n4 has joined"},
		"a living one is preferred":    {[]string{m, m, l + "+gone", l, "joining+down"}, "[1 2 4]", "n4:it stays until n5"},
		"the only node is replaced":    {[]string{l, "joining"}, "[2]", ""},
		"a short absence is tolerated": {[]string{m, m, "leaving", "joining+voter+down"}, "[1 2 4]", "n4:it is not connected"},
		"a long one is not":            {[]string{m, m, "leaving", "joining+voter+gone"}, "[1 2 3]", "n3:it stays until n4"},
		"a new folder":                 {[]string{m + "+replaced", m, m}, "[2 3 65537]", ""},
		"a new folder that is down":    {[]string{m + "+replaced+down", m, m}, "[1 2 3]", ""},
		"no majority remains":          {[]string{m + "+down", l, l}, "[1]", "n2:n1 is not connected, so the remaining nodes are no majority"},
	} {
		voters, waiting := choose(cluster(c.nodes...))
		if fmt.Sprint(voters) != c.voters || !strings.Contains(fmt.Sprint(waiting), c.waiting) || c.waiting == "" && len(waiting) > 0 {
			t.Errorf("%s: got %v and %v, want %s and %q", name, voters, waiting, c.voters, c.waiting)
		}
	}
}

func TestCheckRefusesAChangeThatLosesTheMajority(t *testing.T) {
	t.Parallel()
	l, of := cluster("member+voter", "member+voter", "member+voter+down")
	connected := func(id uint64) bool { return of(l.Nodes[id-1]).connected }
	for names, refused := range map[string]bool{"n1 n2 n4": false, "n1": false, "n1 n2 n3": false, "n1 n3 n4": false, "n3": true, "n1 n3": true, "n3 n4": true} {
		var change topics.LayoutChange
		for name := range strings.FieldsSeq(names) {
			change.Nodes = append(change.Nodes, topics.WantedNode{Name: name})
		}
		if reason := Check(l, change, connected); strings.Contains(reason, "n3 is not connected") != refused || !refused && reason != "" {
			t.Errorf("the change to %s has the refusal %q", names, reason)
		}
	}
}

// leader is a node that leads the catalogue and one shard. It records what its Mover does.
type leader struct {
	layout   topics.Layout
	assigned [2]topics.Assignment
	reached  bool
	targets  [2]raftnode.Target
	sent     []string
	answers  []func()
}

func shrinking() *leader {
	l, _ := cluster("member+voter", "leaving", "leaving")
	l.Moving = []uint32{0, 1}
	return &leader{layout: *l}
}

func (n *leader) Layout() topics.Layout           { return n.layout }
func (n *leader) Held() []raftnode.GroupID        { return []raftnode.GroupID{0, 1} }
func (n *leader) Connected(uint64) bool           { return true }
func (n *leader) Unfit(topics.Node) string        { return "" }
func (n *leader) Want(raftnode.GroupID, []uint64) { panic("Want after a layout") }

func (n *leader) Assignment(g raftnode.GroupID) (topics.Assignment, bool) { return n.assigned[g], true }

func (n *leader) Move(g raftnode.GroupID, t raftnode.Target) bool {
	n.targets[g] = t
	return n.reached
}

func (n *leader) Submit(g raftnode.GroupID, r topics.Request, done func()) {
	kind := map[topics.Kind]string{topics.KindPlace: "place", topics.KindAssign: "assign", topics.KindSettled: "settled", topics.KindMoved: "moved"}
	n.sent, n.answers = append(n.sent, fmt.Sprint(kind[r.Kind], uint64(g))), append(n.answers, done)
}

// tick lets the Mover run twice, and returns its requests, which it then answers.
func (n *leader) tick(m *Mover) string {
	n.sent, n.answers = nil, nil
	m.Tick()
	m.Tick()
	for _, done := range n.answers {
		done()
	}
	return strings.Join(n.sent, " ")
}

func TestMovedFollowsSettled(t *testing.T) {
	t.Parallel()
	n := shrinking()
	m := New(n, n)
	for i, step := range []struct {
		change func()
		want   string
	}{
		{func() {}, "assign0 assign1"},
		{func() { n.assigned[0].Target, n.assigned[1].Target = n.layout.Target, n.layout.Target }, ""},
		{func() { n.reached = true }, "settled1"},
		{func() {}, "settled1"}, // the request has failed
		{func() { n.assigned[1].Settled = true }, "moved0"},
		{func() { n.layout.Moving = []uint32{0} }, "settled0"},
		{func() { n.assigned[0].Settled = true }, "moved0"},
		{func() { n.layout.Moving = nil }, ""},
	} {
		if step.change(); n.tick(m) != step.want {
			t.Fatalf("step %d submits %q, want %q", i, n.sent, step.want)
		}
	}
}

func TestCatalogueMovesLast(t *testing.T) {
	t.Parallel()
	n := shrinking()
	n.assigned[0].Target = n.layout.Target
	m := New(n, n)
	if n.tick(m); fmt.Sprint(n.targets[0]) != "{[1 2 3] true}" {
		t.Errorf("while a shard moves, the catalogue has the target %v", n.targets[0])
	}
	n.layout.Moving = []uint32{0}
	if n.tick(m); fmt.Sprint(n.targets[0]) != "{[1] false}" {
		t.Errorf("after the shard has moved, the catalogue has the target %v", n.targets[0])
	}
}
