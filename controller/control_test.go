package controller

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// five changes a cluster to have five nodes. Pass it to world.apply or world.running.
func five(c *v1alpha1.Cluster) {
	c.Spec.Nodes, c.Spec.Replicas, c.Spec.ReplicationFactor = nil, 5, 5
	c.Default()
}

func slower(c *v1alpha1.Cluster) { c.Spec.ElectionTimeout = v1alpha1.Duration(2 * time.Second) }

func (w *world) stoppedInSpec() (ids []string) {
	w.t.Helper()
	cl, err := w.Cluster("demo")
	must(w.t, err)
	for _, n := range cl.Spec.Nodes {
		if n.Stopped {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// ready returns the cluster's Ready condition. If the condition is missing or refers to an older
// spec, ready returns one with the status Unknown.
func (w *world) ready() *v1alpha1.Condition {
	w.t.Helper()
	cl, err := w.Cluster("demo")
	must(w.t, err)
	ready := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterReady)
	if ready == nil || ready.ObservedGeneration != cl.Generation {
		return &v1alpha1.Condition{Status: v1alpha1.ConditionUnknown}
	}
	return ready
}

func (w *world) becomesReady() {
	w.t.Helper()
	w.within(30*time.Second, "the cluster is ready", func() bool { return w.ready().Status == v1alpha1.ConditionTrue })
}

// A user may give up the quorum on purpose by stopping two of three nodes. But if one node is down
// because of a fault, a request to stop a second node is rejected unless it uses force. The user
// may not know about the fault, and so not expect to lose the quorum.
func TestStopKeepsMajority(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Stop(t.Context(), "", "n1", false))
		w.becomesReady()
		must(t, w.Stop(t.Context(), "", "n2", false))
		w.within(time.Second, "the cluster is not Ready", func() bool {
			ready := w.ready()
			return ready.Reason == "NoQuorum" && ready.Message == "1 of 3 nodes are ready; 1 should run, and a quorum is 2"
		})
		must(t, w.Stop(t.Context(), "", "n3", false))
		must(t, w.StartAll(t.Context(), ""))
		w.becomesReady()

		w.hold("n3", 0)
		refused(t, w.Stop(t.Context(), "", "n1", false), v1alpha1.ReasonConflict,
			"without n1 only 1 of 3 nodes would be ready, and a quorum is 2; --force (?force=true) stops it anyway")
		if got := w.stoppedInSpec(); len(got) != 0 || len(w.fake.Running("n1")) != 1 {
			t.Errorf("a refused stop did something: %v", got)
		}
		must(t, w.Stop(t.Context(), "", "n1", true))
		if len(w.fake.Running("n1")) != 0 {
			t.Error("a forced stop did nothing")
		}
	})
}

// Several users restart, stop and start nodes and change settings at the same time. A majority of
// the nodes must stay ready throughout, given that no request uses force, no process crashes, and
// at most two of the five nodes are stopped in the spec. In the end all five nodes are ready.
func TestConcurrentRequestsKeepMajority(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many random cases")
	}
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	story(t, func(t *testing.T, w *world) {
		w.nodes.slow = time.Second
		w.running(five)
		ctx, done := context.WithTimeout(t.Context(), time.Minute)
		defer done()
		var hands sync.WaitGroup
		for hand := range uint64(4) {
			r := rand.New(rand.NewPCG(seed, hand))
			hands.Go(func() {
				for ctx.Err() == nil {
					id := fmt.Sprint("n", 1+r.IntN(5))
					switch what := r.IntN(8); {
					case what < 3:
						_ = w.Restart(ctx, "", id, false) // rejected requests are expected
					case what < 7 && hand < 2: // only two users stop nodes, so three of five keep running
						_ = w.Stop(ctx, "", id, false)
						time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
						for w.Start(context.WithoutCancel(ctx), "", id) != nil { // fails if the other user stops the same node
							time.Sleep(100 * time.Millisecond)
						}
					default:
						timeout := v1alpha1.Duration(1+r.IntN(3)) * v1alpha1.Duration(time.Second)
						w.apply(func(c *v1alpha1.Cluster) { five(c); c.Spec.ElectionTimeout = timeout })
					}
					time.Sleep(time.Duration(r.IntN(3000)) * time.Millisecond)
				}
			})
		}
		for ctx.Err() == nil {
			if n := w.nodes.serving(); n < 3 {
				t.Fatalf("only %d of 5 nodes serve\n%s", n, w.picture())
			}
			time.Sleep(10 * time.Millisecond)
		}
		hands.Wait()
		starts := len(w.fake.Started())
		w.apply(five)
		w.becomesReady()
		if w.nodes.serving() != 5 || starts < 9 {
			t.Errorf("%d nodes serve after %d starts", w.nodes.serving(), starts)
		}
	})
}

