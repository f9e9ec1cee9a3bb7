package controller

import (
	"strconv"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// The status of a cluster must not say Ready until the stored statuses of all its nodes say Ready.
func TestClusterIsReadyAfterItsNodes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		// The store numbers its writes, and nothing is written after the cluster has become Ready.
		cl, err := w.Cluster("demo")
		must(t, err)
		written, err := strconv.Atoi(cl.ResourceVersion)
		must(t, err)
		for _, id := range ids(cl) {
			n, err := w.Node("", id)
			must(t, err)
			version, err := strconv.Atoi(n.ResourceVersion)
			must(t, err)
			if version > written || !v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady) {
				t.Errorf("the cluster was Ready at version %d, and %s has version %d:\n%s", written, id, version, w.picture())
			}
		}
	})
}
