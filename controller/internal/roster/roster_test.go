package roster

import (
	"fmt"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func node(id string) v1alpha1.NodeSpec {
	id, stopped := strings.CutSuffix(id, "!")
	return v1alpha1.NodeSpec{ID: id, Host: id, Stopped: stopped}.WithPorts(v1alpha1.DefaultPorts(9101))
}

// cluster returns a cluster with nodes such as "a b!", of which b is stopped.
func cluster(nodes string, request v1alpha1.LayoutRequest) *v1alpha1.Cluster {
	cl := new(v1alpha1.Cluster)
	for id := range strings.FieldsSeq(nodes) {
		cl.Spec.Nodes = append(cl.Spec.Nodes, node(id))
	}
	cl.SetLayoutRequest(request)
	return cl
}

// layout returns a layout with nodes such as "a b:leaving".
func layout(revision uint64, nodes string) *nodestatus.Layout {
	l := &nodestatus.Layout{Revision: revision}
	for text := range strings.FieldsSeq(nodes) {
		id, state, ok := strings.Cut(text, ":")
		if !ok {
			state = nodestatus.Member
		}
		l.Nodes = append(l.Nodes, nodestatus.LayoutNode{NodeAddress: address(node(id)), State: state})
	}
	return l
}

func TestVoterIsKept(t *testing.T) {
	t.Parallel()
	cl := cluster("a", v1alpha1.LayoutRequest{Revision: 3, Leaving: []v1alpha1.NodeSpec{node("b")}})
	for _, c := range []struct {
		name   string
		layout *nodestatus.Layout
		kept   bool
	}{
		{"no report", nil, true},
		{"not accepted", layout(2, "a b"), true},
		{"leaving", layout(3, "a b:leaving"), true},
		{"removed by an earlier revision", layout(1, "a b:removed"), true},
		{"added again by hand", layout(4, "a b:joining"), true},
		{"removed", layout(3, "a b:removed"), false},
	} {
		if e, kept := New(cl, c.layout, []Known{{node("b"), true}}).Entry("b"); kept != c.kept || e.Stopped {
			t.Errorf("%s: kept %v, stopped %v", c.name, kept, e.Stopped)
		}
	}
}

func TestStoppedNodeLeavesWithoutAStartUnlessItIsNeeded(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ spec, leaving, want string }{
		{"a b", "c!", "[c]"},
		{"a", "b! c!", "[]"},
		{"a!", "b c", "[a b c]"},
	} {
		r := New(cluster(c.spec, v1alpha1.LayoutRequest{Revision: 1, Leaving: cluster(c.leaving, v1alpha1.LayoutRequest{}).Spec.Nodes}), nil, nil)
		if got := fmt.Sprint(r.names(func(e Entry) bool { return e.Stopped })); got != c.want {
			t.Errorf("%s without %s: %s are stopped, want %s", c.spec, c.leaving, got, c.want)
		}
	}
}

func TestOnlyAnApplyChanges(t *testing.T) {
	t.Parallel()
	cl := cluster("a b", v1alpha1.LayoutRequest{Revision: 2})
	r := New(cl, layout(5, "a b c"), nil)
	moved := cl.Clone().Spec
	moved.Nodes[0].Port++
	if r.Phase != Differs || r.Readdress(&moved).Revision != 2 {
		t.Errorf("phase %d, an undo requests %v", r.Phase, r.Readdress(&moved))
	}
	if got, err := r.Request(&cl.Spec, Facts{}); err != nil || got.Revision != 6 || len(got.Leaving) != 1 {
		t.Errorf("an apply requests %v, %v", got, err)
	}
}

func TestRequest(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, old, next string
		requested       uint64
		layout          *nodestatus.Layout
		facts           Facts
		want            string
	}{
		{name: "unchanged while pending", old: "a b", next: "a b", requested: 2, layout: layout(1, "a"), want: "2 [] 0"},
		{name: "a second change while pending", old: "a b", next: "b c", requested: 2, layout: layout(1, "a"), want: "3 [b c] 1"},
		{name: "a leaving node returns", old: "a", next: "a b", requested: 1, layout: layout(1, "a b:leaving"), want: "2 [] 0"},
		{name: "back at a low level", old: "a b", next: "a", requested: 1, layout: layout(0, "a"), facts: Facts{Level: 1}, want: "0 [] 0"},
		{name: "a dead node is replaced", old: "a b c", next: "a b d", facts: Facts{Down: []string{"c"}}, want: "1 [d] 1"},
		{name: "the wrong node is removed", old: "a b c", next: "a c", facts: Facts{Down: []string{"c"}}, want: "would lose the majority: c is down"},
		{name: "unformed", old: "a b", next: "a c", facts: Facts{Unformed: true}, want: "1 [] 0"},
		{name: "from loopback", old: "localhost", next: "a", want: "change the hosts first"},
	} {
		r := New(cluster(c.old, v1alpha1.LayoutRequest{Revision: c.requested}), c.layout, nil)
		request, err := r.Request(&cluster(c.next, v1alpha1.LayoutRequest{}).Spec, c.facts)
		got := fmt.Sprint(request.Revision, request.Joining, len(request.Leaving))
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
