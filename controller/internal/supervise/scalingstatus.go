package supervise

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// membership returns the Membership of a node's status.
func (m *scaling) membership(n *Node) *v1alpha1.Membership {
	e, needed := m.Entry(n.Spec.ID)
	if !needed {
		return &v1alpha1.Membership{State: v1alpha1.MembershipLeaving}
	}
	st := &v1alpha1.Membership{State: m.State(e), Waiting: e.Waiting}
	if join := n.Report.Join; join != nil {
		st.Percent, st.Waiting = join.Percent, cmp.Or(st.Waiting, join.Waiting)
	}
	switch {
	case st.State == "":
		return nil
	case m.Phase == roster.Pending && st.Waiting == "":
		st.Waiting = "the nodes have not accepted the change yet"
	}
	return st
}

// copies reports whether a node is joining, and nothing delays it. It has not failed, although it is
// not ready.
func (m *scaling) copies(n *Node) bool {
	return n != nil && n.Process != nil && n.Process.Misses == 0 && n.Report.Join != nil && cmp.Or(m.membership(n), new(v1alpha1.Membership)).Waiting == ""
}

// status returns the ScalingStatus of the cluster.
func (m *scaling) status(s *step) v1alpha1.ScalingStatus {
	st := v1alpha1.ScalingStatus{Revision: m.Revision, ObservedRevision: m.Requested.Revision, Joining: m.Joining()}
	if voters := m.Voters(); voters != len(s.Object.Spec.Nodes) {
		st.Voters = voters
	}
	for _, n := range s.all() {
		if e, _ := m.Entry(n.Spec.ID); !e.Listed { // including a removed node that has not exited yet
			st.Leaving = append(st.Leaving, n.Spec)
		}
	}
	return st
}

// condition returns the condition ClusterScaling. Its Reason is empty if there is none.
func (m *scaling) condition(s *step) v1alpha1.Condition {
	c := v1alpha1.Condition{Status: v1alpha1.ConditionTrue, Reason: v1alpha1.ScalingMoving}
	summary := cmp.Or(m.Summary(), "updating the list of nodes")
	switch {
	case m.Phase == roster.Differs:
		c.Status, c.Reason, c.Message = v1alpha1.ConditionFalse, v1alpha1.LayoutDiffers, m.Difference()
	case m.Phase == roster.Pending && m.refusal != "":
		c.Status, c.Reason, c.Message = v1alpha1.ConditionFalse, v1alpha1.ScalingRefused, summary+": "+m.refusal
	case m.Phase == roster.Pending:
		c.Reason, c.Message = v1alpha1.ScalingPending, summary+m.whyPending(s)
	case m.Phase == roster.Moving:
		c.Message = summary
		if i := slices.IndexFunc(m.Entries, func(e roster.Entry) bool { return e.Waiting != "" }); i >= 0 {
			c.Message += fmt.Sprintf("; %s: %s", m.Entries[i].ID, m.Entries[i].Waiting)
		}
	case len(s.Nodes) > len(m.Entries):
		c.Message = "the removed nodes are exiting"
	default:
		return v1alpha1.Condition{}
	}
	return c
}

func (m *scaling) whyPending(s *step) string {
	if id := s.awaitsPorts(); id != "" {
		return fmt.Sprintf("; waiting for %s to restart with its new ports", id)
	}
	if name := s.activeFault(); name != "" {
		return fmt.Sprintf("; waiting for fault %s to end", name)
	}
	if working, needed := s.quorum(); working < needed {
		return fmt.Sprintf("; waiting for a quorum, which is %d of the current %d nodes", needed, m.Voters())
	}
	return ""
}

// addCondition sets or removes the condition ClusterScaling, and records an event if it has changed.
func (m *scaling) addCondition(s *step, st *v1alpha1.ClusterStatus, c v1alpha1.Condition) {
	was := v1alpha1.FindCondition(s.Object.Status.Conditions, v1alpha1.ClusterScaling)
	switch {
	case c.Reason == "":
		st.Conditions = slices.DeleteFunc(st.Conditions, func(c v1alpha1.Condition) bool { return c.Type == v1alpha1.ClusterScaling })
		if was != nil {
			s.normal(nil, v1alpha1.EventScalingComplete, "the cluster has the nodes of its spec: %d", len(m.Entries))
		}
		return
	case c.Status == v1alpha1.ConditionFalse && (was == nil || was.Reason != c.Reason):
		s.warning(nil, c.Reason, "%s", c.Message)
	case c.Status == v1alpha1.ConditionTrue && (was == nil || s.Object.Status.Scaling.ObservedRevision != m.Requested.Revision):
		s.normal(nil, v1alpha1.EventScalingStarted, "%s", cmp.Or(m.Summary(), c.Message))
	}
	s.setCondition(&st.Conditions, s.Object.Generation, v1alpha1.ClusterScaling, c.Status, c.Reason, c.Message)
}
