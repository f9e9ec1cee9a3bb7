package controller

import (
	"context"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/explain"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// Explain says why a cluster, a node or a shard is in its state. It serves the routes …/why.
func (c *Controller) Explain(ctx context.Context, cluster, kind, name string) (*v1alpha1.Explanation, error) {
	if kind == v1alpha1.KindNode {
		cl, _, err := c.pickNode(cluster, name)
		if err != nil {
			return nil, err
		}
		cluster = cl.Name
	}
	v, err := viewOf(c, cluster)
	if err != nil {
		return nil, err
	}
	switch kind {
	case v1alpha1.KindCluster:
		return v.Whole(), nil
	case v1alpha1.KindShard:
		if err := explain.CheckShard(v.Cluster, name); err != nil {
			return nil, err
		}
		return v.Shard(name, v.Ask(ctx, c.o.nodes)), nil
	}
	if e := v.Node(name); e != nil {
		return e, nil
	}
	return nil, v1alpha1.NotFound(kind, name)
}

func viewOf(c *Controller, cluster string) (*explain.View, error) {
	cl, err := clusterView{c}.Pick(cluster)
	if err != nil {
		return nil, err
	}
	state, err := cloneOf(c, cl.Name)
	if err != nil {
		return nil, err
	}
	all, err := c.Clusters("")
	if err != nil {
		return nil, err
	}
	nodes, err := c.Nodes(cl.Name)
	if err != nil {
		return nil, err
	}
	events, err := c.Events(cl.Name, v1alpha1.ObjectReference{})
	if err != nil {
		return nil, err
	}
	now := timeOf(c.clock)
	return &explain.View{Now: now.Wall, Cluster: cl, Nodes: nodes.Items, Events: events.Items, Why: state.Why(now), Several: len(all.Items) > 1}, nil
}

// Plan returns what applying some clusters, topics and faults would do. It serves the route …/plan.
func (c *Controller) Plan(ctx context.Context, cluster string, objects []v1alpha1.Object) (*v1alpha1.Plan, error) {
	return explain.Plan(ctx, planSource{clusterView{c}}, cluster, objects, c.clock.Now())
}

// planSource implements explain.Source for a running controller.
type planSource struct{ clusterView }

func (s planSource) Preview(ctx context.Context, cl *v1alpha1.Cluster) (v1alpha1.ObjectPlan, error) {
	old, _ := s.Pick(cl.Name) // nil for a new cluster; putCluster reports other errors
	put, err := s.c.putCluster(cl, false, true)
	if err != nil {
		return v1alpha1.ObjectPlan{}, err
	}
	change, err := previewChange(ctx, s.c, old, cl)
	entry := change.Entry(put.Result)
	if old == nil {
		entry.Warnings = append(entry.Warnings, s.c.keptDataWarnings(cl)...)
	}
	return entry, err
}

func (s planSource) Topics(ctx context.Context, cl *v1alpha1.Cluster) ([]v1alpha1.Topic, error) {
	return s.c.awaitTopicList(cl)
}

func (s planSource) PreviewFault(ctx context.Context, cluster string, f *v1alpha1.Fault) (result string, warnings []string, err error) {
	f.UID = "" // as apply does
	put, err := s.c.PutFault(ctx, cluster, f, false, true)
	return put.Result, put.Warnings, err
}

// previewChange returns what would follow if cl replaced old, which is nil for a new cluster. After
// an error, the change has an empty preview.
func previewChange(ctx context.Context, c *Controller, old, cl *v1alpha1.Cluster) (change *explain.Change, err error) {
	change = &explain.Change{Old: old, New: cl}
	state := supervise.New(previewOptions(c.o))
	if old != nil {
		if state, err = cloneOf(c, cl.Name); err != nil {
			return change, err
		}
	}
	change.Preview = state.Preview(timeOf(c.clock), cl, locator(ctx, c.o))
	return change, nil
}

// cloneOf returns a copy of the state of a cluster's owner.
func cloneOf(c *Controller, cluster string) (clone *supervise.Cluster, err error) {
	o, err := c.owners.of(cluster)
	if err == nil {
		err = o.inspect(func(state *supervise.Cluster) { clone = state.Clone() })
	}
	return clone, err
}

func previewOptions(o Options) supervise.Options {
	return supervise.Options{Executable: o.Executable, Key: datadir.KeyFile{Key: o.key, Path: o.KeyFile}}
}

// locator returns the function with which a preview looks up hosts. A host that cannot be resolved
// counts as another machine.
func locator(ctx context.Context, o Options) func(host string) string {
	return func(host string) string {
		address, _ := o.ownAddress(ctx, host)
		return address
	}
}

func timeOf(clock timesvc.Clock) supervise.Time {
	return supervise.Time{Wall: clock.Now(), Mono: clock.Mono()}
}
