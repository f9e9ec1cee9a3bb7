package controller

import (
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// topicBackend gives Controller its methods for topics, consumer groups and messages. The alias
// keeps the embedded field unexported.
type topicBackend = nodeapi.Backend

// NodeAddr implements apiserver.Backend.
func (c *Controller) NodeAddr(cluster, id string) (string, error) {
	_, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return "", err
	}
	return nodeapi.Address(spec, spec.HTTPPort), nil
}

// clusterView is the controller as its parts see it. It implements nodeapi.Clusters,
// datadir.Nodes and share.Machine.
type clusterView struct{ c *Controller }

func (v clusterView) Pick(name string) (*v1alpha1.Cluster, error)  { return v.c.pick(name) }
func (v clusterView) List(name string) ([]v1alpha1.Cluster, error) { return v.c.pickClusters(name) }

func (v clusterView) Nodes(cl *v1alpha1.Cluster) (nodes []nodeapi.Node) {
	c := v.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, spec := range cl.Spec.Nodes {
		n := c.nodeLocked(key{cl.Name, spec.ID})
		nodes = append(nodes, nodeapi.Node{
			Addr:     nodeapi.Address(spec, spec.HTTPPort),
			Alive:    n.observed.Alive,
			Ready:    n.observed.Ready,
			Expected: n.observed.Alive || !spec.Stopped && c.heldLocked(n) == nil && n.observed.Halted == "",
			Groups:   n.groups,
		})
	}
	return nodes
}
