package controller

import (
	"errors"
	"fmt"
	"slices"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/explain"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Clusters implements apiserver.Backend.
func (c *Controller) Clusters(name string) (v1alpha1.ClusterList, error) {
	items, version, err := store.List[v1alpha1.Cluster](c.store, v1alpha1.KindCluster, "")
	if name != "" {
		items = slices.DeleteFunc(items, func(cl v1alpha1.Cluster) bool { return cl.Name != name })
		if err == nil && len(items) == 0 {
			err = v1alpha1.NotFound(v1alpha1.KindCluster, name)
		}
	}
	list := v1alpha1.NewList(v1alpha1.KindCluster, items)
	list.Metadata.ResourceVersion = version
	return list, err
}

// Cluster implements apiserver.Backend.
func (c *Controller) Cluster(name string) (*v1alpha1.Cluster, error) { return c.cluster(name) }

// Nodes implements apiserver.Backend.
func (c *Controller) Nodes(cluster string) (v1alpha1.NodeList, error) {
	if cluster != "" {
		if _, err := c.cluster(cluster); err != nil {
			return v1alpha1.NodeList{}, err
		}
	}
	items, version, err := store.List[v1alpha1.Node](c.store, v1alpha1.KindNode, cluster)
	list := v1alpha1.NewList(v1alpha1.KindNode, items)
	list.Metadata.ResourceVersion = version
	return list, err
}

// Node implements apiserver.Backend.
func (c *Controller) Node(cluster, name string) (*v1alpha1.Node, error) {
	cl, _, err := c.pickNode(cluster, name)
	if err != nil {
		return nil, err
	}
	n := new(v1alpha1.Node)
	err = c.store.Get(store.Key{Kind: v1alpha1.KindNode, Namespace: cl.Name, Name: name}, n)
	if errors.Is(err, store.ErrNotFound) {
		return nil, v1alpha1.NotFound(v1alpha1.KindNode, name)
	}
	return n, err
}

// PutCluster implements apiserver.Backend.
func (c *Controller) PutCluster(cl *v1alpha1.Cluster, dryRun bool) (apiserver.Put, error) {
	return c.writeCluster(cl, false, dryRun)
}

// writeCluster stores a cluster and shares it with its peers. If create is set, it must be new.
func (c *Controller) writeCluster(cl *v1alpha1.Cluster, create, dryRun bool) (put apiserver.Put, err error) {
	apply := func() (err error) {
		warnings := c.retentionWarnings(cl)
		if put, err = c.putCluster(cl, create, dryRun); err == nil {
			put.Warnings = append(warnings, put.Warnings...)
		}
		return err
	}
	if dryRun {
		err = apply()
		return put, err
	}
	peers, err := c.share.Change(c.ctx, cl.Name, &cl.Spec, func() error {
		if err := c.checkPurged(cl); err != nil {
			return err
		}
		return apply()
	})
	put.Warnings = append(put.Warnings, peers.Problems()...)
	return put, err
}

func (c *Controller) putCluster(cl *v1alpha1.Cluster, create, dryRun bool) (apiserver.Put, error) {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	if c.down.Load() {
		return apiserver.Put{}, v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "%s", supervise.ShuttingDown)
	}
	old, err := c.cluster(cl.Name)
	switch {
	case v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound:
		if err := nodeapi.Creatable(cl); err != nil {
			return apiserver.Put{}, err
		}
		old = nil
	case err != nil:
		return apiserver.Put{}, err
	case create:
		return apiserver.Put{}, v1alpha1.AlreadyExists(v1alpha1.KindCluster, cl.Name)
	case old.DeletionTimestamp != nil:
		return apiserver.Put{}, v1alpha1.Conflict(v1alpha1.KindCluster, cl.Name, "it is being deleted; try again when that is finished")
	}
	if old == nil && !cl.Spec.IsSpread() || old != nil && cl.Spec.DataRoot != old.Spec.DataRoot {
		// Resolve symbolic links in the data root, because a link may change later. This is skipped
		// for a new cluster on several machines, because the resolved path may not exist on the
		// others.
		cl.Spec.DataRoot = dataroot.Resolve(cl.Spec.DataRoot)
	}
	if old != nil {
		cl.KeepRolloutAnnotations(old)
	}
	if err := c.admit(cl, old); err != nil {
		return apiserver.Put{}, c.refused(cl.Name, dryRun || old == nil, err)
	}
	if err := admitLayout(c, cl, old); err != nil {
		return apiserver.Put{}, c.refused(cl.Name, dryRun, err)
	}
	delete(cl.Annotations, datadir.PurgeAnnotation)
	if old == nil {
		if err := c.admitRoot(cl, dryRun); err != nil {
			return apiserver.Put{}, err
		}
	}
	var summary explain.Summary
	if old != nil {
		change, _ := previewChange(c.ctx, c, old, cl) // an apply does not depend on its preview
		summary = change.Summary()
	}
	result, err := c.store.Put(cl, dryRun)
	if err != nil {
		return apiserver.Put{}, errors.Join(apiError(cl, err), c.leaveRoot(cl.Spec.DataRoot))
	}
	if !dryRun {
		c.applied(old, cl, result, nil)
		if err := errors.Join(c.countLabelChange(old, cl, result), c.propagate(cl)); err != nil {
			return apiserver.Put{}, err
		}
	}
	put := apiserver.Put{Object: cl, Result: string(result), Warnings: summary.Warnings, Routine: summary.Routine}
	if !dryRun && result != store.Unchanged {
		c.log.Info("cluster applied", "cluster", cl.Name, "action", string(result), "generation", cl.Generation)
	}
	return put, nil
}

