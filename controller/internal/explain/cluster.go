package explain

import (
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Whole explains the cluster. The causes name everything that prevents Ready, and then what else
// deserves attention.
func (v *View) Whole() *v1alpha1.Explanation {
	cl := v.Cluster
	e := v.begin(v1alpha1.KindCluster, cl.Name)
	ready := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterReady)
	switch {
	case cl.DeletionTimestamp != nil:
		e.State, e.Summary = v1alpha1.EventDeleting, "it is being deleted, and its nodes are being stopped"
	case ready == nil || ready.ObservedGeneration != cl.Generation:
		e.State, e.Summary = string(v1alpha1.NodePending), "the controller has not observed the nodes with the current spec yet"
	default:
		e.State, e.Summary, e.Healthy = ready.Reason, ready.Message, ready.Status == v1alpha1.ConditionTrue
	}
	e.Next = v.Next
	v.addFaults(e, "")
	if c := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterQuorumAvailable); c != nil && c.Status == v1alpha1.ConditionFalse {
		addCause(e, "", "nothing can be written, because "+c.Message)
	}
	v.addScaling(e)
	v.addNodes(e)
	v.adviseRecovery(e)
	for _, p := range v.Problems {
		addCause(e, p.Node, p.Message)
	}
	v.addRollout(e)
	if c := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterSynced); c != nil && c.Status != v1alpha1.ConditionTrue {
		addCause(e, "", c.Message)
	}
	if c := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterMixedVersions); c != nil && c.Status == v1alpha1.ConditionTrue {
		addCause(e, "", c.Message)
	}
	e.Events = v.latest(func(event *v1alpha1.Event) bool {
		about := event.InvolvedObject
		return about.Kind == v1alpha1.KindCluster || event.EventType == v1alpha1.EventWarning ||
			slices.ContainsFunc(e.Causes, func(c v1alpha1.Cause) bool { return c.Node == about.Name })
	})
	return e
}

// addNodes adds a cause for each node that is not ready.
func (v *View) addNodes(e *v1alpha1.Explanation) {
	for _, spec := range v.Cluster.Spec.Nodes {
		n := v.node(spec.ID)
		if n == nil || v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady) {
			continue
		}
		addCause(e, spec.ID, v.Node(spec.ID).Summary)
		switch {
		case spec.Stopped:
			v.advise(e, "Start "+spec.ID, "start "+spec.ID)
		case n.Status.Phase != v1alpha1.NodeUnknown && n.Status.PID != 0 && v.moving(spec.ID) == v1alpha1.MembershipJoining:
			v.advise(e, "Follow the progress", "get nodes -w")
		case n.Status.PID == 0 || n.Status.Phase == v1alpha1.NodeUnknown || !v.lacksQuorum(): // otherwise it only waits for the others
			v.advise(e, "See what is wrong with "+spec.ID, "why "+spec.ID)
		}
	}
}

// adviseRecovery names the last resort of a cluster that has some of its nodes, but no quorum. Nodes
// that a user has stopped, holds down or has given a fault are not lost.
func (v *View) adviseRecovery(e *v1alpha1.Explanation) {
	var lost []string
	voters, stopped := 0, 0
	for _, n := range v.Nodes {
		switch st := &n.Status; {
		case st.Membership != nil && st.Membership.State == v1alpha1.MembershipJoining:
			continue
		case n.Spec.Stopped || st.Reason == v1alpha1.NodeHeld || len(v.activeFaults(n.Name)) > 0:
			stopped++
		case st.PID == 0 || st.Phase == v1alpha1.NodeUnknown || st.Replacement != nil:
			lost = append(lost, n.Name)
		}
		voters++
	}
	if len(lost)+stopped < voters && voters-len(lost) < plan.Quorum(voters) {
		v.advise(e, "Only if these nodes or their data are gone for good, see what it costs to continue without them", "recover --lost "+strings.Join(lost, ","))
	}
}

func (v *View) addRollout(e *v1alpha1.Explanation) {
	switch r := v.Cluster.Status.Rollout; r.Phase {
	case v1alpha1.RolloutPaused:
		addCause(e, "", "the rollout is paused by user request")
		v.advise(e, "Continue the rollout", "rollout resume")
	case v1alpha1.RolloutStopped:
		addCause(e, "", because("the rollout has stopped", r.Message))
		v.advise(e, "Return to the previous settings", "rollout undo")
	case v1alpha1.RolloutProgressing:
		addCause(e, "", because("a rollout is in progress", r.Message))
		v.advise(e, "Follow the rollout", "rollout status")
	case v1alpha1.RolloutComplete:
	}
}
