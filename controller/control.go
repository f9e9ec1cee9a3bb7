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
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// killWait is how long Kill waits for the process to exit. A node may be slow to handle a signal.
const killWait = 60 * time.Second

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

// Kill implements apiserver.Backend.
func (c *Controller) Kill(ctx context.Context, cluster, id string, sig syscall.Signal) error {
	cl, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return err
	}
	k := key{cl.Name, id}
	if c.isElsewhere(cl, spec) {
		return c.refused(k, false, cannotKill(spec))
	}
	c.mu.Lock()
	n := c.nodeLocked(k)
	p := n.process
	c.mu.Unlock()
	if p == nil {
		return v1alpha1.Conflict(v1alpha1.KindNode, id, "it is not running")
	}
	return c.kill(ctx, n, p, sig)
}

// Restart implements apiserver.Backend.
func (c *Controller) Restart(ctx context.Context, cluster, id string, force bool) error {
	cl, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return err
	}
	if spec.Stopped {
		return v1alpha1.Conflict(v1alpha1.KindNode, id, "it is stopped; start it")
	}
	if err := c.waitObserved(ctx, cl.Name); err != nil {
		return err
	}
	k := key{cl.Name, id}
	c.mu.Lock()
	n := c.nodeLocked(k)
	before := n.reported
	var refusal plan.Action
	others, cut := plan.OtherKey(&cl.Spec, c.stateLocked(cl))
	switch {
	case n.observed.Elsewhere && !n.observed.Alive:
		refusal.Reason = fmt.Sprintf("it is not responding on %s, and can only be started on that machine", spec.Host)
	case cut:
		refusal.Reason = cutOff(others)
	case force && before.waiting: // the node is waiting for permission to leave; force ends that wait
	case n.observed.Request != plan.None || n.observed.Draining:
		refusal.Reason = "it is already being stopped or restarted"
	case !force:
		// Refuse only if the quorum would be lost. If another node is merely being stopped or
		// started, the restart is accepted and waits until that has finished.
		if a := plan.RefuseRestart(&cl.Spec, c.stateLocked(cl), id); a.Quorum {
			refusal = a
		}
	}
	if refusal.Reason == "" {
		n.refusal = plan.Action{}
		n.clear = true // ends the node's back-off or halt, but not a hold; c.release does that below
		if n.lives() {
			n.observed.Request = plan.Restart
			if force {
				n.observed.Request = plan.Force
			}
		}
	}
	c.mu.Unlock()
	if refusal.Reason != "" {
		return c.refusedAction(k, refusal, "restarts")
	}
	if err := c.release(n); err != nil {
		return err
	}
	c.log.Info("restarting a node", "cluster", k.cluster, "node", id, "force", force)
	c.queue.Add(k)
	return c.waitStarted(ctx, n, before)
}

// refusedAction records an event and returns an error that says why a node cannot be stopped or
// restarted. If --force would help, the error says so, using the verb in forced: "stops" or
// "restarts".
func (c *Controller) refusedAction(k key, refusal plan.Action, forced string) error {
	why := refusal.Reason
	if refusal.Quorum {
		why += "; --force (?force=true) " + forced + " it anyway"
	}
	return c.refused(k, false, v1alpha1.Conflict(v1alpha1.KindNode, k.node, why))
}

// waitObserved waits until this controller has observed all nodes of a cluster. Before that, the
// controller cannot tell whether stopping a node would lose the quorum.
func (c *Controller) waitObserved(ctx context.Context, cluster string) error {
	return c.wait(ctx, func() (bool, error) {
		return !slices.ContainsFunc(c.nodesLocked(cluster), func(n *node) bool { return n.reported.generation == 0 }), nil
	})
}

