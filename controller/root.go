package controller

import (
	"errors"
	"fmt"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// takeOwnRoot locks the data root if the cluster has a node on this machine.
func (c *Controller) takeOwnRoot(cl *v1alpha1.Cluster) error {
	if !c.ownsAny(cl) {
		return nil
	}
	if err := datadir.CheckMetaDBRoot(cl); err != nil {
		return err
	}
	return c.roots.Take(c.ctx, cl.Spec.DataRoot)
}

// admitRoot locks the data root of a new cluster; in a dry run it only checks the lock.
func (c *Controller) admitRoot(cl *v1alpha1.Cluster, dryRun bool) error {
	if !c.ownsAny(cl) {
		return nil
	}
	var err error
	if dryRun {
		err = c.roots.Check(cl.Spec.DataRoot)
	} else {
		err = c.roots.Take(c.ctx, cl.Spec.DataRoot)
	}
	if err == nil {
		return nil
	}
	if errors.As(err, new(*datadir.HeldError)) {
		err = fmt.Errorf("%w; use that controller with --server, or choose another data root", err)
	}
	return v1alpha1.Invalid(v1alpha1.KindCluster, cl.Name, v1alpha1.FieldErrors{{Field: "spec.dataRoot", Message: err.Error()}})
}

// leaveRoot unlocks a data root that no cluster uses any more, and removes the folder if it is
// empty. applyMu must be held.
func (c *Controller) leaveRoot(root string) error {
	clusters, err := c.pickClusters("")
	if err != nil {
		return err
	}
	for _, cl := range clusters {
		if datadir.SameFolder(cl.Spec.DataRoot, root) {
			return nil
		}
	}
	c.roots.Leave(root)
	return nil
}
