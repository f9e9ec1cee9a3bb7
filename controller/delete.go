package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// DeleteCluster implements apiserver.Backend.
func (c *Controller) DeleteCluster(ctx context.Context, name string, withData, dryRun bool) (warnings []string, err error) {
	cl, err := c.cluster(name)
	if err != nil || dryRun {
		return nil, err
	}
	var o *owner
	elsewhere := c.nodesElsewhere(cl)
	peers, err := c.share.Change(c.ctx, name, &cl.Spec, func() (err error) {
		o, err = c.beginDeletion(name, withData)
		return err
	})
	if err != nil {
		return nil, err
	}
	select {
	case <-o.donec:
		if c.ctx.Err() != nil {
			return nil, errExiting()
		}
		warnings = slices.Clone(o.kept)
	case <-ctx.Done():
		err = ctx.Err()
	}
	for _, n := range elsewhere {
		if !peers.Reached(n) || !c.awaitExit(ctx, cl, n) {
			warnings = append(warnings, fmt.Sprintf("%s is on %s; it stops when the controller of that machine learns of the deletion, and keeps running if there is none", n.ID, n.Host))
		}
	}
	return warnings, err
}

// beginDeletion marks a cluster as deleted, and returns the owner that completes the deletion.
func (c *Controller) beginDeletion(name string, withData bool) (*owner, error) {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	cl, err := c.cluster(name)
	if err != nil {
		return nil, err
	}
	return c.owners.ensure(c, name), c.markDeleted(cl, withData)
}

// markDeleted starts the deletion of a cluster. applyMu must be held.
func (c *Controller) markDeleted(cl *v1alpha1.Cluster, withData bool) error {
	datadir.SetPurge(cl, withData)
	if err := c.store.MarkDeleted(cl); err != nil {
		return apiError(cl, err)
	}
	c.clients.Retire(cl.Name)
	c.log.Info("cluster is being deleted", "cluster", cl.Name, "purge", withData)
	if withData {
		c.events.Normal(cl.Name, "", v1alpha1.EventDeleting, "stopping its nodes and removing their data")
	} else {
		c.events.Normal(cl.Name, "", v1alpha1.EventDeleting, "stopping its nodes; their data is kept")
	}
	return nil
}

// completeDeletion removes a cluster whose processes have all exited. kept lists what its purge did
// not remove. After an error it may be called again.
func (c *Controller) completeDeletion(e supervise.Delete) (kept []string, err error) {
	cl := e.Cluster
	if cl.Annotations[datadir.PurgeAnnotation] != "" {
		if _, kept, err = c.folders.Purge(cl); err != nil {
			return nil, err
		}
	}
	objects, _, err := store.List[v1alpha1.Node](c.store, v1alpha1.KindNode, cl.Name)
	if err != nil {
		return nil, err
	}
	for _, obj := range objects {
		if err := forgetNode(c.store, cl.Name, obj.Name); err != nil {
			return nil, err
		}
		c.events.Normal(cl.Name, obj.Name, v1alpha1.EventDeleted, "removed from the cluster's spec")
	}
	if err := c.share.LeaveTombstone(cl); err != nil {
		return nil, err
	}
	c.applyMu.Lock() // a new cluster of this name must find nothing of the old one
	defer c.applyMu.Unlock()
	if err := c.files.Remove(cl.Name); err != nil {
		return nil, err
	}
	if err := c.store.Delete(store.KeyOf(cl), cl.UID); err != nil && !errors.Is(err, store.ErrNotFound) {
		return nil, err
	}
	c.owners.remove(cl.Name)
	datadir.DropKeyLink(cl)
	if err := c.leaveRoot(cl.Spec.DataRoot); err != nil {
		c.log.Warn("cannot unlock a data root", "cluster", cl.Name, "err", err)
	}
	c.topics.Forget(cl.UID)
	c.share.Forget(cl.Name)
	c.throughput.Forget(cl.Name)
	c.log.Info("cluster deleted", "cluster", cl.Name)
	c.deleted(cl, e.Elsewhere)
	return kept, nil
}