// waitStarted waits until the node has started with a new process, and returns an error if the
// start fails or is refused. The parameter before is the value of n.reported when the request
// began.
func (c *Controller) waitStarted(ctx context.Context, n *node, before reported) error {
	var refusal plan.Action
	patience := c.newPatience()
	err := c.wait(ctx, func() (bool, error) {
		now := n.reported
		switch {
		case now.pid != 0 && (now.pid != before.pid || now.start != before.start) && !now.draining && c.startedLocked(n):
			return true, nil
		case n.refusal.Reason != "":
			refusal = n.refusal
			return true, nil
		case now.attempts > before.attempts && now.failure != "":
			return false, v1alpha1.Conflict(v1alpha1.KindNode, n.key.node, "it cannot be started: "+now.failure)
		}
		if err := c.notWantedLocked(n); err != nil {
			return false, err
		}
		if now.attempts > before.attempts && now.exited != "" {
			return false, v1alpha1.Conflict(v1alpha1.KindNode, n.key.node, "it was started and exited: "+now.exited)
		}
		if patience.ended(n.observed.Elsewhere && !n.observed.Alive) {
			return false, c.ownerTimeout(n, "started")
		}
		return false, nil
	})
	if err == nil && refusal.Reason != "" {
		return c.refusedAction(n.key, refusal, "restarts")
	}
	return err
}

// startedLocked reports whether a request can stop waiting for a node that was started. That is so
// in four cases: the node is ready; it is still not ready after the time awaitReady; it is
// read-only because its disk is full; or it has recovered its log, but too few nodes are running to
// form a quorum.
func (c *Controller) startedLocked(n *node) bool {
	switch {
	case !n.observed.Alive:
		return false // the process has exited, but n.reported does not show it yet
	case n.observed.Ready || n.reported.diskFull || c.clock.Mono() >= n.observed.AwaitedUntil:
		return true
	}
	all, alive := c.nodesLocked(n.key.cluster), 0
	for _, other := range all {
		if other.lives() {
			alive++
		}
	}
	return len(n.groups) > 0 && alive < plan.Quorum(len(all))
}

// notWantedLocked returns an error if another request has stopped, held or deleted the node while
// the caller was waiting for it to start.
func (c *Controller) notWantedLocked(n *node) error {
	cl, err := c.cluster(n.key.cluster)
	if err != nil && v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
		return err
	}
	why := ""
	if err != nil || cl.DeletionTimestamp != nil || c.nodes[n.key] != n {
		why = "its cluster has been deleted"
	} else if spec, _ := cl.Spec.Node(n.key.node); spec.Stopped {
		why = "it has been stopped by another request"
	} else if c.heldLocked(n) != nil {
		why = "it has been killed and held down by another request"
	} else if c.down != "" {
		why = c.down
	}
	if why == "" {
		return nil
	}
	return v1alpha1.Conflict(v1alpha1.KindNode, n.key.node, why)
}

