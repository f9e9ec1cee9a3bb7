package controller

import (
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The status of a cluster must not say Ready until the stored statuses of all its nodes say Ready.
func TestClusterIsReadyAfterItsNodes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		ready := func() bool {
			cl, err := w.Cluster("demo")
			must(t, err)
			return v1alpha1.IsConditionTrue(cl.Status.Conditions, v1alpha1.ClusterReady)
		}

		n2, err := w.Node("", "n2")
		must(t, err)
		v1alpha1.SetCondition(&n2.Status.Conditions, v1alpha1.Condition{Type: v1alpha1.NodeReady, Status: v1alpha1.ConditionFalse})
		must(t, w.store.UpdateStatus(n2))
		synctest.Wait()
		if ready() {
			t.Errorf("the cluster is ready, and its nodes are not:\n%s", w.picture())
		}
		w.within(everyResync, "the cluster is ready once n2 says so", ready)
	})
}
