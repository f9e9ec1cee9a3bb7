package controller

import (
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// After an apply, a node must not report the new generation as observed while its process still has
// the previous settings.
func TestGenerationIsObservedWhenProcessHasIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		change  func(*v1alpha1.Cluster)
		reaches bool // whether the change affects the nodes' processes
	}{
		{"a setting of the cluster", func(c *v1alpha1.Cluster) { c.Spec.ElectionTimeout *= 2 }, true},
		{"another one", func(c *v1alpha1.Cluster) { c.Spec.DedupIDs *= 2 }, true},
		{"a policy of the controller", func(c *v1alpha1.Cluster) { c.Spec.TerminationGracePeriod *= 2 }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				pids := w.pids()
				w.apply(c.change)
				for _, id := range []string{"n1", "n2", "n3"} {
					n, err := w.Node("demo", id)
					must(t, err)
					if reached := n.Generation == 2; reached != c.reaches {
						t.Errorf("%s has generation %d", id, n.Generation)
					}
				}
				w.within(2*time.Minute, "every process has the newest generation", func() bool {
					observed := 0
					for i, id := range []string{"n1", "n2", "n3"} {
						n, err := w.Node("demo", id)
						must(t, err)
						ready := v1alpha1.FindCondition(n.Status.Conditions, v1alpha1.NodeReady)
						old := c.reaches && n.Status.PID == pids[i]
						if newest := n.Status.ObservedGeneration == n.Generation; newest == old || (ready.ObservedGeneration == n.Generation) != newest {
							t.Fatalf("%s: pid %d, before %d; generation %d, observed %d, Ready %+v", id, n.Status.PID, pids[i], n.Generation, n.Status.ObservedGeneration, ready)
						}
						if !old && ready.Status == v1alpha1.ConditionTrue {
							observed++
						}
					}
					return observed == 3
				})
			})
		})
	}
}

// After an apply sets Stopped, the node's ObservedGeneration advances only once its process has
// exited.
func TestStopIsObservedAfterExit(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.fake.Stubborn("n2", true)
		w.apply(func(c *v1alpha1.Cluster) { c.Spec.Nodes[1].Stopped = true })
		read := func() *v1alpha1.Node {
			n, err := w.Node("demo", "n2")
			must(t, err)
			return n
		}
		w.within(time.Minute, "n2 has exited", func() bool {
			n := read()
			if n.Generation != 2 || (n.Status.ObservedGeneration == 2) != (n.Status.PID == 0) {
				t.Fatalf("pid %d, generation %d, observed %d", n.Status.PID, n.Generation, n.Status.ObservedGeneration)
			}
			return n.Status.PID == 0
		})
		if err := w.Start(t.Context(), "demo", "n2"); err != nil {
			t.Fatal(err)
		}
		if n := read(); n.Generation != 3 || n.Status.ObservedGeneration != 3 {
			t.Errorf("started: generation %d, observed %d", n.Generation, n.Status.ObservedGeneration)
		}
	})
}
