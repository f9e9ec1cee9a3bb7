package controller

import (
	"context"

	"github.com/wiber/wiber/controller/internal/explain"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Explain says why a cluster, a node or a shard is in its state. It serves the routes …/why.
func (c *Controller) Explain(ctx context.Context, cluster, kind, name string) (*v1alpha1.Explanation, error) {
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
	all, err := c.Clusters("")
	if err != nil {
		return nil, err
	}
	nodes, err := c.Nodes(cl.Name)
	if err != nil {
		return nil, err
	}
	events, err := c.Events(cl.Name, v1alpha1.ObjectReference{})
	return &explain.View{Now: c.clock.Now(), Cluster: cl, Nodes: nodes.Items, Events: events.Items, Several: len(all.Items) > 1}, err
}

// Plan returns what applying some clusters and topics would do. It serves the route …/plan.
func (c *Controller) Plan(ctx context.Context, cluster string, objects []v1alpha1.Object) (*v1alpha1.Plan, error) {
	return explain.Plan(ctx, planSource{clusterView{c}}, cluster, objects, c.clock.Now())
}

// planSource implements explain.Source for a running controller.
type planSource struct{ clusterView }

func (s planSource) Preview(_ context.Context, cl *v1alpha1.Cluster) (v1alpha1.ObjectPlan, error) {
	put, err := s.c.PutCluster(cl, true)
	return v1alpha1.ObjectPlan{Result: put.Result, Warnings: put.Warnings}, err
}

func (s planSource) Topics(ctx context.Context, cl *v1alpha1.Cluster) ([]v1alpha1.Topic, error) {
	return s.c.awaitTopicList(cl)
}
