package controller

import (
	"errors"
	"fmt"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// read returns the input that brings the owner's state up to date with the store.
func (o *owner) read() (in supervise.Applied, err error) {
	c := o.c
	if in.Object, err = c.cluster(o.name); err != nil {
		return in, err
	}
	in.Notes = supervise.Notes{OtherCluster: c.outvoted.Problem(o.name), Unsaved: c.Unsaved()}
	if synced, ok := c.share.Synced(o.name); ok {
		in.Notes.Synced = &synced
	}
	if old := o.cluster.Object; old != nil && old.UID == in.Object.UID && old.Generation == in.Object.Generation {
		return in, nil
	}
	if in.Nodes, err = o.makeNodes(in.Object); err != nil {
		return in, err
	}
	if in.Revisions, err = c.store.Revisions(o.name); err != nil {
		return in, err
	}
	in.Stored = map[string]supervise.Stored{}
	for _, n := range in.Nodes {
		if o.cluster.Nodes[n.Name] != nil {
			continue
		}
		if in.Stored[n.Name], err = o.stored(in.Object, n.Name); err != nil {
			return in, err
		}
	}
	return in, nil
}

// makeNodes creates or updates a Node object for each node of the spec. It returns all Node objects
// of the cluster.
func (o *owner) makeNodes(cl *v1alpha1.Cluster) ([]v1alpha1.Node, error) {
	settings := cl.Spec.SettingsHash()
	for _, spec := range cl.Spec.Nodes {
		result, err := o.c.store.Put(new(supervise.NodeObject(cl.Name, spec, settings)), false)
		if err != nil {
			return nil, fmt.Errorf("create node %s: %w", spec.ID, err)
		}
		if result == store.Created {
			o.c.events.Normal(cl.Name, spec.ID, v1alpha1.EventCreated, "on %s", nodeapi.Address(spec, spec.Port))
		}
	}
	nodes, _, err := store.List[v1alpha1.Node](o.c.store, v1alpha1.KindNode, cl.Name)
	return nodes, err
}

// stored returns what an earlier controller has left about a node. If its process is still running,
// the owner watches it from now on.
func (o *owner) stored(cl *v1alpha1.Cluster, id string) (s supervise.Stored, err error) {
	if s.Record, err = o.c.store.Run(cl.Name, id); err != nil {
		return s, err
	}
	if s.Hold, err = o.c.store.Hold(cl.Name, id); err != nil || s.Record.Process == nil {
		return s, err
	}
	p, err := o.c.procs.Find(*s.Record.Process)
	if errors.Is(err, proc.ErrGone) {
		return s, nil
	}
	if err != nil {
		return s, err
	}
	o.watch(id, p, s.Record.DataDir, s.Record.LogFile)
	s.Running, s.Linked = true, datadir.LinkedKey(cl, o.c.o.key)
	return s, nil
}
