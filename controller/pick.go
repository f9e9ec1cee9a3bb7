package controller

import (
	"strings"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// pick returns the named cluster, or the only one if the name is empty.
func (c *Controller) pick(name string) (*v1alpha1.Cluster, error) {
	clusters, err := c.pickClusters(name)
	switch {
	case err != nil:
		return nil, err
	case len(clusters) == 0:
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonNotFound, "there is no cluster; apply one, or start the default one with wiberctl up")
	case len(clusters) > 1:
		return nil, severalClusters(clusters)
	}
	return &clusters[0], nil
}

func severalClusters(clusters []v1alpha1.Cluster) error {
	var names []string
	for _, cl := range clusters {
		names = append(names, cl.Name)
	}
	return v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "there are several clusters (%s); choose one with --cluster, or ?cluster= in a URL", strings.Join(names, ", "))
}

// pickNode returns a node and its cluster. The cluster name may be empty if only one cluster has a
// node with this id.
func (c *Controller) pickNode(cluster, id string) (*v1alpha1.Cluster, v1alpha1.NodeSpec, error) {
	clusters, err := c.pickClusters(cluster)
	if err != nil {
		return nil, v1alpha1.NodeSpec{}, err
	}
	var with []v1alpha1.Cluster
	for _, cl := range clusters {
		if _, ok := cl.Spec.Node(id); ok {
			with = append(with, cl)
		}
	}
	switch len(with) {
	case 0:
		return nil, v1alpha1.NodeSpec{}, v1alpha1.NotFound(v1alpha1.KindNode, id)
	case 1:
		spec, _ := with[0].Spec.Node(id)
		return &with[0], spec, nil
	}
	return nil, v1alpha1.NodeSpec{}, severalClusters(with)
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
