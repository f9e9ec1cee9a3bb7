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
	cl, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return "", err
	}
	return httpAddress(c.owners.view(cl.Name, spec).listening), nil
}

// clusterView is the controller as its parts see it. It implements nodeapi.Clusters,
// datadir.Nodes and share.Machine.
type clusterView struct{ c *Controller }

func (v clusterView) Pick(name string) (*v1alpha1.Cluster, error)  { return v.c.pick(name) }
func (v clusterView) List(name string) ([]v1alpha1.Cluster, error) { return v.c.pickClusters(name) }

func (v clusterView) Nodes(cl *v1alpha1.Cluster) (nodes []nodeapi.Node) {
	for _, spec := range cl.AllNodes() {
		n := v.c.owners.view(cl.Name, spec)
		nodes = append(nodes, nodeapi.Node{ID: spec.ID, Changing: n.changing, Addr: httpAddress(n.listening), Alive: n.alive, Ready: n.ready && !n.isolated,
			ClientAddr: nodeapi.Address(n.listening, n.listening.Port), Expected: n.alive || !spec.Stopped && !n.keptDown, Groups: n.groups})
	}
	return nodes
}
