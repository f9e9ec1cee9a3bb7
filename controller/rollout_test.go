package controller

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func (w *world) rollout(command string) {
	w.t.Helper()
	_, err := w.Rollout(w.t.Context(), "", apiserver.RolloutRequest{Command: command})
	must(w.t, err)
}

// rolloutIs waits until the current status has a phase, and returns that status.
func (w *world) rolloutIs(d time.Duration, phase v1alpha1.RolloutPhase) (st v1alpha1.ClusterStatus) {
	w.t.Helper()
	w.within(d, "the rollout is "+string(phase), func() bool {
		cl, err := w.Cluster("demo")
		must(w.t, err)
		st = cl.Status
		return st.ObservedGeneration == cl.Generation && st.Rollout.Phase == phase
	})
	return st
}

// startedSince returns the nodes in the order of their starts, without the first skip ones.
func (w *world) startedSince(skip int) string {
	var ids []string
	for _, s := range w.fake.Started()[skip:] {
		ids = append(ids, s.Node)
	}
	return fmt.Sprint(slices.Compact(ids))
}

func fiveNodes(c *v1alpha1.Cluster) {
	c.Spec.Nodes, c.Spec.Replicas, c.Spec.ReplicationFactor = nil, 5, 5
	c.Default()
}

func TestBrokenRevisionStopsAtOneNodeAndUndoRepairsIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		// fail is called every half second while n2 has the broken revision.
		fail  func(w *world)
		after time.Duration
		says  string
	}{
		{"halts", func(w *world) { w.fake.Exit("n2", v1alpha1.ExitNoRestart) }, 3 * time.Second, "node n2 is down: exit code 78"},
		{"crashes", func(w *world) { w.fake.Exit("n2", 1) }, 62 * time.Second, "exit code 1"},
		{"is not ready", func(w *world) { w.nodes.set(func() { w.nodes.unready["n2"] = "no memory" }) }, 62 * time.Second, "no progress for 60s: node n2 is not ready: no memory"},
	} {
		t.Run(c.name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.nodes.slow = time.Second
				w.running(fiveNodes)
				w.apply(func(c *v1alpha1.Cluster) { fiveNodes(c); otherSettings(c) })
				w.within(10*time.Second, "n2 is restarted", func() bool { return w.starts("n2") == 2 })
				for end := time.Now().Add(c.after); time.Now().Before(end); w.pass(500 * time.Millisecond) {
					c.fail(w)
				}
				st := w.rolloutIs(0, v1alpha1.RolloutStopped)
				progressing := v1alpha1.FindCondition(st.Conditions, v1alpha1.ClusterProgressing)
				if r := st.Rollout; r.Updated != 1 || r.Total != 5 || r.Node != "n2" || progressing.Status != v1alpha1.ConditionFalse || !strings.Contains(progressing.Message, c.says) {
					t.Errorf("rollout %+v, condition %+v", r, progressing)
				}
				if n := w.status("n3"); w.startedSince(5) != "[n1 n2]" || !n.Outdated || n.Revision != 1 {
					t.Errorf("restarted %s; n3 is %+v", w.startedSince(5), n)
				}

				before := len(w.fake.Started())
				w.rollout(apiserver.RolloutUndo)
				w.within(time.Second, "a node is started", func() bool { return len(w.fake.Started()) > before })
				w.nodes.set(func() { clear(w.nodes.unready) })
				if st := w.rolloutIs(10*time.Second, v1alpha1.RolloutComplete); w.startedSince(before) != "[n2 n1]" || st.Rollout.Revision != 3 {
					t.Errorf("the undo restarted %s: %+v", w.startedSince(before), st.Rollout)
				}
			})
		})
	}
}

