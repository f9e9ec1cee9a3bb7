package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/share"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// When a cluster spans several machines, the controller of each machine stores its own copy of the
// Cluster object. Package share exchanges and merges the copies. This file acts on the result.

// Exchange implements apiserver.Backend.
func (c *Controller) Exchange(name string, theirs v1alpha1.Shared) (apiserver.Exchange, error) {
	return c.share.Answer(name, theirs)
}

// IsHere implements share.Machine.
func (v clusterView) IsHere(n v1alpha1.NodeSpec) bool { return v.c.isHere(n) }

// Serves implements share.Machine.
func (v clusterView) Serves(cluster string) bool {
	cl, err := v.c.cluster(cluster)
	return err == nil && slices.ContainsFunc(cl.AllNodes(), func(spec v1alpha1.NodeSpec) bool {
		n := v.c.owners.view(cluster, spec)
		return n.ready && !n.elsewhere
	})
}

// Changed implements share.Machine.
func (v clusterView) Changed(cluster string) {
	v.c.permissions.current.Store(false)
	v.c.owners.changed(cluster)
}

// Delete implements share.Machine.
func (v clusterView) Delete(cluster string, withData bool) error {
	cl, err := v.c.cluster(cluster)
	if err != nil {
		return err
	}
	return v.c.markDeleted(cl, withData)
}

// Take implements share.Machine.
func (v clusterView) Take(cl *v1alpha1.Cluster, ids v1alpha1.ClusterIDs, deleted []v1alpha1.Tombstone) error {
	c := v.c
	old, err := c.cluster(cl.Name)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		old, err = nil, nil
	}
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
	if err := c.share.StoreIDs(cl, ids, deleted); err != nil {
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
	errs := cl.Validate()
	switch {
	case c.down.Load():
		return errors.New(supervise.ShuttingDown)
	case len(errs) > 0:
		return errs
	case share.OnLoopback(&cl.Spec):
		return errors.New("its nodes have loopback addresses")
	case old == nil:
		if err := c.share.CheckLocalData(cl, ids); err != nil {
			return err
		}
		if err := c.admit(cl, nil); err != nil {
			return err
		}
		return c.admitRoot(cl, false)
	case old.DeletionTimestamp != nil:
		return errors.New("the previous cluster with this name is still being deleted")
	case share.OnLoopback(&old.Spec):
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
// newer copy only by its higher generation, and clients wait for a requested layout by it. applyMu
// must be held.
func (c *Controller) countLabelChange(old, cl *v1alpha1.Cluster, result store.Result) error {
	if result != store.Configured || cl.Generation != old.Generation ||
		share.OnLoopback(&cl.Spec) && cl.LayoutRequest().Revision == old.LayoutRequest().Revision {
		return nil
	}
	cl.Generation++
	return c.store.Replace(cl)
}

// pollEvery is the interval between requests to nodes while an API request waits for them.
const pollEvery = 200 * time.Millisecond

// awaitExit waits until n, a node of a deleted cluster, has been stopped by the controller of
// another machine. It returns false if the node still runs after its grace period.
func (c *Controller) awaitExit(ctx context.Context, cl *v1alpha1.Cluster, n v1alpha1.NodeSpec) bool {
	ctx, cancel := context.WithTimeout(ctx, cl.Spec.TerminationGracePeriod.Duration()+share.Timeout)
	defer cancel()
	for c.isServing(ctx, cl, n) && pause(ctx, c.clock, pollEvery) {
	}
	return ctx.Err() == nil
}

// checkPurged returns an error if cl must not be created yet. That is the case when an earlier
// cluster with the same name was deleted with its data, but a node of that earlier cluster still
// runs on another machine. The new nodes would join the old node and copy the deleted data from it.
func (c *Controller) checkPurged(cl *v1alpha1.Cluster) error {
	s, err := c.share.Copy(cl.Name)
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
