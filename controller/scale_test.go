package controller

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// numbered returns a change that gives a cluster the nodes with these numbers, and then calls more.
func numbered(numbers string, more ...func(*v1alpha1.Cluster)) func(*v1alpha1.Cluster) {
	return func(c *v1alpha1.Cluster) {
		var nodes []v1alpha1.NodeSpec
		for _, digit := range numbers {
			nodes = append(nodes, v1alpha1.NodeSpec{ID: "n" + string(digit), Host: v1alpha1.DefaultHost}.WithPorts(v1alpha1.DefaultPorts(9100+int(digit-'0'))))
		}
		c.Spec.SetNodes(nodes)
		for _, change := range more {
			change(c)
		}
	}
}

func stopping(ids ...string) func(*v1alpha1.Cluster) {
	return func(c *v1alpha1.Cluster) { setStopped(c, true, ids...) }
}

// scalingStory runs f with a ready cluster of three nodes that report a layout.
func scalingStory(t *testing.T, f func(t *testing.T, w *world, catalogue *fakeCatalogue)) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.nodes.catalogue = newFakeCatalogue(w.demo(nil))
		w.nodes.uid = map[string]string{"n1": "uid-of-n1", "n2": "uid-of-n2", "n3": "uid-of-n3"}
		w.running(nil)
		for _, id := range []string{"n1", "n2", "n3"} {
			nodeFolder(t, filepath.Join(w.dir, "data", id), "demo", id)
		}
		f(t, w, w.nodes.catalogue)
	})
}

// scalingIs waits until Ready has a reason, and its message contains a text.
func (w *world) scalingIs(d time.Duration, reason, says string) {
	w.t.Helper()
	defer func() {
		if w.t.Failed() {
			w.t.Log(w.ready())
		}
	}()
	w.within(d, reason+": "+says, func() bool { return w.ready().Reason == reason && strings.Contains(w.ready().Message, says) })
}

func (w *world) noWarnings() {
	w.t.Helper()
	events, err := w.Events("demo", v1alpha1.ObjectReference{})
	must(w.t, err)
	for _, e := range events.Items {
		if e.EventType == v1alpha1.EventWarning {
			w.t.Errorf("warning about %s: %s: %s", e.InvolvedObject.Name, e.Reason, e.Message)
		}
	}
}

func (w *world) why(kind, name string) string {
	w.t.Helper()
	e, err := w.Explain(w.t.Context(), "demo", kind, name)
	must(w.t, err)
	return fmt.Sprint(e.Summary, e.Causes)
}

func contains(t *testing.T, got string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

func TestAddedNodesJoinAndNoOtherIsRestarted(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		_, warnings := w.apply(numbered("12345"))
		contains(t, fmt.Sprint(warnings), "adds n4, n5")
		w.scalingIs(200*time.Millisecond, v1alpha1.ScalingMoving, "adding n4, n5")
		for _, started := range w.fake.Started() {
			if joins := strings.Contains(strings.Join(started.Args, " "), "--join 127.0.0.1:9201"); joins != (started.Node > "n3") {
				t.Errorf("%s is started with %q", started.Node, started.Args)
			}
		}
		w.pass(time.Second)
		if m := w.status("n4").Membership; m == nil || m.State != v1alpha1.MembershipJoining || m.Percent != 42 {
			t.Errorf("n4 has the membership %+v", m)
		}
		contains(t, w.why(v1alpha1.KindNode, "n4"), "it is joining the cluster, and has copied 42%")
		contains(t, w.why(v1alpha1.KindShard, "0"), "the shard is moving", "n5 the shard is being copied to it")
		cl, _ := w.Cluster("demo")
		contains(t, fmt.Sprint(v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterQuorumAvailable)), "True", "a quorum is 2 of 3 nodes")
		contains(t, fmt.Sprint(v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterDegraded)), "False", "Healthy")

		catalogue.finish()
		w.scalingIs(200*time.Millisecond, "Ready", "5 of 5")
		w.restartWith(nil)
		w.pass(time.Minute)
		_, history, err := w.Revisions("demo")
		if len(w.fake.Started()) != 5 || err != nil || len(history.Items) != 1 || !w.isReady() {
			t.Errorf("%d starts, %d revisions, %v, %v", len(w.fake.Started()), len(history.Items), err, w.ready())
		}
		follows(t, w.eventLines(v1alpha1.KindCluster, "demo"), "Normal Configured×1 adding n4, n5", "Normal ScalingStarted×1 adding n4, n5", "Normal ScalingComplete×1")
		follows(t, w.eventLines(v1alpha1.KindNode, "n5"), "Normal NodeJoined×1")
		w.noWarnings()
	})
}

