package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// When a cluster spans several machines, the controller of each machine stores its own copy of the
// Cluster object. This file merges another controller's copy into the local one, by the rules of
// plan.Merge. The requests that carry the copies between controllers are in peers.go.

// Exchange implements apiserver.Backend.
func (c *Controller) Exchange(name string, theirs v1alpha1.Shared) (apiserver.Exchange, error) {
	mine, err := c.shared(name)
	if err != nil {
		return apiserver.Exchange{}, err
	}
	response := apiserver.Exchange{Shared: mine}
	if err := c.merge(name, theirs); err != nil {
		response.Refused = err.Error()
		if errors.As(err, new(otherClusterError)) {
			response.Shared = v1alpha1.Shared{} // a controller of 0ee8579d would merge it
		}
	}
	return response, nil
}

// shared returns what this controller tells other controllers about a cluster name: its copy of the
// cluster, the tombstones of deleted clusters with that name, and their cluster ids. The copy is
// left out if a node has a loopback address. Every machine has that address, so each controller that
// received the copy would start the node on its own machine.
func (c *Controller) shared(name string) (s v1alpha1.Shared, err error) {
	// Read the cluster before the tombstones. A deletion first stores the tombstone and then
	// removes the cluster, so in the opposite order this function could miss both.
	cl, err := c.clusterOrNil(name)
	if err != nil {
		return s, err
	}
	if s.Deleted, err = c.store.Tombstones(name); err != nil {
		return s, err
	}
	switch {
	case cl == nil || onLoopback(&cl.Spec):
	case cl.DeletionTimestamp != nil:
		s.Deleted = plan.AddTombstone(s.Deleted, cl.UID, cl.Annotations[datadir.PurgeAnnotation] != "")
	default:
		s.Cluster = &v1alpha1.Cluster{TypeMeta: cl.TypeMeta, ObjectMeta: datadir.Written(cl), Spec: cl.Spec}
		s.Cluster.UID, s.Cluster.Generation = cl.UID, cl.Generation
		s.Cluster.CreationTimestamp = cl.CreationTimestamp
	}
	s.IDs, err = c.clusterIDs(name, s, "")
	return s, err
}

func onLoopback(spec *v1alpha1.ClusterSpec) bool {
	return slices.ContainsFunc(spec.Nodes, v1alpha1.NodeSpec.IsLoopback)
}

func (c *Controller) clusterOrNil(name string) (*v1alpha1.Cluster, error) {
	cl, err := c.cluster(name)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		return nil, nil
	}
	return cl, err
}

// merge updates this controller's copy of a cluster from theirs, the copy of another controller. If
// theirs is newer but cannot be used, the error says why.
func (c *Controller) merge(name string, theirs v1alpha1.Shared) error {
	if theirs.Cluster != nil && (theirs.Cluster.Name != name || theirs.Cluster.UID == "") {
		return errors.New("the copy has another name or no uid")
	}
	// Usually the copies are equal and there is nothing to do. Check for that case before taking
	// applyMu, because a request to stop a node can hold applyMu for a second.
	mine, err := c.shared(name)
	if err != nil || !plan.Unrelated(mine, theirs) && !hasNews(theirs, mine) {
		return err
	}
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	if mine, err = c.shared(name); err != nil {
		return err
	}
	if plan.Unrelated(mine, theirs) {
		return otherClusterError{name}
	}
	m := plan.Merge(mine, theirs)
	if !slices.Equal(m.Deleted, mine.Deleted) {
		if err := c.store.PutTombstones(name, m.Deleted); err != nil {
			return err
		}
	}
	if m.Delete {
		if err := c.followDeletion(name, m.Purge); err != nil {
			return err
		}
	}
	kept, lost := mine.Cluster, theirs.Cluster
	if m.Take {
		if err := c.take(theirs.Cluster.Clone(), theirs.IDs[theirs.Cluster.UID], m.Deleted); err != nil {
			return err
		}
		kept, lost = lost, kept
	}
	// Warn about a conflict only if the winning copy (kept) is a valid update of the losing copy
	// (lost). If it is not, the controller with the losing copy refuses the update, so no change is
	// overridden.
	if m.Conflict && len(kept.ValidateUpdate(lost)) == 0 {
		c.events.Warning(name, "", v1alpha1.EventConflict, "changed on two machines independently; one change was overridden, with this effect: %s; apply it again if you need it", recorder.ClusterChanges(lost, kept))
	}
	return nil
}

// hasNews reports whether a controller with the copy to has to act when it gets the copy from.
func hasNews(from, to v1alpha1.Shared) bool {
	m := plan.Merge(to, from)
	return m.Take || m.Delete || m.Conflict || !slices.Equal(m.Deleted, to.Deleted)
}

// followDeletion starts to delete a cluster that was deleted on another machine. applyMu must be held.
func (c *Controller) followDeletion(name string, withData bool) error {
	cl, err := c.cluster(name)
	if err != nil {
		return err
	}
	return c.markDeleted(cl, withData)
}

