package supervise

import (
	"slices"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// modelLayout is the catalogue of a preview. It accepts every change. A node joins as soon as it runs,
// and leaving nodes are removed when none is joining.
type modelLayout struct{ nodestatus.Layout }

// newModelLayout returns the layout that the nodes would report before the change to cl.
func newModelLayout(m *scaling, cl *v1alpha1.Cluster) *modelLayout {
	if m.layout != nil {
		return &modelLayout{*m.layout}
	}
	before := m.Roster
	if len(before.Entries) == 0 || cl.LayoutRequest().Unformed {
		before = roster.New(&v1alpha1.Cluster{Spec: cl.Spec}, nil, nil)
	}
	l := &modelLayout{nodestatus.Layout{Revision: before.Revision}}
	for _, e := range before.Entries {
		n := nodestatus.LayoutNode{NodeAddress: nodestatus.NodeAddress{ID: e.ID}, State: nodestatus.Member}
		switch {
		case before.Phase == roster.Moving && !e.Voter:
			n.State = nodestatus.Joining
		case before.Phase == roster.Moving && !e.Wanted:
			n.State = nodestatus.Leaving
		case !e.Voter:
			continue
		}
		l.Nodes = append(l.Nodes, n)
	}
	return l
}

func (l *modelLayout) report() *nodestatus.Layout { return new(l.Layout) }

func (l *modelLayout) put(change nodestatus.LayoutChange) {
	l.Revision = change.Revision
	for _, wanted := range change.Nodes {
		switch n, ok := l.Node(wanted.ID); {
		case !ok:
			l.Nodes = append(slices.Clip(l.Nodes), nodestatus.LayoutNode{NodeAddress: wanted, State: nodestatus.Joining})
		case n.State == nodestatus.Removed:
			l.set(n.ID, nodestatus.Joining)
		case n.State == nodestatus.Leaving:
			l.set(n.ID, nodestatus.Member)
		}
	}
	for _, n := range l.Wanted() {
		if !slices.ContainsFunc(change.Nodes, func(wanted nodestatus.NodeAddress) bool { return wanted.ID == n.ID }) {
			l.set(n.ID, nodestatus.Leaving)
		}
	}
	l.Index++
}

func (l *modelLayout) set(id, state string) {
	l.Nodes = slices.Clone(l.Nodes) // reports share the old slice
	n := &l.Nodes[slices.IndexFunc(l.Nodes, func(n nodestatus.LayoutNode) bool { return n.ID == id })]
	n.State, n.Waiting = state, ""
	l.Index++
}

// advance makes the moves that are due when a node is probed, and reports whether there is a quorum.
func (l *modelLayout) advance(probed string, responds func(id string) bool) bool {
	votes := 0
	for _, n := range l.Nodes {
		if n.State != nodestatus.Member && n.State != nodestatus.Leaving {
			continue
		}
		if votes--; responds(n.ID) {
			votes += 2
		}
	}
	if votes <= 0 {
		return false
	}
	missing := false
	for _, n := range l.Nodes {
		if n.State == nodestatus.Joining && n.ID == probed && responds(n.ID) {
			l.set(n.ID, nodestatus.Member)
		} else if n.State == nodestatus.Joining {
			missing = true
		}
	}
	for _, n := range l.Nodes {
		if n.State == nodestatus.Leaving && !missing {
			l.set(n.ID, nodestatus.Removed)
		}
	}
	return true
}
