package supervise_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// moveTakes is how long the nodes need for a step of a change.
const moveTakes = 40 * time.Millisecond

// allIDs are the founding nodes, and one that may be added.
var allIDs = []string{"n1", "n2", "n3", "n4"}

// catalogue is the layout that the nodes agree on. Layout is replaced, never changed.
type catalogue struct {
	*nodestatus.Layout
	// asked is the last list of nodes that a user has asked for, and accepted is set once the layout has it.
	asked    []string
	accepted bool
}

func (w *world) spec(id string) v1alpha1.NodeSpec {
	return v1alpha1.NodeSpec{ID: id, Host: w.machineOf(id).host}.WithPorts(v1alpha1.DefaultPorts(9101 + slices.Index(allIDs, id)))
}

func (w *world) change(revision uint64, ids ...string) nodestatus.LayoutChange {
	var spec v1alpha1.ClusterSpec
	for _, id := range ids {
		spec.Nodes = append(spec.Nodes, w.spec(id))
	}
	return roster.Change(&spec, revision)
}

func (w *world) found() {
	w.catalogue = catalogue{Layout: new(nodestatus.Layout)}
	for _, n := range w.change(0, nodeIDs...).Nodes {
		w.catalogue.Nodes = append(w.catalogue.Nodes, nodestatus.LayoutNode{NodeAddress: n, State: nodestatus.Member})
	}
}

func (c catalogue) state(id string) string {
	n, _ := c.Node(id)
	return n.State
}

func (c catalogue) isVoter(id string) bool {
	return c.state(id) == nodestatus.Member || c.state(id) == nodestatus.Leaving
}

func (c catalogue) quorum() int {
	return len(slices.DeleteFunc(slices.Clone(allIDs), func(id string) bool { return !c.isVoter(id) }))/2 + 1
}

// commit replaces the layout with a changed copy.
func (w *world) commit(change func(*nodestatus.Layout)) {
	next := *w.catalogue.Layout
	next.Nodes = slices.Clone(next.Nodes)
	next.Index++
	change(&next)
	w.catalogue.Layout = &next
	w.note("layout", fmt.Sprint(next.Revision, w.members()))
}

func (w *world) members() (states []string) {
	for _, n := range w.catalogue.Nodes {
		states = append(states, n.ID+" "+n.State)
	}
	return states
}

// putLayout is PUT /v1/layout.
func (w *world) putLayout(change nodestatus.LayoutChange) (refusal string) {
	var ids []string
	for _, n := range change.Nodes {
		ids = append(ids, n.ID)
	}
	c := &w.catalogue
	if change.Revision <= c.Revision {
		if slices.EqualFunc(c.Wanted(), ids, func(n nodestatus.NodeAddress, id string) bool { return n.ID == id }) {
			return ""
		}
		return "the revision is not higher"
	}
	if !slices.Equal(ids, c.asked) && c.accepted {
		w.violate(newestLayout, "the nodes %v have replaced %v", ids, c.asked)
	}
	c.accepted = slices.Equal(ids, c.asked)
	w.commit(func(l *nodestatus.Layout) {
		l.Revision = change.Revision
		for _, n := range change.Nodes {
			if _, ok := l.Node(n.ID); !ok {
				l.Nodes = append(l.Nodes, nodestatus.LayoutNode{NodeAddress: n, State: nodestatus.Removed})
			}
		}
		for i, n := range l.Nodes {
			switch wanted := slices.Contains(ids, n.ID); {
			case wanted && n.State == nodestatus.Removed:
				l.Nodes[i].State = nodestatus.Joining
			case wanted && n.State == nodestatus.Leaving:
				l.Nodes[i].State = nodestatus.Member
			case !wanted && n.State == nodestatus.Joining:
				l.Nodes[i].State = nodestatus.Removed
			case !wanted && n.State == nodestatus.Member:
				l.Nodes[i].State = nodestatus.Leaving
			}
		}
	})
	w.after(moveTakes, w.move)
	return ""
}

// move makes a joining node a member or, if there is none, removes a leaving one.
func (w *world) move() {
	c := w.catalogue
	if c.Settled() {
		return
	}
	defer w.after(moveTakes, w.move)
	at := func(state string) int {
		return slices.IndexFunc(c.Nodes, func(n nodestatus.LayoutNode) bool { return n.State == state })
	}
	switch joining, leaving := at(nodestatus.Joining), at(nodestatus.Leaving); {
	case w.voters() < c.quorum():
	case joining >= 0:
		if p := w.processOf(c.Nodes[joining].ID); p != nil && w.works(p) {
			w.commit(func(l *nodestatus.Layout) { l.Nodes[joining].State = nodestatus.Member })
		}
	default:
		w.commit(func(l *nodestatus.Layout) { l.Nodes[leaving].State = nodestatus.Removed })
		if p := w.processOf(c.Nodes[leaving].ID); p != nil && w.works(p) {
			w.after(w.moment(2*moveTakes), func() { w.exit(p, proc.Exit{Known: true}) })
		}
	}
}

func (m *machine) putLayout(e supervise.PutLayout, fails bool) supervise.LayoutPut {
	w, in := m.w, supervise.LayoutPut{Revision: e.Change.Revision}
	if fails || w.ask(e.Spec.ID).NotReady != "" || !w.responds(w.processOf(e.Spec.ID)) {
		return in
	}
	if in.Refusal = w.putLayout(e.Change); in.Refusal == "" {
		in.Layout = w.catalogue.Layout
	}
	return in
}

// checkLeaves is called when a process is asked to exit.
func (w *world) checkLeaves(p *process) {
	cl := w.machineOf(p.node).disk.cluster
	if _, listed := cl.Spec.Node(p.node); !listed && !w.forced && w.catalogue.isVoter(p.node) {
		w.violate(keepsVoters, "%s is stopped, and the layout is %v", p, w.members())
	}
}

// scale applies a manifest with these nodes.
func (u user) scale(ids ...string) {
	if u.connect(); u.broken != nil {
		return
	}
	r, facts := u.at.cluster.Facts(false)
	u.catalogue.asked, u.catalogue.accepted = ids, false
	u.edit(func(cl *v1alpha1.Cluster) {
		cl.Spec.Nodes = nil
		for _, id := range ids {
			cl.Spec.Nodes = append(cl.Spec.Nodes, u.spec(id))
		}
		request, err := r.Request(&cl.Spec, facts)
		if err != nil {
			u.violate(sameEnd, "the apply is refused: %v", err)
		}
		cl.SetLayoutRequest(request)
	})
}

// scaleByHand is "apply --nodes".
func (u user) scaleByHand(ids ...string) {
	u.catalogue.asked, u.catalogue.accepted = ids, false
	u.putLayout(u.change(u.catalogue.Revision+1, ids...))
}
