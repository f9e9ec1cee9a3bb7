package controller

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// reconcileCluster performs one pass over a cluster: it creates and removes Node objects, queues
// the nodes that need an action, and summarises the status of all nodes in the cluster's status.
func (c *Controller) reconcileCluster(cl *v1alpha1.Cluster) (again time.Duration, err error) {
	k := key{cluster: cl.Name}
	if cl.DeletionTimestamp == nil {
		// Running nodes read spec.access from the cluster file, so write that file again in case an
		// earlier write failed. The error is ignored here because TryWrite has already logged it.
		_, _, _ = c.files.Write(cl.Name)
	}
	if err := c.makeNodes(cl); err != nil {
		return 0, err
	}

	c.mu.Lock()
	state := c.stateLocked(cl)
	actions := plan.Cluster(&cl.Spec, state)
	alive, observed := 0, true
	problems := keysDiffer(&cl.Spec, state)
	if text := c.outvoted.Problem(cl.Name); text != "" {
		problems = slices.Insert(problems, 0, nodestatus.Problem{Reason: v1alpha1.OtherCluster, Message: text})
	}
	keyChange := c.keyChangeLocked(cl.Name)
	stale := map[string]bool{}
	for _, n := range c.nodesLocked(cl.Name) {
		if n.livesHere() {
			alive++
		}
		if n.observed.Alive {
			problems = append(problems, n.problems...)
		}
		stale[n.key.node] = n.reported.generation != cl.Generation
		observed = observed && !stale[n.key.node]
	}
	c.mu.Unlock()
	for _, a := range actions {
		stale[a.Node] = stale[a.Node] || a.Kind != plan.Wait
	}
	looked := true
	for id, is := range stale {
		if is {
			looked = false
			c.queue.Add(key{cl.Name, id})
		}
	}
	if cl.DeletionTimestamp != nil && alive == 0 && looked {
		return 0, c.forgetCluster(cl)
	}
	objects, _, err := store.List[v1alpha1.Node](c.store, v1alpha1.KindNode, cl.Name)
	if err != nil {
		return 0, err
	}
	if err := c.dropNodes(cl, objects); err != nil {
		return 0, err
	}
	if !observed && cl.Status.ObservedGeneration != cl.Generation {
		return probeEvery, nil // the nodes have not been observed with this spec yet
	}
	was := v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterReady)
	if len(problems) > 0 && problems[0].Reason == v1alpha1.EventKeysDiffer && (was == nil || was.Reason != v1alpha1.EventKeysDiffer) {
		c.events.Warning(k.cluster, k.node, v1alpha1.EventKeysDiffer, "%s", problems[0].Message)
	}
	for i := range state.Nodes {
		n := &state.Nodes[i]
		n.Ready = n.Ready && reportedReady(objects, n.ID)
	}
	cl.Status = c.clusterStatus(cl, state, actions, problems)
	if s, ok := c.share.Synced(cl.Name); ok {
		c.setCondition(&cl.Status.Conditions, s.ObservedGeneration, s.Type, s.Status, s.Reason, s.Message)
	} else {
		cl.Status.Conditions = slices.DeleteFunc(cl.Status.Conditions, func(c v1alpha1.Condition) bool { return c.Type == v1alpha1.ClusterSynced })
	}
	for _, note := range []string{keyChange, c.Unsaved()} {
		if note != "" {
			v1alpha1.FindCondition(cl.Status.Conditions, v1alpha1.ClusterReady).Message += "; " + note
		}
	}
	if err := c.store.UpdateStatus(cl); err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrConflict) {
		return 0, err
	}
	if !looked {
		return probeEvery, nil
	}
	return resync, nil
}

// reportedReady reports whether the stored Node object with this id says that the node is ready. A
// node counts toward the cluster's Ready condition only when that is the case. So if a client waits
// until the cluster is Ready and then reads the Node objects, they are ready too.
func reportedReady(objects []v1alpha1.Node, id string) bool {
	return slices.ContainsFunc(objects, func(n v1alpha1.Node) bool {
		return n.Name == id && v1alpha1.IsConditionTrue(n.Status.Conditions, v1alpha1.NodeReady)
	})
}

// lives reports whether the node has a process or is about to get one. Controller.mu must be held.
func (n *node) lives() bool { return n.starting || n.observed.Alive || n.reported.pid != 0 }