// Stop implements apiserver.Backend. It returns an error and changes nothing if the quorum would be
// lost. If another node is being stopped or started, Stop waits for that to finish.
func (c *Controller) Stop(ctx context.Context, cluster, id string, force bool) error {
	cl, _, err := c.pickNode(cluster, id)
	if err != nil {
		return err
	}
	if err := c.waitObserved(ctx, cl.Name); err != nil {
		return err
	}
	k := key{cl.Name, id}
	errBusy := errors.New("another node is being stopped or started")
	check := func(cl *v1alpha1.Cluster) error {
		if force {
			return nil
		}
		c.probeOthers(ctx, cl, id)
		c.mu.Lock()
		defer c.mu.Unlock()
		switch refusal := plan.RefuseStop(&cl.Spec, c.stateLocked(cl), id); {
		case refusal.Quorum:
			return c.refusedAction(k, refusal, "stops")
		case refusal.Reason != "":
			return errBusy
		}
		return nil
	}
	for {
		if err = c.setStopped(cl.Name, true, check, id); !errors.Is(err, errBusy) {
			break
		}
		err = c.wait(ctx, func() (bool, error) {
			cl, err := c.cluster(cl.Name)
			if err != nil {
				return false, err
			}
			refusal := plan.RefuseStop(&cl.Spec, c.stateLocked(cl), id)
			return refusal.Reason == "" || refusal.Quorum, nil
		})
		if err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	if force {
		c.mu.Lock()
		if n := c.nodeLocked(k); n.lives() {
			n.observed.Request = plan.Force
		}
		c.mu.Unlock()
		c.queue.Add(k)
	}
	return c.waitStopped(ctx, cl.Name, id)
}

// waitStopped waits until none of the nodes has a process. It returns an error if another request
// starts one of them before it has exited, or if a change on another machine overrides the stop.
func (c *Controller) waitStopped(ctx context.Context, cluster string, ids ...string) error {
	patience := c.newPatience()
	return c.wait(ctx, func() (bool, error) {
		for _, id := range ids {
			n := c.nodes[key{cluster, id}]
			if n == nil || !n.lives() {
				continue
			}
			cl, err := c.cluster(cluster)
			if err != nil {
				return false, err
			}
			if spec, _ := cl.Spec.Node(id); !spec.Stopped {
				return false, v1alpha1.Conflict(v1alpha1.KindNode, id, "another request has canceled the stop")
			}
			if patience.ended(n.observed.Elsewhere && !n.observed.Draining) {
				return false, c.ownerTimeout(n, "stopped")
			}
			return false, nil
		}
		return true, nil
	})
}

// Start implements apiserver.Backend.
func (c *Controller) Start(ctx context.Context, cluster, id string) error {
	cl, _, err := c.pickNode(cluster, id)
	if err != nil {
		return err
	}
	return c.startNodes(ctx, cl, id)
}

// startNodes starts nodes and waits until they have started.
func (c *Controller) startNodes(ctx context.Context, cl *v1alpha1.Cluster, ids ...string) error {
	type waiting struct {
		n      *node
		before reported
	}
	var nodes []waiting
	c.mu.Lock()
	for _, id := range ids {
		n := c.nodeLocked(key{cl.Name, id})
		n.clear, n.refusal = true, plan.Action{}
		w := waiting{n, n.reported}
		if !n.reported.draining && !n.observed.Draining {
			// waitStarted waits for a pid other than before.pid. Clear that field, so that a
			// process that is already running counts as started.
			w.before.pid = 0
		}
		nodes = append(nodes, w)
	}
	c.mu.Unlock()
	if err := c.setStopped(cl.Name, false, nil, ids...); err != nil {
		return err
	}
	for _, w := range nodes {
		if err := c.release(w.n); err != nil {
			return err
		}
		c.queue.Add(w.n.key)
	}
	for _, w := range nodes {
		if err := c.waitStarted(ctx, w.n, w.before); err != nil {
			return err // the other nodes continue to start
		}
	}
	return nil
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
		if err := c.startNodes(ctx, &cl, ids(&cl)...); err != nil {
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
	for _, cl := range clusters {
		if err := c.setStopped(cl.Name, true, nil, ids(&cl)...); err != nil {
			return err
		}
	}
	for _, cl := range clusters {
		if err := c.waitStopped(ctx, cl.Name, ids(&cl)...); err != nil {
			return err
		}
	}
	return nil
}

// setStopped marks nodes as stopped or running in the spec of a cluster. If check is not nil and
// returns an error, nothing changes. applyMu keeps the spec from changing between the check and the
// write.
func (c *Controller) setStopped(cluster string, stopped bool, check func(*v1alpha1.Cluster) error, ids ...string) error {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	cl, err := c.cluster(cluster)
	if err != nil {
		return err
	}
	if cl.DeletionTimestamp != nil {
		return v1alpha1.Conflict(v1alpha1.KindCluster, cluster, "it is being deleted")
	}
	if stopped && c.o.File != nil && !c.ownsAny(cl) {
		return v1alpha1.Conflict(v1alpha1.KindCluster, cluster, fmt.Sprintf("this controller only observes the nodes in %s; stop them where they were started, for example with kubectl or systemctl", c.o.File.Name))
	}
	if check != nil {
		if err := check(cl); err != nil {
			return err
		}
	}
	old := cl.Clone()
	setStopped(cl, stopped, ids...)
	cl.ResourceVersion = ""
	result, err := c.store.Put(cl, false)
	c.applied(old, cl, result, err)
	if err != nil {
		return apiError(cl, err)
	}
	return c.propagate(cl)
}

// propagate must be called with applyMu held after a spec is stored. It schedules an exchange with
// the other controllers, and writes the cluster file that nodes read. It then updates the Node
// objects, so that clients see the new generations of these objects. Finally it releases the holds
// of nodes that the spec marks as stopped.
func (c *Controller) propagate(cl *v1alpha1.Cluster) error {
	c.share.Soon()
	c.files.TryWrite(cl.Name)
	if err := c.makeNodes(cl); err != nil {
		return err
	}
	return c.releaseStopped(cl)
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