func TestLeavingNodesRunUntilTheyAreRemoved(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		w.apply(numbered("1"))
		w.scalingIs(time.Second, v1alpha1.ScalingMoving, "removing n2, n3; n2: waiting for the test")
		contains(t, w.why(v1alpha1.KindNode, "n2"), "it is leaving the cluster", "waiting for the test")
		refused(t, w.Stop(t.Context(), "", "n2", false), v1alpha1.ReasonConflict, "it stops when the cluster has removed it")
		w.stop()
		w.fake.Exit("n3", 1)
		w.begin()
		w.pass(time.Minute)
		if len(w.pids()) != 3 || w.starts("n2") != 1 || w.starts("n3") != 2 {
			t.Fatalf("running %v after the starts %s", w.pids(), w.startedSince(0))
		}

		catalogue.finish()
		path := w.writes("n3", "")
		w.fake.Exit("n3", 0)
		w.scalingIs(2*time.Second, "Ready", "1 of 1")
		log, err := os.ReadFile(path)
		if _, end, ok := strings.Cut(string(log), "exited while leaving the cluster"); !ok || strings.Contains(end, "nextStart") {
			t.Errorf("the log of n3: %v\n%s", err, log)
		}
		if nodes, _ := w.Nodes(""); len(nodes.Items) != 1 || len(w.pids()) != 1 || len(w.fake.Started()) != 4 {
			t.Errorf("running %v after the starts %s:\n%s", w.pids(), w.startedSince(0), w.picture())
		}
		folder := filepath.Join(w.dir, "data", "n2")
		follows(t, w.eventLines(v1alpha1.KindNode, "n2"), "Normal NodeRemoved×1 removed from the cluster; its folder "+folder+" is kept")
		w.noWarnings()

		w.apply(numbered("12")) // the name returns
		w.scalingIs(time.Second, v1alpha1.ScalingMoving, "adding n2")
		must(t, w.delete("demo", true, false))
		if datadir.Exists(folder) || datadir.Exists(filepath.Join(w.dir, "data", "n3")) {
			t.Error("the purge has left a folder")
		}
	})
}

func TestUnsafeScalingIsRefused(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		try := func(change func(*v1alpha1.Cluster), says string) {
			t.Helper()
			_, err := w.PutCluster(w.demo(change), false)
			refused(t, err, v1alpha1.ReasonInvalid, says)
			contains(t, fmt.Sprint(w.plan(change).Blocked), says)
		}
		try(numbered("145", stopping("n4", "n5")), "would lose the majority: n4 is stopped, n5 is stopped, so only 1 of 3 nodes would run")
		try(numbered("123", func(c *v1alpha1.Cluster) { c.Spec.Nodes[2].ID = "n4" }), "port 9103 is in use by node n3 until the cluster has removed it")
		catalogue.set(func() { catalogue.refusal = "n2 is not connected" })
		try(numbered("12"), "n2 is not connected")
		w.hold("n3", 0)
		try(numbered("12345", stopping("n4", "n5")), "n3 is down, n4 is stopped, n5 is stopped")
		if cl, _ := w.Cluster("demo"); cl.Generation != 1 || catalogue.current().Revision != 0 {
			t.Errorf("generation %d, layout %v", cl.Generation, catalogue.current())
		}
	})
}

