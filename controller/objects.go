package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/plan"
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
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	c.mu.Lock()
	down := c.down
	c.mu.Unlock()
	if down != "" {
		return apiserver.Put{}, v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "%s", down)
	}
	old, err := c.cluster(cl.Name)
	switch {
	case v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound:
		if err := creatable(cl); err != nil {
			return apiserver.Put{}, err
		}
		old = nil
	case err != nil:
		return apiserver.Put{}, err
	case old.DeletionTimestamp != nil:
		return apiserver.Put{}, v1alpha1.Conflict(v1alpha1.KindCluster, cl.Name, "it is being deleted; try again when that is finished")
	}
	if old == nil || cl.Spec.DataRoot != old.Spec.DataRoot {
		cl.Spec.DataRoot = dataroot.Resolve(cl.Spec.DataRoot) // store the target, because the link may change
	}
	if err := c.admit(cl, old); err != nil {
		return apiserver.Put{}, c.refused(key{cluster: cl.Name}, dryRun || old == nil, err)
	}
	delete(cl.Annotations, purgeAnnotation)
	if old == nil {
		if err := c.admitRoot(cl, dryRun); err != nil {
			return apiserver.Put{}, err
		}
	}
	result, err := c.store.Put(cl, dryRun)
	if err != nil {
		return apiserver.Put{}, errors.Join(apiError(cl, err), c.leaveRoot(cl.Spec.DataRoot))
	}
	if !dryRun {
		c.applied(old, cl, result, nil)
		if err := c.propagate(cl); err != nil {
			return apiserver.Put{}, err
		}
	}
	put := apiserver.Put{Object: cl, Result: string(result)}
	if old != nil {
		put.Warnings = changes(old, cl)
	}
	if !dryRun && result != store.Unchanged {
		c.log.Info("cluster applied", "cluster", cl.Name, "action", string(result), "generation", cl.Generation)
	}
	return put, nil
}

// creatable returns an error if an object that does not exist is submitted with a uid or
// resourceVersion. The client must have read the object before it was deleted, and may not know
// about the deletion.
func creatable(o v1alpha1.Object) error {
	if m := o.Meta(); m.UID != "" || m.ResourceVersion != "" {
		return v1alpha1.Conflict(o.Type().Kind, m.Name, "it has been deleted; to create it again, remove metadata.uid and metadata.resourceVersion")
	}
	return nil
}

// admit returns why a cluster cannot be stored. old is the previous version, or nil.
func (c *Controller) admit(cl, old *v1alpha1.Cluster) error {
	errs := cl.ValidateStored()
	if old != nil {
		errs = append(errs, cl.ValidateUpdate(old)...)
	}
	others, err := c.pickClusters("")
	if err != nil {
		return err
	}
	errs = append(errs, cl.ValidateAmong(others)...)
	if len(errs) == 0 {
		errs = foreignFolder(cl, old)
	}
	if len(errs) == 0 && old == nil {
		// Check the lock of the data root before the ports. If another controller runs this
		// cluster, an error that names that controller helps more than one about ports in use.
		if err := c.admitRoot(cl, true); err != nil {
			return err
		}
		errs = c.foreignPorts(cl)
	}
	if len(errs) == 0 && old != nil {
		errs = c.takenKafkaPorts(cl, old)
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
		if n.Stopped {
			continue
		}
		if err := c.portsFree(c.ctx, key{cl.Name, n.ID}, &cl.Spec, n); err != nil {
			field := "port"
			if errors.Is(err, errKafkaPort) {
				field = "kafkaPort"
			}
			errs = append(errs, v1alpha1.FieldError{Field: fmt.Sprintf("spec.nodes[%d].%s", i, field), Message: err.Error()})
		}
	}
	return errs
}