// take stores another controller's copy of a cluster, with its cluster ids. deleted has the merged
// tombstones. applyMu must be held.
func (c *Controller) take(cl *v1alpha1.Cluster, ids v1alpha1.ClusterIDs, deleted []v1alpha1.Tombstone) error {
	old, err := c.clusterOrNil(cl.Name)
	if err != nil {
		return err
	}
	if err := c.admitCopy(cl, old, ids); err != nil {
		return err
	}
	cl.DeletionTimestamp = nil
	datadir.SetPurge(cl, old != nil && old.Annotations[datadir.PurgeAnnotation] != "")
	if err := c.store.Replace(cl); err != nil {
		return errors.Join(err, c.leaveRoot(cl.Spec.DataRoot))
	}
	if _, err := c.clusterIDs(cl.Name, v1alpha1.Shared{Cluster: cl, Deleted: deleted}, ids.First); err != nil {
		return err
	}
	c.log.Info("cluster received from another controller", "cluster", cl.Name, "generation", cl.Generation)
	switch {
	case old == nil:
		c.applied(nil, cl, store.Created, nil)
	case hash([]any{old.Spec, datadir.Written(old)}) != hash([]any{cl.Spec, datadir.Written(cl)}):
		c.applied(old, cl, store.Configured, nil)
	}
	if old != nil && old.UID != cl.UID {
		c.topics.Forget(old.UID)
	}
	return c.propagate(cl)
}

// admitCopy returns an error if this controller cannot use cl, another controller's copy of a
// cluster. old is this controller's own copy, or nil if it has none. If old is nil, admitCopy also
// locks the cluster's data root, the folder that contains the folders of its nodes.
func (c *Controller) admitCopy(cl, old *v1alpha1.Cluster, ids v1alpha1.ClusterIDs) error {
	c.mu.Lock()
	down := c.down
	c.mu.Unlock()
	errs := cl.Validate()
	switch {
	case down != "":
		return errors.New(down)
	case len(errs) > 0:
		return errs
	case onLoopback(&cl.Spec):
		return errors.New("its nodes have loopback addresses")
	case old == nil:
		if err := c.checkLocalData(cl, ids); err != nil {
			return err
		}
		if err := c.admit(cl, nil); err != nil {
			return err
		}
		return c.admitRoot(cl, false)
	case old.DeletionTimestamp != nil:
		return errors.New("the previous cluster with this name is still being deleted")
	case onLoopback(&old.Spec):
		return fmt.Errorf("the machine has its own cluster %s on loopback; delete that one, or choose another name", cl.Name)
	}
	// When a user applies a cluster, the controller checks that its ports are free. That check is
	// skipped here, because a port that is in use must not keep this machine from getting the other
	// changes, such as revoked permissions.
	others, err := c.pickClusters("")
	if err != nil {
		return err
	}
	return slices.Concat(cl.ValidateUpdate(old), cl.ValidateAmong(others)).Err()
}

// countLabelChange increments the generation of a cluster if only its labels or annotations have
// changed. The store does not increment it for such a change, but other controllers recognise a
// newer copy only by its higher generation. applyMu must be held.
func (c *Controller) countLabelChange(old, cl *v1alpha1.Cluster, result store.Result) error {
	if result != store.Configured || cl.Generation != old.Generation || onLoopback(&cl.Spec) {
		return nil
	}
	cl.Generation++
	return c.store.Replace(cl)
}

// leaveTombstone stores the tombstone of a cluster that is being deleted.
func (c *Controller) leaveTombstone(cl *v1alpha1.Cluster) error {
	if onLoopback(&cl.Spec) {
		return nil
	}
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	s, err := c.shared(cl.Name)
	if err != nil {
		return err
	}
	return c.store.PutTombstones(cl.Name, s.Deleted)
}

// awaitExit waits until n, a node of a deleted cluster, has been stopped by the controller of
// another machine. It returns false if the node still runs after its grace period.
func (c *Controller) awaitExit(ctx context.Context, cl *v1alpha1.Cluster, n v1alpha1.NodeSpec) bool {
	ctx, cancel := context.WithTimeout(ctx, cl.Spec.TerminationGracePeriod.Duration()+shareTimeout)
	defer cancel()
	for c.isServing(ctx, cl, n) && pause(ctx, c.clock, probeStarting) {
	}
	return ctx.Err() == nil
}

// checkPurged returns an error if cl must not be created yet. That is the case when an earlier
// cluster with the same name was deleted with its data, but a node of that earlier cluster still
// runs on another machine. The new nodes would join the old node and copy the deleted data from it.
func (c *Controller) checkPurged(cl *v1alpha1.Cluster) error {
	s, err := c.shared(cl.Name)
	if err != nil || s.Cluster != nil || len(s.Deleted) == 0 || !s.Deleted[len(s.Deleted)-1].Purge {
		return err
	}
	for _, n := range cl.Spec.Nodes {
		if !c.isHere(n) && c.isServing(c.ctx, cl, n) {
			return v1alpha1.Conflict(v1alpha1.KindCluster, cl.Name, fmt.Sprintf("node %s of the deleted cluster still runs on %s; start the controller of that machine, which stops the node and removes its data, and try again", n.ID, n.Host))
		}
	}
	return nil
}

// isServing reports whether a node responds as a member of a cluster that has been formed.
func (c *Controller) isServing(ctx context.Context, cl *v1alpha1.Cluster, n v1alpha1.NodeSpec) bool {
	st, err := c.o.nodes.Status(ctx, nodeapi.Address(n, n.HTTPPort))
	return err == nil && st.Cluster == cl.Name && len(st.Groups) > 0
}