func TestScalingNeedsTheLevel(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		_, err := w.PutCluster(w.demo(numbered("1234")), false)
		refused(t, err, v1alpha1.ReasonInvalid, `an earlier version runs on n1, n2, n3; run "wiberctl rollout restart"`)
		catalogue := newFakeCatalogue(w.demo(nil))
		catalogue.level = 3
		w.nodes.set(func() { w.nodes.catalogue = catalogue })
		w.pass(everyProbe)
		_, err = w.PutCluster(w.demo(numbered("1234")), false)
		refused(t, err, v1alpha1.ReasonInvalid, `cannot change at feature level 3; it needs level 4: run "wiberctl rollout finish"`)
		catalogue.set(func() { catalogue.level = 4 })
		w.apply(numbered("1234")) // before the next probe
	})
}

func TestStoppedClusterFollowsWhenItRuns(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		must(t, w.StopAll(t.Context(), ""))
		w.restartWith(nil)
		_, warnings := w.apply(numbered("4", stopping("n4")))
		contains(t, fmt.Sprint(warnings), "waiting for a quorum")
		w.restartWith(nil)
		w.pass(time.Minute)
		if len(w.fake.Started()) != 3 || w.ready().Reason != v1alpha1.ClusterStopped {
			t.Fatalf("starts %s, %v", w.startedSince(0), w.ready())
		}
		catalogue.set(func() { catalogue.refusal = "the level is too low" })
		must(t, w.StartAll(t.Context(), ""))
		w.scalingIs(time.Second, v1alpha1.ScalingRefused, "adding n4; removing n1, n2, n3: the level is too low")
		catalogue.set(func() { catalogue.refusal = "" })
		w.scalingIs(2*time.Second, v1alpha1.ScalingMoving, "")
		must(t, w.StopAll(t.Context(), ""))
		if len(w.pids()) != 0 {
			t.Fatalf("the leaving nodes %v have survived the stop", w.pids())
		}
		must(t, w.StartAll(t.Context(), ""))
		catalogue.finish()
		w.scalingIs(2*time.Second, "Ready", "1 of 1")
	})
}

func TestUnformedClusterIsFormedFromTheNewNodes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.nodes.starting = map[string]bool{"n1": true, "n2": true, "n3": true, "n4": true}
		w.nodes.unready = map[string]string{"n1": "waiting for n3", "n2": "waiting for n3"}
		w.apply(numbered("123", stopping("n3")))
		w.pass(time.Second)
		w.apply(numbered("14"))
		w.pass(2 * readyWait)
		last := w.fake.Started()[len(w.fake.Started())-1]
		if w.starts("n1") != 2 || w.starts("n4") != 1 || len(w.fake.Running("n2")) != 0 || slices.ContainsFunc(w.fake.Started(), func(s proc.Spec) bool { return slices.Contains(s.Args, "--join") }) {
			t.Fatalf("starts %s, the last with %q", w.startedSince(0), last.Args)
		}
		w.nodes.set(func() {
			w.nodes.starting, w.nodes.unready = nil, nil
			w.nodes.catalogue = newFakeCatalogue(&v1alpha1.Cluster{Spec: v1alpha1.ClusterSpec{Nodes: []v1alpha1.NodeSpec{{ID: "n1"}, {ID: "n4"}}}})
		})
		w.scalingIs(3*time.Second, "Ready", "2 of 2")
	})
}