// admit checks whether the cluster cl may be stored, and returns an error if not. old is the
// previous version of the cluster, or nil.
func (c *Controller) admit(cl, old *v1alpha1.Cluster) error {
	errs := cl.ValidateStored()
	if old != nil {
		errs = append(errs, cl.ValidateUpdate(old)...)
	}
	if old != nil && old.Spec.IsSpread() && share.OnLoopback(&cl.Spec) {
		errs = append(errs, v1alpha1.FieldError{Field: "spec.nodes", Message: "moves from several machines to loopback, which the other controllers cannot follow; delete the cluster first, which keeps its data"})
	}
	others, err := c.pickClusters("")
	if err != nil {
		return err
	}
	errs = append(errs, cl.ValidateAmong(others)...)
	if len(errs) == 0 {
		errs = c.foreignFolder(cl, old)
	}
	if len(errs) == 0 && old == nil {
		// Check the lock of the data root before the ports. If another controller runs this
		// cluster, both checks fail, but only the error about the lock names that controller.
		if err := c.admitRoot(cl, true); err != nil {
			return err
		}
		errs = c.foreignPorts(cl)
	}
	if len(errs) == 0 && old != nil {
		errs = append(c.checkNewPorts(cl, old), c.unsafeMove(cl, old)...)
	}
	if len(errs) > 0 {
		return v1alpha1.Invalid(v1alpha1.KindCluster, cl.Name, errs)
	}
	return nil
}

// foreignPorts returns an error for each port of a new cluster that another program uses. A port
// that a node of this cluster already uses is accepted.
func (c *Controller) foreignPorts(cl *v1alpha1.Cluster) v1alpha1.FieldErrors {
	var errs v1alpha1.FieldErrors
	for i, n := range cl.Spec.Nodes {
		if n.Stopped || !c.isHere(n) {
			continue
		}
		if err := c.prober(cl.Name).portsFree(c.ctx, &cl.Spec, n); err != nil {
			field := "port"
			if errors.Is(err, errKafkaPort) {
				field = "kafkaPort"
			} else if errors.Is(err, errKafkaInternalPort) {
				field = "kafkaInternalPort"
			}
			errs = append(errs, v1alpha1.FieldError{Field: fmt.Sprintf("spec.nodes[%d].%s", i, field), Message: err.Error()})
		}
	}
	return errs
}