// livesHere is like lives, but false for a node on another machine.
func (n *node) livesHere() bool { return n.lives() && !n.observed.Elsewhere }

// makeNodes creates a Node object and the in-memory state for each node of the spec.
//
// API requests and workers both call it. The calls take turns, so that one cannot let a node start
// before the other has recorded the node's Created event.
func (c *Controller) makeNodes(cl *v1alpha1.Cluster) error {
	c.makeMu.Lock()
	defer c.makeMu.Unlock()
	settings := cl.Spec.SettingsHash()
	for _, spec := range cl.Spec.Nodes {
		obj := &v1alpha1.Node{
			TypeMeta:   v1alpha1.TypeMeta{APIVersion: v1alpha1.APIVersion, Kind: v1alpha1.KindNode},
			ObjectMeta: v1alpha1.ObjectMeta{Name: spec.ID, Namespace: cl.Name, Labels: spec.Labels},
			Spec:       v1alpha1.NodeObjectSpec{NodeSpec: spec, SettingsHash: settings},
		}
		result, err := c.store.Put(obj, false)
		if err != nil {
			return fmt.Errorf("create node %s: %w", spec.ID, err)
		}
		switch result {
		case store.Created:
			c.events.Normal(cl.Name, spec.ID, v1alpha1.EventCreated, "on %s", nodeapi.Address(spec, spec.Port))
		case store.Configured:
			c.queue.Add(key{cl.Name, spec.ID}) // the node's status may have to report the new generation
		}
		c.node(key{cl.Name, spec.ID})
	}
	return nil
}

// dropNodes removes nodes that are not in the spec and have no process.
func (c *Controller) dropNodes(cl *v1alpha1.Cluster, objects []v1alpha1.Node) error {
	for _, obj := range objects {
		if _, ok := cl.Spec.Node(obj.Name); ok {
			continue
		}
		k := key{cl.Name, obj.Name}
		c.mu.Lock()
		n := c.nodeLocked(k)
		gone := n.reported.passes > 0 && !n.lives()
		if gone {
			delete(c.nodes, k)
		}
		c.mu.Unlock()
		if !gone {
			c.queue.Add(k)
			continue
		}
		if err := c.forgetNode(k); err != nil {
			return err
		}
	}
	return nil
}

func (c *Controller) forgetNode(k key) error {
	if err := c.store.DeleteRun(k.cluster, k.node); err != nil {
		return err
	}
	err := c.store.Delete(store.Key{Kind: v1alpha1.KindNode, Namespace: k.cluster, Name: k.node}, "")
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err == nil {
		c.events.Normal(k.cluster, k.node, v1alpha1.EventDeleted, "removed from the cluster's spec")
	}
	return err
}

// forgetCluster completes the deletion of a cluster after all its processes have exited.
func (c *Controller) forgetCluster(cl *v1alpha1.Cluster) error {
	if cl.Annotations[datadir.PurgeAnnotation] != "" {
		_, kept, err := c.folders.Purge(cl)
		if err != nil {
			return err
		}
		c.mu.Lock()
		if _, asked := c.kept[cl.UID]; asked {
			c.kept[cl.UID] = kept
		}
		c.mu.Unlock()
	}
	objects, _, err := store.List[v1alpha1.Node](c.store, v1alpha1.KindNode, cl.Name)
	if err != nil {
		return err
	}
	for _, obj := range objects {
		if err := c.forgetNode(key{cl.Name, obj.Name}); err != nil {
			return err
		}
	}
	if err := c.share.LeaveTombstone(cl); err != nil {
		return err
	}
	if err := c.files.Remove(cl.Name); err != nil {
		return err
	}
	err = c.store.Delete(store.KeyOf(cl), cl.UID)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return err
	}
	datadir.DropKeyLink(cl)
	c.applyMu.Lock()
	err = c.leaveRoot(cl.Spec.DataRoot)
	c.applyMu.Unlock()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	elsewhere := false
	for _, n := range c.nodesLocked(cl.Name) {
		elsewhere = elsewhere || n.observed.Elsewhere
		delete(c.nodes, n.key)
	}
	c.reports.forget(cl.Name)
	c.topics.Forget(cl.UID)
	c.share.Forget(cl.Name)
	c.throughput.Forget(cl.Name)
	c.notifyLocked()
	c.log.Info("cluster deleted", "cluster", cl.Name)
	c.deleted(cl, elsewhere)
	return nil
}