func TestBrokenRevisionStopsAtOneMachine(t *testing.T) {
	t.Parallel()
	machineStory(t, 5, func(t *testing.T, s *site) {
		apply := func(change func(*v1alpha1.Cluster)) {
			for _, w := range s.machines {
				w.apply(func(c *v1alpha1.Cluster) { fiveNodes(c); spread(change)(c) })
			}
		}
		apply(nil)
		s.settle()
		s.started()
		s.machines[0].fake.Refuse("n1", errors.New("broken"))
		apply(otherSettings)
		s.machines[1].pass(15 * time.Second)
		s.machines[1].restartWith(s.machines[1].options)
		s.machines[1].pass(50 * time.Second)
		st := s.machines[2].rolloutIs(0, v1alpha1.RolloutStopped)
		if got := s.started(); len(got) != 0 || s.serving() != 4 || st.Rollout.Node != "n1" {
			t.Errorf("restarted %v, %d nodes serve: %+v", got, s.serving(), st.Rollout)
		}

		s.machines[0].fake.Refuse("n1", nil)
		for _, w := range s.machines {
			w.rollout(apiserver.RolloutUndo)
		}
		s.settle()
		if got := s.started(); !slices.Equal(got, []string{"n1"}) {
			t.Errorf("the undo restarted %v", got)
		}
	})
}

func TestPausedRolloutRestartsOnlyFailedNodes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.rollout(apiserver.RolloutPause)
		w.apply(otherSettings)
		w.fake.Exit("n3", 1)
		w.restartWith(nil)
		w.pass(70 * time.Second)
		if w.rolloutIs(0, v1alpha1.RolloutPaused); w.startedSince(3) != "[n3]" {
			t.Errorf("restarted %s", w.startedSince(3))
		}
		w.rollout(apiserver.RolloutResume)
		if w.rolloutIs(10*time.Second, v1alpha1.RolloutComplete); w.startedSince(3) != "[n3 n1 n2]" {
			t.Errorf("restarted %s", w.startedSince(3))
		}

		// A later failure does not reopen the rollout.
		w.fake.Exit("n1", v1alpha1.ExitNoRestart)
		w.pass(2 * time.Second)
		w.rolloutIs(0, v1alpha1.RolloutComplete)
	})
}

func TestRolloutWaitsForANodeThatCatchesUp(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.nodes.set(func() { w.nodes.lag = map[string]uint64{"n1": 5000} })
		w.rollout(apiserver.RolloutRestart)
		for range 3 {
			w.pass(40 * time.Second)
			w.rolloutIs(0, v1alpha1.RolloutProgressing)
			w.nodes.set(func() { w.nodes.lag["n1"] -= 1000 })
		}
		if w.startedSince(3) != "[n1]" {
			t.Errorf("restarted %s", w.startedSince(3))
		}
		w.nodes.set(func() { clear(w.nodes.lag) })
		w.rolloutIs(10*time.Second, v1alpha1.RolloutComplete)
	})
}

func TestAnotherProgramIsMixedVersionsUntilTheRestart(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		mixed := func() v1alpha1.Condition {
			return *v1alpha1.FindCondition(w.rolloutIs(10*time.Second, v1alpha1.RolloutComplete).Conditions, v1alpha1.ClusterMixedVersions)
		}
		w.running(nil)
		w.restartWith(func(o *Options) { o.Executable = "/bin/ls" })
		w.pass(2 * time.Second)
		if c := mixed(); c.Reason != v1alpha1.RestartPending || !strings.Contains(c.Message, "n1, n2, n3") || w.startedSince(3) != "[]" || !w.isReady() {
			t.Errorf("restarted %s; condition %+v", w.startedSince(3), c)
		}
		w.rollout(apiserver.RolloutRestart)
		if c := mixed(); c.Status != v1alpha1.ConditionFalse || w.startedSince(3) != "[n1 n2 n3]" || w.status("n3").Program != "ls" {
			t.Errorf("restarted %s; condition %+v", w.startedSince(3), c)
		}
		if result, _ := w.apply(nil); result != "unchanged" {
			t.Errorf("the same manifest is %s", result)
		}
	})
}
