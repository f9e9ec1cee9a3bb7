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
	if err := c.refuseClusters(true); err != nil {
		return apiserver.Shutdown{}, err
	}
	return c.Shutdown(ctx, false)
}
