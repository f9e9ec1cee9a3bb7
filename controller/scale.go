package controller

import (
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Scaled returns a cluster with other nodes, and warnings about their ports. It stores nothing, and
// serves the route …/scale.
func (c *Controller) Scaled(name string, to v1alpha1.Scale) (*v1alpha1.Cluster, []string, error) {
	cl, err := c.cluster(name)
	if err != nil {
		return nil, nil, err
	}
	all, err := c.pickClusters("")
	if err != nil {
		return nil, nil, err
	}
	var taken []int
	for _, other := range all {
		for _, n := range other.AllNodes() {
			if other.Name != name && c.isHere(n) {
				taken = append(taken, n.Ports().All()...)
			}
		}
	}
	warnings, err := cl.Scale(to, func(host string, port int) bool {
		n := v1alpha1.NodeSpec{Host: host}
		return !c.isHere(n) || !slices.Contains(taken, port) && portFree(c.procs, n, "tcp", port) == nil
	})
	if err != nil {
		return nil, nil, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "%v", err)
	}
	if errs := cl.Validate(); len(errs) > 0 {
		return nil, nil, v1alpha1.Invalid(v1alpha1.KindCluster, name, errs)
	}
	return cl, warnings, nil
}

// scaleElsewhere returns what the page shows instead of its buttons that add and remove nodes, or ""
// if it should have them. The page starts no Pod, and a followed file would undo its change.
func scaleElsewhere(f *File) string {
	switch {
	case f == nil:
		return ""
	case f.StatefulSet != nil:
		return `The nodes follow the replicas of their StatefulSet. To add or remove nodes, use "kubectl scale".`
	}
	return "The controller follows a manifest file. To add or remove nodes, edit that file."
}