func TestClusterIsReadyWithNewSpec(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.apply(slower)
		w.within(30*time.Second, "the cluster is ready", func() bool {
			ready := w.ready()
			if ready.Status == v1alpha1.ConditionFalse && w.starts("n3") == 1 && ready.Reason != v1alpha1.ClusterUpdating {
				t.Errorf("%+v", ready)
			}
			return ready.Status == v1alpha1.ConditionTrue
		})
		if len(w.fake.Started()) != 6 {
			t.Errorf("it is Ready after %d starts", len(w.fake.Started()))
		}

		// A spec change that restarts no node leaves the cluster Ready throughout.
		since := w.ready().LastTransitionTime
		must(t, w.Stop(t.Context(), "", "n3", false))
		w.becomesReady()
		if !w.ready().LastTransitionTime.Equal(since.Time) {
			t.Error("a stop made it not ready for a moment")
		}
	})
}

func TestSettingsThatCannotBeAppliedAreReported(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Stop(t.Context(), "", "n3", false))
		stopped := func(c *v1alpha1.Cluster) { slower(c); c.Spec.Nodes[2].Stopped = true }
		if _, warnings := w.apply(stopped); len(warnings) != 1 || !strings.Contains(warnings[0], "keep their previous settings: with n3 stopped") {
			t.Errorf("warnings %q", warnings)
		}
		w.within(5*time.Second, "the condition says so", func() bool {
			ready := w.ready()
			return ready.Reason == v1alpha1.ClusterUpdateBlocked && strings.HasPrefix(ready.Message, "2 of 3 nodes are ready; still with previous settings: n1, n2; the quorum would be lost: ") &&
				strings.HasSuffix(ready.Message, "; start the stopped nodes, or use wiberctl restart n1 --force")
		})
		w.during(time.Minute, "it stays so", func() bool { return len(w.fake.Started()) == 3 && w.ready().Status == v1alpha1.ConditionFalse })
		must(t, w.Start(t.Context(), "", "n3"))
		w.becomesReady()
		if w.starts("n1") != 2 || w.starts("n2") != 2 {
			t.Error("it is Ready with old settings")
		}
	})
}

// A request that is waiting for a node to start or exit fails with a conflict when another request
// asks for the opposite.
func TestOppositeRequestEndsWait(t *testing.T) {
	t.Parallel()
	background := context.Background()
	for name, c := range map[string]struct {
		first, second func(w *world) error
		says          string
	}{
		"restart, stop": {
			func(w *world) error { return w.Restart(background, "", "n2", false) },
			func(w *world) error { return w.Stop(background, "", "n2", false) }, "it has been stopped by another request"},
		"restart, stop all": {
			func(w *world) error { return w.Restart(background, "", "n2", false) },
			func(w *world) error { return w.StopAll(background, "") }, "it has been stopped by another request"},
		"restart, hold": {
			func(w *world) error { return w.Restart(background, "", "n2", false) },
			func(w *world) error { return w.Hold(background, "", "n2", syscall.SIGKILL, 0) }, "it has been killed and held down by another request"},
		"restart, delete": {
			func(w *world) error { return w.Restart(background, "", "n2", false) },
			func(w *world) error { return w.delete("demo", false, false) }, "its cluster has been deleted"},
		"stop, start": {
			func(w *world) error { return w.Stop(background, "", "n2", false) },
			func(w *world) error { return w.Start(background, "", "n2") }, "another request has canceled the stop"},
		"stop all, start": {
			func(w *world) error { return w.StopAll(background, "") },
			func(w *world) error { return w.Start(background, "", "n2") }, "another request has canceled the stop"},
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				w.fake.Stubborn("n2", true) // n2 does not exit until its grace period has ended
				first := make(chan error, 1)
				go func() { first <- c.first(w) }()
				w.within(time.Second, "it is draining", func() bool { return w.status("n2").Phase == v1alpha1.NodeDraining })
				must(t, c.second(w))
				w.pass(time.Second)
				select {
				case err := <-first:
					refused(t, err, v1alpha1.ReasonConflict, c.says)
				default:
					t.Fatal("it still waits")
				}
			})
		})
	}
}

