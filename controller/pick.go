package controller

import (
	"strings"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// pick returns the named cluster, or the default one if the name is empty.
func (c *Controller) pick(name string) (*v1alpha1.Cluster, error) {
	clusters, err := c.pickClusters(name)
	switch {
	case err != nil:
		return nil, err
	case len(clusters) == 0:
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "there is no cluster; apply one, or start the default one with wiberctl up")
	}
	return defaultOf(clusters)
}

// defaultOf returns the only one of the clusters, or else the one named default.
func defaultOf(clusters []v1alpha1.Cluster) (*v1alpha1.Cluster, error) {
	var names []string
	for i, cl := range clusters {
		if len(clusters) == 1 || cl.Name == manifests.DefaultCluster {
			return &clusters[i], nil
		}
		names = append(names, cl.Name)
	}
	return nil, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "there are several clusters (%s); choose one with --cluster, or ?cluster= in a URL", strings.Join(names, ", "))
}

// pickNode returns a node and its cluster. If the cluster name is empty, the cluster is the default
// one among those that have a node with this id.
func (c *Controller) pickNode(cluster, id string) (*v1alpha1.Cluster, v1alpha1.NodeSpec, error) {
	clusters, err := c.pickClusters(cluster)
	if err != nil {
		return nil, v1alpha1.NodeSpec{}, err
	}
	var with []v1alpha1.Cluster
	for _, cl := range clusters {
		if _, ok := nodeOf(&cl, id); ok {
			with = append(with, cl)
		}
	}
	if len(with) == 0 {
		return nil, v1alpha1.NodeSpec{}, v1alpha1.NotFound(v1alpha1.KindNode, id)
	}
	cl, err := defaultOf(with)
	if err != nil {
		return nil, v1alpha1.NodeSpec{}, err
	}
	spec, _ := nodeOf(cl, id)
	return cl, spec, nil
}

// nodeOf returns a node that the spec lists, or that is leaving.
func nodeOf(cl *v1alpha1.Cluster, id string) (v1alpha1.NodeSpec, bool) {
	all := v1alpha1.ClusterSpec{Nodes: cl.AllNodes()}
	return all.Node(id)
}

// pickClusters returns the named cluster, or all if the name is empty.
func (c *Controller) pickClusters(name string) ([]v1alpha1.Cluster, error) {
	if name == "" {
		clusters, _, err := store.List[v1alpha1.Cluster](c.store, v1alpha1.KindCluster, "")
		return clusters, err
	}
	cl, err := c.cluster(name)
	if err != nil {
		return nil, err
	}
	return []v1alpha1.Cluster{*cl}, nil
}

// applyDefault creates the default cluster.
func (c *Controller) applyDefault() ([]v1alpha1.Cluster, error) {
	if c.o.DefaultCluster == nil {
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonConflict, "there is no cluster yet; apply one first")
	}
	cl := c.o.DefaultCluster.Clone()
	if _, err := c.PutCluster(cl, false); err != nil {
		return nil, err
	}
	return []v1alpha1.Cluster{*cl}, nil
}
