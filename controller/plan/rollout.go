package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// A rollout restarts the outdated nodes, one at a time. Its rules need no memory of earlier steps, so
// they also hold after a restart of the controller, and between the controllers of several machines.

// Unproven returns the nodes that a rollout waits for, in the order of the spec. They have the current
// revision, or get it at their next start, and have not shown that they can run with it.
func Unproven(spec *v1alpha1.ClusterSpec, state State) (ids []string) {
	v := newView(spec, state)
	for _, n := range v.nodes {
		if v.unproven(n) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func (v *view) unproven(n Node) bool {
	switch {
	case !v.shouldRun(n.ID), n.Joining, n.Leaving:
		return false
	case n.Alive:
		return !n.Outdated && (!n.Ready || n.Behind || n.Crashed)
	case n.Elsewhere:
		return n.Missing
	}
	return !n.Held
}

// awaitUpdated returns a Wait for the outdated node n if another node is unproven. While no node is
// ready, it waits only for nodes that have failed: the others may need n's restart to get a quorum.
func (v *view) awaitUpdated(n Node) (Action, bool) {
	serving := v.ready > 0 && v.wanted >= Quorum(v.voters)
	for _, o := range v.nodes {
		if v.unproven(o) && (serving || o.Crashed || !o.Alive && !v.starts(o)) {
			reason := fmt.Sprintf("one node at a time: %s must first be ready and caught up with the new settings", o.ID)
			return Action{Kind: Wait, Node: n.ID, Reason: reason, Awaits: o.ID}, true
		}
	}
	return Action{}, false
}

// inTurn returns the nodes in the order in which they may be stopped. Outdated nodes that are not
// ready come first, so that an undo begins with the node that the previous revision has broken.
func (v *view) inTurn() []Node {
	rank := func(n Node) int {
		if n.Alive && n.Outdated && !n.Ready && !n.Draining {
			return 0
		}
		return 1
	}
	return slices.SortedStableFunc(slices.Values(v.nodes), func(a, b Node) int { return cmp.Compare(rank(a), rank(b)) })
}
