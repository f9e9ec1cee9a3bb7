package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// describeMembership says why a node is not a plain member, and what it waits for.
func describeMembership(n *v1alpha1.Node, listed bool) string {
	m, text := n.Status.Membership, ""
	switch {
	case m.State == v1alpha1.MembershipJoining:
		text = fmt.Sprintf("it is joining the cluster, and has copied %d%% of the data", m.Percent)
	case m.State == v1alpha1.MembershipLeaving:
		text = "it is leaving the cluster, and runs until the other nodes no longer need it"
	case listed:
		text = "the spec lists it, but the cluster does not have it"
	default:
		text = "the cluster has it, but the spec does not list it"
	}
	if m.Waiting != "" {
		text += "; " + m.Waiting
	}
	return text
}

// addMembership adds the node's joining or leaving to its explanation.
func (v *View) addMembership(e *v1alpha1.Explanation, n *v1alpha1.Node) {
	if n.Status.Membership == nil {
		return
	}
	_, listed := v.Cluster.Spec.Node(n.Name)
	addCause(e, n.Name, describeMembership(n, listed))
	if c := v1alpha1.FindCondition(v.Cluster.Status.Conditions, v1alpha1.ClusterScaling); c != nil && c.Reason != v1alpha1.ScalingMoving {
		addCause(e, "", c.Message)
		v.adviseScaling(e, c)
	}
}

// addScaling adds the change of the cluster's nodes to its explanation.
func (v *View) addScaling(e *v1alpha1.Explanation) {
	c := v1alpha1.FindCondition(v.Cluster.Status.Conditions, v1alpha1.ClusterScaling)
	if c == nil {
		return
	}
	addCause(e, "", c.Message)
	for _, spec := range v.Cluster.Leaving() {
		if n := v.node(spec.ID); n != nil && n.Status.Membership != nil {
			addCause(e, spec.ID, describeMembership(n, false))
		}
	}
	v.adviseScaling(e, c)
}

func (v *View) adviseScaling(e *v1alpha1.Explanation, c *v1alpha1.Condition) {
	switch {
	case c.Reason == v1alpha1.LayoutDiffers:
		v.advise(e, "Apply a manifest with the nodes that the cluster should have", "")
	case c.Reason == v1alpha1.ScalingRefused:
		v.advise(e, "Correct the cause, or apply the previous nodes again; the controller retries by itself", "")
	case v.lacksQuorum():
		v.advise(e, "Start a majority of the current nodes; if they are lost for good, see wiberctl recover --help", "")
	}
}

// moving returns the state of a node that is joining or leaving, or "". A shard then moves to or from it.
func (v *View) moving(id string) string {
	if n := v.node(id); n != nil && n.Status.Membership != nil && n.Status.Membership.State != v1alpha1.MembershipUnlisted {
		return n.Status.Membership.State
	}
	return ""
}

// describeMove says why a shard moves to or from a node, and what it waits for.
func (v *View) describeMove(r Report, followers []nodestatus.Follower) string {
	m := v.node(r.Node).Status.Membership
	text := "the shard is moving off it, because it is leaving the cluster"
	if m.State == v1alpha1.MembershipJoining {
		text = "the shard is being copied to it, because it is joining the cluster"
		if i := slices.IndexFunc(followers, func(f nodestatus.Follower) bool { return f.Node == r.Node }); i >= 0 && followers[i].Lag > 0 {
			text += fmt.Sprintf("; %d entries remain", followers[i].Lag)
		}
	}
	if r.Err != nil {
		text += "; " + v.silence(r)
	}
	if m.Waiting != "" {
		text += "; " + m.Waiting
	}
	return text
}

// shardMoves returns the moves of a change, and the sum of the bytes to copy.
func (c *Change) shardMoves() (moves []v1alpha1.Move, bytes uint64) {
	for _, id := range c.Joining {
		moves = append(moves, v1alpha1.Move{Action: v1alpha1.MoveJoin, Node: id, Shards: c.New.Spec.Shards, Bytes: c.Bytes})
		if c.Bytes != nil {
			bytes += *c.Bytes
		}
	}
	for _, id := range c.Leaving {
		moves = append(moves, v1alpha1.Move{Action: v1alpha1.MoveLeave, Node: id, Shards: c.New.Spec.Shards})
	}
	return moves, bytes
}

// summarizeScaling adds what an apply prints about a change of the nodes.
func (c *Change) summarizeScaling(s *Summary) {
	if c.New.LayoutRequest().Revision == c.Old.LayoutRequest().Revision {
		return
	}
	if len(c.Joining) > 0 {
		s.note("adds %s; every node gets a copy of all data", strings.Join(c.Joining, ", "))
	}
	if len(c.Leaving) > 0 {
		s.note("removes %s; a node runs until the others no longer need it, and its folder is kept", strings.Join(c.Leaving, ", "))
	}
	s.Warnings = append(s.Warnings, plan.ToleranceWarnings(len(c.Old.Spec.Nodes), len(c.New.Spec.Nodes))...)
	if c.Unscaled != "" {
		s.warn("the change is not completed yet: %s", c.Unscaled)
	}
}