// takenKafkaPorts returns an error for each changed Kafka port that is in use. A port is refused
// even if another node of the cluster uses it and is about to give it up. Nodes restart one at a
// time, so the first node could wait for the port while the second waits for its turn to restart.
func (c *Controller) takenKafkaPorts(cl, old *v1alpha1.Cluster) v1alpha1.FieldErrors {
	var errs v1alpha1.FieldErrors
	for i, n := range cl.Spec.Nodes {
		if was, _ := old.Spec.Node(n.ID); n.Stopped || n.KafkaPort == was.KafkaPort {
			continue
		}
		if err := c.portFree(n, "tcp", n.KafkaPort); err != nil {
			errs = append(errs, v1alpha1.FieldError{Field: fmt.Sprintf("spec.nodes[%d].kafkaPort", i), Message: err.Error()})
		}
	}
	return errs
}

// changes returns warnings about effects of a new spec that the user may not expect.
func changes(old, cl *v1alpha1.Cluster) []string {
	var warnings, running, stopped []string
	if lowered := cl.Spec.Retention.StricterThan(old.Spec.Retention).Limits(); len(lowered) > 0 {
		warnings = append(warnings, fmt.Sprintf("the default retention is lowered to %s: older messages will be removed from all topics that do not set the same limit", strings.Join(lowered, ", ")))
	}
	for _, n := range cl.Spec.Nodes {
		if n.Stopped {
			stopped = append(stopped, n.ID)
		} else {
			running = append(running, n.ID)
		}
		was, ok := old.Spec.Node(n.ID)
		switch {
		case !ok:
		case was.Stopped && !n.Stopped:
			warnings = append(warnings, fmt.Sprintf("starts %s, which was stopped", n.ID))
		case !was.Stopped && n.Stopped:
			warnings = append(warnings, fmt.Sprintf("stops %s", n.ID))
		}
	}
	nodes := len(cl.Spec.Nodes)
	switch {
	case settingsHash(&old.Spec) == settingsHash(&cl.Spec) || len(running) == 0:
	case len(running) == plan.Quorum(nodes) && len(stopped) > 0:
		warnings = append(warnings, fmt.Sprintf("the nodes keep their previous settings: with %s stopped, none can be restarted without losing the quorum", strings.Join(stopped, ", ")))
	case len(running) == 1:
		warnings = append(warnings, fmt.Sprintf("restarts %s to apply the new settings", running[0]))
	default:
		warnings = append(warnings, fmt.Sprintf("restarts %s, one after the other, to apply the new settings", strings.Join(running, ", ")))
	}
	return warnings
}

// DeleteCluster implements apiserver.Backend.
func (c *Controller) DeleteCluster(ctx context.Context, name string, withData, dryRun bool) (warnings []string, err error) {
	c.applyMu.Lock()
	cl, err := c.cluster(name)
	if err == nil && !dryRun {
		setPurge(cl, withData)
		c.mu.Lock()
		c.kept[cl.UID] = nil
		c.mu.Unlock()
		if err = apiError(cl, c.store.MarkDeleted(cl)); err != nil {
			c.keptOf(cl.UID)
		}
	}
	c.applyMu.Unlock()
	if err != nil || dryRun {
		return nil, err
	}
	uid := cl.UID
	c.log.Info("cluster is being deleted", "cluster", name, "purge", withData)
	if withData {
		c.normal(key{cluster: name}, v1alpha1.EventDeleting, "stopping its nodes and removing their data")
	} else {
		c.normal(key{cluster: name}, v1alpha1.EventDeleting, "stopping its nodes; their data is kept")
	}
	c.clients.retire(name)
	err = c.wait(ctx, func() (bool, error) {
		now, err := c.cluster(name)
		if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
			return true, nil
		}
		return err == nil && now.UID != uid, err
	})
	return c.keptOf(uid), err
}

// keptOf returns the folders that the purge of a deleted cluster left behind, and then forgets
// them.
func (c *Controller) keptOf(uid string) (kept []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	kept = c.kept[uid]
	delete(c.kept, uid)
	return kept
}
