package controller

import (
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Scaled returns a cluster with other nodes, and stores nothing. It serves the route …/scale.
func (c *Controller) Scaled(name string, to v1alpha1.Scale) (*v1alpha1.Cluster, error) {
	cl, err := c.cluster(name)
	if err != nil {
		return nil, err
	}
	all, err := c.pickClusters("")
	if err != nil {
		return nil, err
	}
	var taken []int
	for _, other := range all {
		for _, n := range other.AllNodes() {
			if other.Name != name && c.isHere(n) {
				taken = append(taken, n.Ports().All()...)
			}
		}
	}
	err = cl.Scale(to, func(host string, port int) bool {
		n := v1alpha1.NodeSpec{Host: host}
		return !c.isHere(n) || !slices.Contains(taken, port) && portFree(c.procs, n, "tcp", port) == nil
	})
	if err != nil {
		return nil, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "%v", err)
	}
	if errs := cl.Validate(); len(errs) > 0 {
		return nil, v1alpha1.Invalid(v1alpha1.KindCluster, name, errs)
	}
	return cl, nil
}
