package controller

import (
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func (w *world) leads(node string, term uint64) {
	w.nodes.set(func() { w.nodes.leads = groupLeader{node, term} })
	w.pass(3 * everyProbe)
}

// sees sets the gossip states that a node reports for the other nodes. The parameter others has the
// form "n2=suspect n3=alive".
func (w *world) sees(node, others string) {
	states := map[string]string{}
	for _, pair := range strings.Fields(others) {
		id, state, _ := strings.Cut(pair, "=")
		states[id] = state
	}
	w.nodes.set(func() {
		if w.nodes.gossip == nil {
			w.nodes.gossip = map[string]map[string]string{}
		}
		w.nodes.gossip[node] = states
	})
}

func (w *world) joined(node string) *v1alpha1.Condition {
	return v1alpha1.FindCondition(w.status(node).Conditions, v1alpha1.NodeJoined)
}

func elections(lines []string) (n int) {
	for _, line := range lines {
		if strings.HasPrefix(line, "Normal LeaderChanged×") {
			n++
		}
	}
	return n
}

func TestLeaderChangesAreEvents(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Normal LeaderChanged×1 leads the catalogue in term 3", "Normal LeaderChanged×1 leads shard 0 in term 4")
		w.leads("n2", 7)
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Normal LeaderChanged×1 leads the catalogue in term 7, after n1", "Normal LeaderChanged×1 leads shard 0 in term 8, after n1")
		w.leads("n1", 5) // a report with an older term, as from a node that lags behind
		w.leads("n2", 9)
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Normal LeaderChanged×1 leads shard 0 in term 10, again")

		list, err := w.Events("demo", v1alpha1.ObjectReference{Kind: v1alpha1.KindNode, Name: "n2"})
		must(t, err)
		found := false
		for _, e := range list.Items {
			found = found || e.Annotations[v1alpha1.AnnotationGroup] == "0" && e.Annotations[v1alpha1.AnnotationTerm] == "8" &&
				e.Annotations[v1alpha1.AnnotationLeader] == "n2" && e.Annotations[v1alpha1.AnnotationLastLeader] == "n1"
		}
		if !found {
			t.Errorf("no event for programs in %+v", list.Items)
		}

		// After a restart, the controller records no event for a leader that has not changed. It
		// does record one for a leader that was elected while it was down.
		one, two := elections(w.eventLines(v1alpha1.KindNode, "n1")), elections(w.eventLines(v1alpha1.KindNode, "n2"))
		w.stop()
		w.begin()
		w.pass(3 * everyProbe)
		if n := elections(w.eventLines(v1alpha1.KindNode, "n2")); one != 2 || two != 4 || n != two {
			t.Errorf("%d, %d, then %d elections", one, two, n)
		}
		w.stop()
		w.nodes.set(func() { w.nodes.leads = groupLeader{"n3", 11} })
		w.begin()
		w.pass(3 * everyProbe)
		follows(t, w.eventLines(v1alpha1.KindNode, "n3"), "Normal LeaderChanged×1 leads the catalogue in term 11, after n2")

		// A new cluster with the same name starts again with term 1, which must not be ignored as
		// outdated.
		must(t, w.delete("demo", true, false))
		w.nodes.set(func() { w.nodes.leads = groupLeader{"n1", 1} })
		w.running(nil)
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Normal LeaderChanged×1 leads the catalogue in term 1")
	})
}

