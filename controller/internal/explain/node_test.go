package explain

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// brief returns an explanation's state, summary, causes and commands.
func brief(e *v1alpha1.Explanation) string {
	parts := []string{fmt.Sprintf("%s %v: %s", e.State, e.Healthy, e.Summary)}
	for _, c := range e.Causes {
		parts = append(parts, c.Node+": "+c.Message)
	}
	for _, a := range e.Advice {
		if a.Command != "" {
			parts = append(parts, a.Command)
		}
	}
	return strings.Join(parts, " | ")
}

func notReady(message string) []v1alpha1.Condition {
	return []v1alpha1.Condition{{Type: v1alpha1.NodeReady, Status: v1alpha1.ConditionFalse, Message: message}}
}

func TestNodeSaysWhyAndWhatToDo(t *testing.T) {
	t.Parallel()
	type status = v1alpha1.NodeStatus
	crash := &v1alpha1.Termination{Reason: "exit code 1", At: v1alpha1.MicroTime{Time: now.Add(-3 * time.Second)}}
	for _, c := range []struct {
		change func(v *View, n2 *v1alpha1.Node)
		want   string
	}{
		{func(*View, *v1alpha1.Node) {}, "Running true: pid 101 is ready"},
		{func(v *View, _ *v1alpha1.Node) {
			v.Problems = []v1alpha1.Cause{{Node: "n1", Message: "other"}, {Node: "n2", Message: "the disk is full"}}
		}, "Running false: pid 101 is ready | n2: the disk is full"},
		{func(v *View, n *v1alpha1.Node) {
			v.Several, n.Spec.Stopped, n.Status = true, true, status{Phase: v1alpha1.NodeStopped, LastTermination: crash}
		}, `Stopped true: it is stopped by user request ("stopped: true" in the spec) | wiberctl start n2 --cluster demo`},
		{func(_ *View, n *v1alpha1.Node) {
			n.Status = status{Phase: v1alpha1.NodeStopped, Reason: v1alpha1.NodeHeld}
		}, "Stopped false: it is held down by user request | wiberctl start n2"},
		{func(_ *View, n *v1alpha1.Node) {
			n.Status = status{Phase: v1alpha1.NodeStopped, Reason: "exit code 1; not restarted", LastTermination: crash}
		}, "Stopped false: exit code 1; not restarted | n2: its last process ended 3s ago: exit code 1 | wiberctl logs n2 -p --tail 50 | wiberctl start n2"},
		{func(_ *View, n *v1alpha1.Node) {
			n.Status = status{Phase: v1alpha1.NodeCrashLoopBackOff, LastTermination: crash}
		}, "CrashLoopBackOff false: its process keeps exiting, so the delay before each restart grows | n2: its last process ended 3s ago: exit code 1 | wiberctl logs n2 -p --tail 50 | wiberctl start n2"},
		{func(_ *View, n *v1alpha1.Node) {
			n.Status = status{Phase: v1alpha1.NodePending, Reason: "port 9102 is in use"}
		}, "Pending false: it cannot be started: port 9102 is in use"},
		{func(_ *View, n *v1alpha1.Node) {
			n.Status = status{Phase: v1alpha1.NodeDraining, PID: 7, Reason: "waiting for n3 (not responding)"}
		}, "Draining false: pid 7 was asked to exit, but the cluster cannot spare it yet: waiting for n3 (not responding) | wiberctl why cluster | wiberctl restart n2 --force"},
		{func(v *View, n *v1alpha1.Node) {
			v.Nodes[0].Status, v.Nodes[2].Status, n.Status.Conditions = status{}, status{}, notReady("shard 0 has no leader")
		}, "Running false: pid 101 is running, but is not ready: shard 0 has no leader | n2: the cluster has no quorum, so no node can be ready | wiberctl why cluster"},
	} {
		v := testView()
		c.change(v, &v.Nodes[1])
		if got := brief(v.Node("n2")); got != c.want {
			t.Errorf("\n got %s\nwant %s", got, c.want)
		}
	}
}

func TestNodeHasOnlyTheEventsThatLedToItsState(t *testing.T) {
	t.Parallel()
	v := testView()
	for _, about := range []string{"Cluster demo Created", "Cluster demo Configured", "Node n1 Draining", "Topic n2 Created", "Node n2 LeaderChanged", "Node n2 Draining"} {
		e := v1alpha1.Event{Message: about, LastTimestamp: v1alpha1.MicroTime{Time: now}}
		fmt.Sscan(about, &e.InvolvedObject.Kind, &e.InvolvedObject.Name, &e.Reason)
		v.Events = append(v.Events, e)
	}
	got := v.Node("n2").Events
	if len(got) != 2 || got[0].Message != "Cluster demo Configured" || got[1].Message != "Node n2 Draining" {
		t.Errorf("got %+v", got)
	}
}

func TestClusterNamesEverythingThatPreventsReady(t *testing.T) {
	t.Parallel()
	v := testView()
	if got, want := brief(v.Whole()), "Ready true: 3 of 3 nodes are ready"; got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
	v.Cluster.Status.Conditions = []v1alpha1.Condition{
		{Type: v1alpha1.ClusterReady, Status: v1alpha1.ConditionFalse, Reason: "NotReady", Message: "0 of 3 nodes are ready"},
		{Type: v1alpha1.ClusterQuorumAvailable, Status: v1alpha1.ConditionFalse, Message: "a quorum is 2 of 3 nodes"},
	}
	v.Cluster.Status.Rollout.Phase = v1alpha1.RolloutPaused
	v.Nodes[0].Status.Conditions = notReady("shard 0 has no leader")
	v.Nodes[1].Status = v1alpha1.NodeStatus{Phase: v1alpha1.NodeStopped, Reason: v1alpha1.NodeHeld}
	v.Nodes[2].Status = v1alpha1.NodeStatus{Phase: v1alpha1.NodeUnknown, Elsewhere: true, Reason: "cannot reach it on m3"}
	want := "NotReady false: 0 of 3 nodes are ready | : nothing can be written, because a quorum is 2 of 3 nodes" +
		" | n1: pid 100 is running, but is not ready: shard 0 has no leader | n2: it is held down by user request | n3: cannot reach it on m3" +
		" | : the rollout is paused by user request | wiberctl why n2 | wiberctl why n3 | wiberctl rollout resume"
	if got := brief(v.Whole()); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}
