package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// NodeStates implements apiserver.Backend.
func (c *Controller) NodeStates(cluster string) ([]apiserver.NodeState, error) {
	nodes, err := c.Nodes(cluster)
	if err != nil {
		return nil, err
	}
	states := make([]apiserver.NodeState, 0, len(nodes.Items))
	for _, n := range nodes.Items {
		states = append(states, apiserver.NodeState{
			ID:       n.Name,
			Cluster:  n.Namespace,
			Running:  n.Status.PID != 0,
			PID:      n.Status.PID,
			Phase:    cmp.Or(n.Status.Phase, v1alpha1.NodePending),
			Reason:   n.Status.Reason,
			Role:     n.Status.Role,
			Restarts: n.Status.Restarts,
		})
	}
	slices.SortStableFunc(states, func(a, b apiserver.NodeState) int {
		return cmp.Or(strings.Compare(a.ID, b.ID), strings.Compare(a.Cluster, b.Cluster))
	})
	return states, nil
}

// requestNode passes a request about a node to the owner of its cluster, and waits for the outcome.
func (c *Controller) requestNode(ctx context.Context, cluster, id string, r supervise.Request) error {
	cl, _, err := c.pickNode(cluster, id)
	if err != nil {
		return err
	}
	if c.owners.find(cl.Name) == nil {
		// The cluster has just been stored. The same holder of applyMu starts its owner.
		c.applyMu.Lock()
		wait := c.owners.submit(cl.Name, r)
		c.applyMu.Unlock()
		return wait(ctx)
	}
	return c.owners.submit(cl.Name, r)(ctx)
}

// Kill implements apiserver.Backend.
func (c *Controller) Kill(ctx context.Context, cluster, id string, sig syscall.Signal) error {
	return c.requestNode(ctx, cluster, id, &supervise.Kill{Node: id, Signal: sig})
}

// Hold implements apiserver.Backend.
func (c *Controller) Hold(ctx context.Context, cluster, id string, sig syscall.Signal, d time.Duration) error {
	return c.requestNode(ctx, cluster, id, &supervise.Kill{Node: id, Signal: sig, Hold: true, For: d})
}

// Restart implements apiserver.Backend.
func (c *Controller) Restart(ctx context.Context, cluster, id string, force bool) error {
	return c.requestNode(ctx, cluster, id, &supervise.Restart{Node: id, Force: force})
}

// Stop implements apiserver.Backend. It returns an error and changes nothing if the quorum would be
// lost. If another node is being stopped or started, Stop waits for that to finish.
func (c *Controller) Stop(ctx context.Context, cluster, id string, force bool) error {
	return c.requestNode(ctx, cluster, id, &supervise.StopNodes{Nodes: []string{id}, Check: true, Force: force})
}

// Start implements apiserver.Backend.
func (c *Controller) Start(ctx context.Context, cluster, id string) error {
	return c.requestNode(ctx, cluster, id, &supervise.StartNodes{Nodes: []string{id}})
}

// StartAll implements apiserver.Backend.
func (c *Controller) StartAll(ctx context.Context, cluster string) error {
	clusters, err := c.pickClusters(cluster)
	if err != nil {
		return err
	}
	if len(clusters) == 0 {
		if clusters, err = c.applyDefault(); err != nil {
			return err
		}
	}
	for _, cl := range clusters {
		if err := c.owners.submit(cl.Name, &supervise.StartNodes{Nodes: ids(&cl)})(ctx); err != nil {
			return err
		}
	}
	return nil
}

// StopAll implements apiserver.Backend.
func (c *Controller) StopAll(ctx context.Context, cluster string) error {
	clusters, err := c.pickClusters(cluster)
	if err != nil {
		return err
	}
	return c.owners.requestAll(ctx, clusters, func(cl *v1alpha1.Cluster) supervise.Request { return &supervise.StopNodes{Nodes: ids(cl)} })
}

// setStopped marks nodes as stopped or running in the spec of a cluster.
func (c *Controller) setStopped(cluster string, e supervise.SetStopped) supervise.StoppedSet {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	cl, err := c.cluster(cluster)
	switch {
	case err != nil:
		return supervise.StoppedSet{Err: err}
	case cl.DeletionTimestamp != nil:
		return supervise.StoppedSet{Err: v1alpha1.Conflict(v1alpha1.KindCluster, cluster, "it is being deleted")}
	case e.Stopped && c.o.File != nil && !c.ownsAny(cl):
		return supervise.StoppedSet{Err: v1alpha1.Conflict(v1alpha1.KindCluster, cluster, fmt.Sprintf("this controller only observes the nodes in %s; stop them where they were started, for example with kubectl or systemctl", c.o.File.Name))}
	case e.Generation != 0 && e.Generation != cl.Generation:
		return supervise.StoppedSet{Outdated: true}
	}
	old := cl.Clone()
	setStopped(cl, e.Stopped, e.Nodes...)
	cl.ResourceVersion = ""
	result, err := c.store.Put(cl, false)
	c.applied(old, cl, result, err)
	if err != nil {
		return supervise.StoppedSet{Err: apiError(cl, err)}
	}
	return supervise.StoppedSet{Err: c.propagate(cl)}
}

// propagate must be called with applyMu held after a spec is stored. It schedules an exchange with
// the other controllers, writes the cluster file that nodes read, and waits until the cluster's
// owner has the spec. So clients see the new generations of the Node objects.
func (c *Controller) propagate(cl *v1alpha1.Cluster) error {
	c.share.Soon()
	c.files.TryWrite(cl.Name)
	return c.owners.ensure(c, cl.Name).sync()
}

// apiError converts a store error to an API error.
func apiError(o v1alpha1.Object, err error) error {
	switch {
	case errors.Is(err, store.ErrConflict):
		return nodeapi.Modified(o)
	case errors.Is(err, store.ErrNotFound):
		return v1alpha1.NotFound(o.Type().Kind, o.Meta().Name)
	}
	return err
}

func ids(cl *v1alpha1.Cluster) []string {
	var ids []string
	for _, n := range cl.Spec.Nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

func setStopped(cl *v1alpha1.Cluster, stopped bool, ids ...string) {
	for i := range cl.Spec.Nodes {
		if slices.Contains(ids, cl.Spec.Nodes[i].ID) {
			cl.Spec.Nodes[i].Stopped = stopped
		}
	}
}