func TestLayoutThatDiffersStopsNoNodeUntilTheNextApply(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		w.demo(numbered("4"))
		var change nodestatus.LayoutChange
		for _, id := range []string{"n1", "n2", "n3"} {
			layout := catalogue.current()
			n, _ := layout.Node(id)
			change.Nodes = append(change.Nodes, n.NodeAddress)
		}
		change.Revision, change.Nodes[2] = 7, nodestatus.NodeAddress{ID: "n4", Host: v1alpha1.DefaultHost, Port: 9104, PeerPort: 9204, HTTPPort: 9304, KafkaPort: 9404}
		_, err := catalogue.put(change, false)
		must(t, err)
		catalogue.finish()
		w.scalingIs(2*time.Second, v1alpha1.LayoutDiffers, "the cluster has n4, which the spec does not list; the spec lists n3, which the cluster does not have")
		w.rollout(apiserver.RolloutPause)
		w.restartWith(nil)
		w.pass(time.Minute)
		if len(w.fake.Started()) != 3 || len(w.pids()) != 3 || catalogue.current().Revision != 7 || w.status("n4").Membership.State != v1alpha1.MembershipUnlisted {
			t.Fatalf("starts %s, layout %v:\n%s", w.startedSince(0), catalogue.current(), w.picture())
		}
		w.apply(nil)
		w.scalingIs(time.Second, v1alpha1.ScalingMoving, "adding n3; removing n4")
		if got := catalogue.current().Revision; got != 8 {
			t.Errorf("revision %d", got)
		}
	})
}

func TestRolloutWaitsForTheMovesAndUndoKeepsTheNodes(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		w.apply(numbered("1234", func(c *v1alpha1.Cluster) { c.Spec.DedupIDs++ }))
		w.pass(2 * v1alpha1.ProgressDeadline)
		if w.rolloutIs(0, v1alpha1.RolloutProgressing); w.startedSince(3) != "[n4]" {
			t.Fatalf("starts during the moves: %s", w.startedSince(3))
		}
		catalogue.finish()
		w.becomesReady()
		w.rollout(apiserver.RolloutUndo)
		w.becomesReady()
		if got := w.startedSince(3); got != "[n4 n1 n2 n3 n1 n2 n3 n4]" || catalogue.current().Revision != 1 {
			t.Errorf("starts %s, layout %v", got, catalogue.current())
		}

		// The layout gets new ports only when the node listens on them.
		w.rollout(apiserver.RolloutPause)
		before := len(w.fake.Started())
		w.apply(numbered("1234", func(c *v1alpha1.Cluster) { c.Spec.Nodes[3].PeerPort = 9999 }))
		w.scalingIs(time.Second, v1alpha1.ScalingPending, "waiting for n4 to restart with its new ports")
		w.rollout(apiserver.RolloutResume)
		w.becomesReady()
		if layout := catalogue.current(); w.startedSince(before) != "[n4]" || layout.Nodes[3].PeerPort != 9999 {
			t.Errorf("starts %s, layout %v", w.startedSince(before), layout)
		}
	})
}

func TestPlanShowsMovesAndBytes(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		w.nodes.set(func() { w.nodes.load = &nodestatus.Load{MessageBytes: 5000} })
		w.pass(everyProbe)
		p := w.plan(numbered("1245"))
		var steps []string
		for _, m := range p.Moves {
			steps = append(steps, m.Action+" "+m.Node)
		}
		for _, a := range p.Actions {
			steps = append(steps, a.Action+" "+a.Node)
		}
		got := fmt.Sprint(steps, p.BytesToCopy, *p.Tolerance, p.Blocked)
		if want := "[join n4 join n5 leave n3 start n4 start n5 stop n3] 10000 {1 1 1} []"; got != want || catalogue.current().Revision != 0 {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestScaleChoosesFreePorts(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, _ *fakeCatalogue) {
		w.fake.TakePort("tcp", "127.0.0.1:9304", 99, "other")
		cl, warnings, err := w.Scaled("demo", v1alpha1.Scale{Replicas: 4})
		must(t, err)
		contains(t, fmt.Sprint(warnings), "n4 gets port 9105 instead of 9104")
		if n := cl.Spec.Nodes[3]; n.ID != "n4" || n.Port != 9105 || cl.Spec.ReplicationFactor != 4 {
			t.Errorf("got %+v", cl.Spec)
		}
	})
}