// Until a restarted node is ready again, requests to restart or stop other nodes wait for it.
func TestOneOfFiveNodesRestartsAtATime(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(five)
		w.nodes.set(func() { w.nodes.unready["n1"] = "it reads its log" })
		first, restarted, stopped := make(chan error, 1), make(chan error, 1), make(chan error, 1)
		go func() { first <- w.Restart(context.Background(), "", "n1", false) }()
		w.within(time.Second, "n1 starts again", func() bool { return w.starts("n1") == 2 && w.status("n1").PID != 0 })
		go func() { restarted <- w.Restart(context.Background(), "", "n2", false) }()
		go func() { stopped <- w.Stop(context.Background(), "", "n3", false) }()
		w.during(10*time.Second, "the others wait for it", func() bool { return len(w.fake.Started()) == 6 && len(w.pids()) == 3 })
		w.nodes.set(func() { delete(w.nodes.unready, "n1") })
		must(t, <-first)
		must(t, <-restarted)
		must(t, <-stopped)
		must(t, w.Start(t.Context(), "", "n3"))
		w.becomesReady()

		// A node that never becomes ready does not delay the restart of others forever.
		w.nodes.set(func() { w.nodes.unready["n1"] = "its clock is wrong" })
		must(t, w.Restart(t.Context(), "", "n1", false)) // n1 never becomes ready, so the wait for it times out
		must(t, w.Restart(t.Context(), "", "n2", false))
	})
}

// A node may have started to hang since its last probe. So before the controller stops or restarts
// a node, it probes the other nodes again, and refuses if the quorum would be lost.
func TestStopProbesOtherNodesFirst(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(w *world) error{
		"restart": func(w *world) error { return w.Restart(w.t.Context(), "", "n2", false) },
		"stop":    func(w *world) error { return w.Stop(w.t.Context(), "", "n2", false) },
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				w.nodes.set(func() { w.nodes.hung["n1"] = true })
				refused(t, stop(w), v1alpha1.ReasonConflict, "quorum would be lost: without n2 only 1 of 3 nodes would be ready, and a quorum is 2; --force")
				if len(w.fake.Running("n2")) != 1 || len(w.fake.Started()) != 3 {
					t.Error("a refused action did something")
				}
			})
		})
	}
}

func TestOnlyAQuorumCanBeForced(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.fake.Stubborn("n2", true)
		go func() { _ = w.Restart(context.Background(), "", "n2", false) }()
		synctest.Wait()
		for _, force := range []bool{false, true} {
			err := w.Restart(t.Context(), "", "n2", force)
			refused(t, err, v1alpha1.ReasonConflict, "it is already being stopped or restarted")
			if strings.Contains(err.Error(), "force") {
				t.Error(err)
			}
		}
	})
}

func TestStopEndsHold(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(w *world){
		"stop":     func(w *world) { must(w.t, w.Stop(w.t.Context(), "", "n2", false)) },
		"stop all": func(w *world) { must(w.t, w.StopAll(w.t.Context(), "")) },
		"apply":    func(w *world) { w.apply(func(c *v1alpha1.Cluster) { c.Spec.Nodes[1].Stopped = true }) },
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				w.hold("n2", 0)
				stop(w)
				w.apply(nil)
				w.within(5*time.Second, "n2 runs again", func() bool { return len(w.fake.Running("n2")) == 1 })
			})
		})
	}
}

// Another version of this program may compute a different hash for the same settings. A controller
// that adopts nodes from such a version must not restart them, even if the spec has changed since
// their start in ways that do not affect their settings. A real change of the settings must still
// restart them.
func TestAdoptedNodesKeepSettingsOfAnotherVersion(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Stop(t.Context(), "", "n3", false))
		must(t, w.Start(t.Context(), "", "n3"))
		w.becomesReady()
		before := w.pids()
		w.stop()
		w.rehash()
		w.begin()
		w.during(time.Minute, "they go on", func() bool { return reflect.DeepEqual(w.pids(), before) })
		w.apply(slower)
		w.becomesReady()
		if len(w.fake.Started()) != 7 {
			t.Errorf("%d starts: new settings reach adopted nodes", len(w.fake.Started()))
		}
	})
}