func TestReportsAboutOtherNodes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		for _, node := range []string{"n1", "n2", "n3"} {
			w.sees(node, "n1=unknown n2=unknown n3=unknown")
		}
		w.running(nil)
		if c := w.joined("n2"); c.Status != v1alpha1.ConditionTrue {
			t.Errorf("no node reports anything: %+v", c)
		}
		for node, others := range map[string]string{"n1": "n2=alive n3=alive", "n2": "n1=alive n3=alive", "n3": "n1=alive n2=alive"} {
			w.sees(node, others)
		}
		w.pass(3 * everyProbe)
		for _, line := range w.eventLines(v1alpha1.KindNode, "n2") {
			if strings.Contains(line, "Alive") {
				t.Errorf("%q is no news", line)
			}
		}
		if c := w.joined("n2"); c.Status != v1alpha1.ConditionTrue {
			t.Fatalf("%+v", c)
		}
		healthy := len(w.eventLines(v1alpha1.KindNode, "n2"))

		// If only one node suspects n2, there is an event, but the Joined condition of n2 stays
		// true.
		w.sees("n1", "n2=suspect n3=alive")
		w.during(10*time.Second, "n2 counts as joined", func() bool { return w.joined("n2").Status == v1alpha1.ConditionTrue })
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Warning Suspect×1 n1 sees it as suspect")

		w.sees("n3", "n2=suspect n1=alive")
		w.within(5*time.Second, "n2 counts as not joined", func() bool { return w.joined("n2").Status == v1alpha1.ConditionFalse })
		if c := w.joined("n2"); c.Reason != "Suspect" || c.Message != "n1, n3 see it as suspect" {
			t.Errorf("%+v", c)
		}
		w.nodes.set(func() { w.nodes.hung["n2"] = true })
		w.sees("n1", "n2=dead n3=alive")
		w.sees("n3", "n2=dead n1=alive")
		w.within(5*time.Second, "n2 is seen as dead", func() bool { return w.joined("n2").Reason == "Dead" })

		// n2 hangs, so the controller gets no new reports from it, and its last report expires.
		// What n2 thinks of n1 therefore has no effect.
		w.sees("n2", "n1=dead n3=dead")
		w.during(10*time.Second, "n1 counts as joined", func() bool { return w.joined("n1").Status == v1alpha1.ConditionTrue })

		w.nodes.set(func() { w.nodes.hung["n2"] = false })
		w.sees("n2", "n1=alive n3=alive")
		w.sees("n1", "n2=alive n3=alive")
		w.sees("n3", "n1=alive") // n3 does not mention n2, so its earlier report about n2 stands
		w.within(5*time.Second, "n2 is back for n1", func() bool { return w.joined("n2").Status == v1alpha1.ConditionTrue })
		w.sees("n3", "n1=alive n2=alive")
		w.pass(3 * everyProbe)
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Warning Suspect×1 n1 sees it as suspect", "Warning Suspect×1 n3 sees it as suspect",
			"Warning Dead×1", "Warning Dead×1", "Normal Alive×1", "Normal Alive×1")
		// Seven events are new: the six above and NotReady. Becoming ready again adds none, because
		// it only increments the count of the earlier Ready event.
		if n := len(w.eventLines(v1alpha1.KindNode, "n2")); n != healthy+7 {
			t.Errorf("%d events:\n%s", n-healthy, strings.Join(w.eventLines(v1alpha1.KindNode, "n2"), "\n"))
		}
		list, err := w.Events("demo", v1alpha1.ObjectReference{Kind: v1alpha1.KindNode, Name: "n2"})
		must(t, err)
		from := map[string]int{}
		for _, e := range list.Items {
			from[e.Source.Component]++
		}
		if from["node/n1"] != 3 || from["node/n3"] != 3 {
			t.Errorf("sources: %v", from)
		}
	})
}

// The gossip state "unknown", which occurs shortly after a start, is ignored.
func TestUnknownNodesCauseNoEvents(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.sees("n1", "n2=unknown n3=unknown")
		w.sees("n3", "n1=unknown n2=unknown")
		w.pass(3 * everyProbe)
		if c := w.joined("n2"); c == nil || c.Status != v1alpha1.ConditionTrue {
			t.Errorf("Joined: %+v", c)
		}
	})
}

// All nodes serve requests, but one reports a problem, such as replicas that differ. The cluster is
// not Ready until no problem is left, and each problem causes one event.
func TestClusterWithProblemIsNotReady(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		ready := func() v1alpha1.Condition {
			cl, err := w.Cluster("demo")
			must(t, err)
			return *v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterReady)
		}
		w.within(5*time.Second, "the cluster is ready", func() bool { return ready().Status == v1alpha1.ConditionTrue })
		differ := []nodestatus.Problem{{Reason: v1alpha1.EventReplicasDiffer, Group: "0", Message: "the data of n2 differs"}}
		w.nodes.set(func() { w.nodes.problems = map[string][]nodestatus.Problem{"n1": differ} })
		w.within(5*time.Second, "the cluster is not ready", func() bool { return ready().Status == v1alpha1.ConditionFalse })
		if c := ready(); c.Reason != "ReplicasDiffer" || c.Message != "3 of 3 nodes are ready; shard 0: the data of n2 differs" {
			t.Errorf("%+v", c)
		}
		w.pass(10 * time.Second)
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Warning ReplicasDiffer×1 shard 0: the data of n2 differs")
		damaged := []nodestatus.Problem{{Reason: v1alpha1.EventDataDamaged, File: "log/1.wal", Message: "1 is damaged"}, {Reason: v1alpha1.EventDataDamaged, File: "log/2.wal", Message: "2 is damaged"}}
		for n := range 2 {
			w.nodes.set(func() { w.nodes.problems = map[string][]nodestatus.Problem{"n1": damaged[:n+1]} })
			w.pass(5 * time.Second)
		}
		follows(t, w.eventLines(v1alpha1.KindNode, "n1"), "Warning DataDamaged×1 1 is damaged", "Warning DataDamaged×1 2 is damaged")
		w.nodes.set(func() { w.nodes.problems = nil })
		w.within(5*time.Second, "the cluster is ready again", func() bool { return ready().Status == v1alpha1.ConditionTrue })
	})
}
