package controller

import (
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// foreignFolder returns an error if the data folder of a node belongs to another node or contains
// unrelated files. old is the previous version of the cluster cl, or nil. Only nodes that are new
// or have a new host are checked.
func (c *Controller) foreignFolder(cl, old *v1alpha1.Cluster) v1alpha1.FieldErrors {
	for _, n := range cl.Spec.Nodes {
		if old != nil {
			if was, had := old.Spec.Node(n.ID); had && was.Host == n.Host {
				continue
			}
		}
		if !c.isHere(n) {
			continue
		}
		if err := datadir.CheckFolder(cl, n.ID); err != nil {
			return v1alpha1.FieldErrors{{Field: "spec.dataRoot", Message: err.Error()}}
		}
	}
	return nil
}

// purgeApplied removes the data of a cluster but keeps the Cluster object. The object has
// datadir.PurgeAnnotation until the purge is complete, so that the purge is resumed after a crash.
func (c *Controller) purgeApplied(cl *v1alpha1.Cluster) (removed, kept []string, err error) {
	if err := c.markPurge(cl.Name, true); err != nil {
		return nil, nil, err
	}
	if removed, kept, err = c.folders.Purge(cl); err != nil {
		return removed, kept, err
	}
	return removed, kept, c.markPurge(cl.Name, false)
}

// markPurge sets or removes datadir.PurgeAnnotation. It leaves a cluster that is being deleted unchanged.
func (c *Controller) markPurge(name string, is bool) error {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	cl, err := c.cluster(name)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		return nil
	}
	if err != nil || cl.DeletionTimestamp != nil {
		return err
	}
	if !is && len(c.nodesElsewhere(cl)) == 0 {
		if err := forgetLayout(c.store, cl); err != nil {
			return err
		}
	}
	datadir.SetPurge(cl, is)
	cl.ResourceVersion = ""
	_, err = c.store.Put(cl, false)
	return err
}

// IsElsewhere implements datadir.Nodes.
func (v clusterView) IsElsewhere(cl *v1alpha1.Cluster, n v1alpha1.NodeSpec) bool {
	return v.c.isElsewhere(cl, n)
}

// IsMember implements datadir.Nodes.
func (v clusterView) IsMember(cluster, node string) bool {
	return len(v.c.owners.view(cluster, v1alpha1.NodeSpec{ID: node}).groups) > 0
}
