package controller

import (
	"context"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

var _ apiserver.Conditional = (*Controller)(nil)

// CreateCluster implements apiserver.Conditional.
func (c *Controller) CreateCluster(cl *v1alpha1.Cluster, dryRun bool) (apiserver.Put, error) {
	return c.writeCluster(cl, true, dryRun)
}

// ShutdownIfEmpty implements apiserver.Conditional.
func (c *Controller) ShutdownIfEmpty(ctx context.Context) (apiserver.Shutdown, error) {
	c.applyMu.Lock() // a cluster that arrives now is refused, not stored and then stopped
	defer c.applyMu.Unlock()
	clusters, err := c.Clusters("")
	if err != nil {
		return apiserver.Shutdown{}, err
	}
	if len(clusters.Items) > 0 {
		return apiserver.Shutdown{}, v1alpha1.NewStatus(v1alpha1.ReasonConflict, "the controller has the cluster %s", clusters.Items[0].Name)
	}
	return c.Shutdown(ctx, false)
}