func TestPurgedClusterIsFormedFromItsSpec(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, _ *fakeCatalogue) {
		w.apply(numbered("124"))
		w.scalingIs(time.Second, v1alpha1.ScalingMoving, "")
		_, err := w.Shutdown(t.Context(), true)
		must(t, err)
		before := len(w.fake.Started())
		w.nodes.catalogue = newFakeCatalogue(w.demo(numbered("124")))
		w.restartWith(nil)
		w.scalingIs(2*time.Second, "Ready", "3 of 3")
		for _, started := range w.fake.Started()[before:] {
			if started.Node == "n3" || slices.Contains(started.Args, "--join") {
				t.Errorf("%s is started with %q", started.Node, started.Args)
			}
		}
	})
}

// The controllers observe no node, so n3 stays a leaving node.
func TestMachineOfALeavingNodeRemainsAPeer(t *testing.T) {
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.apply(g.a, 1000)
		cl := g.demo(g.a, 1000)
		cl.Spec.SetNodes(cl.Spec.Nodes[:2])
		_, err := g.a.PutCluster(cl.Clone(), false)
		must(t, err)
		if there, _ := g.c.Cluster("demo"); len(there.Spec.Nodes) != 2 || len(there.Leaving()) != 1 {
			t.Fatalf("the machine of n3 has %+v", there)
		}
		g.cut.Store(peerC, context.DeadlineExceeded)
		g.a.pass(share.Interval)
		g.a.awaitNotSynced(v1alpha1.ControllerUnreachable, peerC+", whose nodes are leaving")
	})
}

func TestRemovalOfADeadMachineDoesNotAskToStartItsController(t *testing.T) {
	peerStory(t, func(t *testing.T, g *peerGroup) {
		g.apply(g.a, 1000)
		g.cut.Store(peerC, context.DeadlineExceeded)
		cl := g.demo(g.a, 1000)
		cl.Spec.Nodes[2].ID, cl.Spec.Nodes[2].Host = "n4", "192.0.2.4"
		put, err := g.a.PutCluster(cl, false)
		must(t, err)
		contains(t, fmt.Sprint(put.Warnings), peerC+", whose nodes are leaving, cannot be reached (no response); a majority", "--listen 192.0.2.4:8080")
	})
}

// A copy from another machine has no status, so its last request looks new until a node reports the layout.
func TestCompletedRequestInACopyJoinsNoNodeAgain(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		w.apply(numbered("1234"))
		w.scalingIs(200*time.Millisecond, v1alpha1.ScalingMoving, "adding n4")
		catalogue.finish()
		w.scalingIs(time.Second, "Ready", "4 of 4")
		cl, _ := w.Cluster("demo")
		cl.Status = v1alpha1.ClusterStatus{}
		must(t, w.store.UpdateStatus(cl))
		w.restartWith(nil)
		w.scalingIs(time.Second, "Ready", "4 of 4")
		follows(t, w.eventLines(v1alpha1.KindNode, "n4"), "Normal NodeJoined×1")
	})
}

func TestOnlyLostToleranceIsMoreThanRoutine(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, _ *fakeCatalogue) {
		for nodes, want := range map[string]string{
			"1234": "[]",
			"124":  "[]",
			"12":   "[lowers the number of node failures that the cluster survives from 1 to 0: it will have 2 nodes instead of 3]",
			"1":    "[lowers the number of node failures that the cluster survives from 1 to 0: it will have 1 node instead of 3]",
		} {
			put, err := w.PutCluster(w.demo(numbered(nodes)), true)
			must(t, err)
			rest := slices.DeleteFunc(put.Warnings, func(text string) bool { return slices.Contains(put.Routine, text) })
			if fmt.Sprint(rest) != want || len(put.Routine) == 0 {
				t.Errorf("nodes %s: warnings %q besides %q, want %s", nodes, rest, put.Routine, want)
			}
		}
	})
}

func TestRecoveryFromALostMajorityIsAnEvent(t *testing.T) {
	scalingStory(t, func(t *testing.T, w *world, catalogue *fakeCatalogue) {
		catalogue.set(func() { catalogue.layout.Recovery = 1 })
		w.pass(time.Minute)
		w.restartWith(nil)
		w.pass(time.Minute)
		follows(t, w.eventLines(v1alpha1.KindCluster, "demo"), "Warning MajorityRecovered×1 recovered from a lost majority")
	})
}
