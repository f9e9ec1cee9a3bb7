package controller

import (
	"context"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func (*fakeNodes) Elections(context.Context, string) (nodestatus.Elections, error) {
	return nodestatus.Elections{}, nil
}

func (*site) Elections(context.Context, string) (nodestatus.Elections, error) {
	return nodestatus.Elections{}, nil
}

// plan returns the plan for a change of the cluster demo.
func (w *world) plan(change func(*v1alpha1.Cluster)) v1alpha1.ObjectPlan {
	w.t.Helper()
	p, err := w.Plan(w.t.Context(), "", []v1alpha1.Object{w.demo(change)})
	must(w.t, err)
	return p.Objects[0]
}

// The processes that the controller stops and starts after an apply are those of the plan, in the
// same order.
func TestPlanEqualsWhatTheControllerDoes(t *testing.T) {
	t.Parallel()
	setting := func(cl *v1alpha1.Cluster) { cl.Spec.DedupIDs++ }
	stopped := func(cl *v1alpha1.Cluster) { cl.Spec.Nodes[1].Stopped = true }
	hold := func(d time.Duration) func(w *world) {
		return func(w *world) { must(w.t, w.Hold(w.t.Context(), "", "n3", syscall.SIGKILL, d)) }
	}
	// broken leaves n1 as the only node with the new setting, and not ready.
	broken := func(w *world) {
		w.nodes.set(func() { w.nodes.unready["n1"] = "no memory" })
		w.apply(setting)
		w.within(5*time.Second, "n1 is restarted", func() bool { return w.starts("n1") == 2 })
	}
	stuck := func(w *world) { broken(w); w.pass(v1alpha1.ProgressDeadline) }
	halted := func(w *world) {
		broken(w)
		w.fake.Exit("n1", v1alpha1.ExitNoRestart)
		w.nodes.set(func() { clear(w.nodes.unready) })
	}
	for _, c := range []struct {
		name    string
		before  func(w *world)
		change  func(*v1alpha1.Cluster)
		steps   int
		blocked bool
	}{
		{"a setting", nil, setting, 6, false},
		{"a stop and a setting", nil, func(cl *v1alpha1.Cluster) { stopped(cl); setting(cl) }, 1, true},
		{"a start and a setting", func(w *world) { w.apply(stopped) }, setting, 5, false},
		{"a hold that ends", hold(9 * time.Second), setting, 5, false},
		{"a hold", hold(0), setting, 0, true},
		{"a paused rollout", func(w *world) { w.rollout(apiserver.RolloutPause) }, setting, 0, true},
		{"unchanged after a restart", func(w *world) { w.rollout(apiserver.RolloutRestart) }, nil, 0, false},
		{"a stopped rollout", stuck, setting, 0, true},
		{"the previous file after a stopped rollout", halted, nil, 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				if c.before != nil {
					c.before(w)
				}
				w.pass(3 * time.Second)
				plan := w.plan(c.change)
				var want []string
				for _, a := range plan.Actions {
					if a.Action != v1alpha1.ActionStart {
						want = append(want, "stop "+a.Node)
					}
					if a.Action != v1alpha1.ActionStop {
						want = append(want, "start "+a.Node)
					}
				}
				if got := w.processChanges(3 * time.Second); len(got) > 0 {
					t.Fatalf("the plan has caused %v", got)
				}
				w.apply(c.change)
				got := w.processChanges(12 * time.Second)
				if !slices.Equal(got, want) || len(got) != c.steps || len(plan.Blocked) > 0 != c.blocked {
					t.Errorf("the controller did %v (want %d steps), and the plan is %+v", got, c.steps, plan)
				}
			})
		})
	}
}

// processChanges lets d pass, and returns the starts and exits of processes in that time, in order.
func (w *world) processChanges(d time.Duration) (changes []string) {
	since := time.Now()
	w.pass(d)
	events, err := w.Events("demo", v1alpha1.ObjectReference{})
	must(w.t, err)
	for _, e := range events.Items {
		verb := map[string]string{v1alpha1.EventStarted: "start ", v1alpha1.EventExited: "stop "}[e.Reason]
		if verb != "" && !e.LastTimestamp.Before(since) {
			changes = append(changes, verb+e.InvolvedObject.Name)
		}
	}
	return changes
}

func TestWhyOfANodeHasTheNextStepTheProbeAndTheEvents(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Hold(t.Context(), "", "n2", syscall.SIGKILL, time.Minute))
		w.pass(10 * time.Second)
		e, err := w.Explain(t.Context(), "", v1alpha1.KindNode, "n2")
		must(t, err)
		if len(e.Next) != 1 || e.Next[0].Action != v1alpha1.ActionStart || e.Next[0].At.Sub(e.Time.Time).Round(time.Second) != 50*time.Second ||
			!slices.ContainsFunc(e.Events, func(e v1alpha1.Event) bool { return e.Reason == v1alpha1.EventHeld }) {
			t.Errorf("n2: %+v", e)
		}
		e, err = w.Explain(t.Context(), "", v1alpha1.KindNode, "n1")
		must(t, err)
		if !e.Healthy || e.Probe == nil || !e.Probe.Ready || e.Time.Sub(e.Probe.At.Time) > 2*time.Second {
			t.Errorf("n1: %+v", e)
		}
	})
}
