package supervise

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// publish saves the statuses that have changed. Those of the nodes come first, so a client that
// finds the cluster Ready finds its nodes ready too.
func (s *step) publish() {
	observed := true
	for _, n := range s.all() {
		n.publish(s)
		observed = observed && n.look.observed == s.Object.Generation
	}
	if !observed && s.Object.Status.ObservedGeneration != s.Object.Generation {
		return // the nodes have not been looked at with this spec yet
	}
	state := s.state()
	problems := s.problems(state)
	was := v1alpha1.FindCondition(s.Object.Status.Conditions, v1alpha1.ClusterReady)
	if len(problems) > 0 && problems[0].Reason == v1alpha1.EventKeysDiffer && (was == nil || was.Reason != v1alpha1.EventKeysDiffer) {
		s.warning(nil, v1alpha1.EventKeysDiffer, "%s", problems[0].Message)
	}
	st := s.clusterStatus(state, problems)
	s.addRollout(&st, state)
	s.addMixedVersions(&st)
	s.addNotes(&st)
	if !reflect.DeepEqual(&st, &s.Object.Status) {
		object := *s.Object // tasks may still read the old one
		object.Status, s.Object = st, &object
		s.emit(SaveStatus{object})
	}
}

// problems returns what keeps the cluster from being Ready, other than the state of its processes.
// The most important comes first.
func (s *step) problems(state plan.State) (problems []nodestatus.Problem) {
	if text := s.notes.OtherCluster; text != "" {
		problems = append(problems, nodestatus.Problem{Reason: v1alpha1.OtherCluster, Message: text})
	}
	problems = append(problems, keysDiffer(s.scaling.spec, state)...)
	problems = append(problems, s.hangs()...)
	for _, n := range s.all() {
		problems = append(problems, n.Report.Problems...)
	}
	return problems
}

// addNotes adds the Synced condition, and remarks to the Ready condition.
func (s *step) addNotes(st *v1alpha1.ClusterStatus) {
	if c := s.notes.Synced; c != nil {
		s.setCondition(&st.Conditions, c.ObservedGeneration, v1alpha1.ClusterSynced, c.Status, c.Reason, c.Message)
	} else {
		st.Conditions = slices.DeleteFunc(st.Conditions, func(c v1alpha1.Condition) bool { return c.Type == v1alpha1.ClusterSynced })
	}
	for _, note := range []string{s.keyChange(), s.notes.Unsaved} {
		if note != "" {
			v1alpha1.FindCondition(st.Conditions, v1alpha1.ClusterReady).Message += "; " + note
		}
	}
}

// clusterStatus returns the status of a cluster, summarised from its nodes.
func (s *step) clusterStatus(state plan.State, problems []nodestatus.Problem) v1alpha1.ClusterStatus {
	cl, actions := s.Object, s.actions
	st := v1alpha1.ClusterStatus{ObservedGeneration: cl.Generation, Nodes: len(cl.Spec.Nodes), Conditions: slices.Clone(cl.Status.Conditions), Scaling: s.scaling.status(s)}
	scaling := s.scaling.condition(s)
	s.scaling.addCondition(s, &st, scaling)
	states := map[string]plan.Node{}
	for _, n := range state.Nodes {
		states[n.ID] = n
	}
	wanted, wantedReady := 0, 0
	// The variable missing describes the first node that should run but is not ready. The variable
	// stopped describes the first node that should not run.
	var missing, stopped string
	var outdated []string
	for _, n := range cl.Spec.Nodes {
		ready := states[n.ID].Ready
		if ready {
			st.ReadyNodes++ // includes nodes that should stop but are still ready
		}
		switch {
		case n.Stopped || state.Down != "":
			stopped = cmp.Or(stopped, fmt.Sprintf("node %s is stopped", n.ID))
			continue
		case ready:
			wantedReady++
		case !s.scaling.copies(s.Nodes[n.ID]):
			missing = cmp.Or(missing, fmt.Sprintf("node %s is not ready", n.ID))
		}
		wanted++
		if states[n.ID].Outdated {
			outdated = append(outdated, n.ID)
		}
	}
	set := func(kind string, ok bool, yes, no, message string) {
		status, reason := v1alpha1.ConditionFalse, no
		if ok {
			status, reason = v1alpha1.ConditionTrue, yes
		}
		s.setCondition(&st.Conditions, cl.Generation, kind, status, reason, message)
	}
	notReady, count := "NotReady", fmt.Sprintf("%d of %d nodes are ready", st.ReadyNodes, st.Nodes)
	if wanted == 0 {
		notReady, count = v1alpha1.ClusterStopped, "all nodes are stopped"
	}
	progress := ""
	if len(actions) > 0 {
		a := actions[0]
		progress = fmt.Sprintf("node %s: %s: %s", a.Node, a.Kind, a.Reason)
	}
	if len(outdated) > 0 {
		notReady = v1alpha1.ClusterUpdating
		count += "; still with previous settings: " + strings.Join(outdated, ", ")
		if why := stuck(outdated, actions); why != "" && wantedReady == wanted {
			notReady = v1alpha1.ClusterUpdateBlocked
			count += why
		}
	}
	quorum := plan.Quorum(len(cl.Spec.Nodes)) // of the nodes that the cluster will have
	if scaling.Reason != "" && wanted > 0 {
		notReady = scaling.Reason
		count += "; " + scaling.Message
	}
	if wanted > 0 && wanted < quorum {
		notReady = v1alpha1.ClusterNoQuorum
		count += fmt.Sprintf("; %d should run, and a quorum is %d", wanted, quorum)
	}
	if len(problems) > 0 {
		notReady = problems[0].Reason
		count += "; " + problemText(problems[0])
	}
	degraded := "NodeNotReady"
	if missing == "" {
		degraded = "NodeStopped"
	}
	set(v1alpha1.ClusterReady, wanted >= quorum && wantedReady == wanted && len(outdated) == 0 && len(problems) == 0 && scaling.Reason == "", "Ready", notReady, count)
	if hangs := s.hangs(); len(hangs) > 0 && progress == "" {
		missing, degraded = hangs[0].Message, v1alpha1.EventHung
		set(v1alpha1.ClusterProgressing, false, "", v1alpha1.EventHung, missing)
	} else if scaling.Reason != "" && wanted > 0 {
		set(v1alpha1.ClusterProgressing, scaling.Status == v1alpha1.ConditionTrue, scaling.Reason, scaling.Reason, scaling.Message)
	} else {
		set(v1alpha1.ClusterProgressing, progress != "" || missing != "", "Acting", "Settled", cmp.Or(progress, missing))
	}
	set(v1alpha1.ClusterDegraded, cmp.Or(missing, stopped) != "", degraded, "Healthy", cmp.Or(missing, stopped))
	voters, working := cmp.Or(st.Scaling.Voters, st.Nodes), 0
	for _, n := range state.Nodes {
		if n.Ready && !n.Joining {
			working++
		}
	}
	set(v1alpha1.ClusterQuorumAvailable, working >= plan.Quorum(voters), "Quorum", v1alpha1.ClusterNoQuorum,
		fmt.Sprintf("a quorum is %d of %d nodes", plan.Quorum(voters), voters))
	return st
}

// stuck returns advice for the user if a node with outdated settings cannot be restarted because
// the cluster would lose its quorum. Otherwise it returns "".
func stuck(outdated []string, actions []plan.Action) string {
	for _, a := range actions {
		if a.Quorum && slices.Contains(outdated, a.Node) {
			return fmt.Sprintf("; %s; start the stopped nodes, or use wiberctl restart %s --force", a.Reason, a.Node)
		}
	}
	return ""
}
