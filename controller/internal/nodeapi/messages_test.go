package nodeapi

import (
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

type fixedNodes struct {
	Clusters
	nodes []Node
}

func (fixedNodes) Pick(string) (*v1alpha1.Cluster, error) { return new(v1alpha1.Cluster), nil }
func (f fixedNodes) Nodes(*v1alpha1.Cluster) []Node       { return f.nodes }

func TestClientsReachANodeThatServes(t *testing.T) {
	t.Parallel()
	router := NewRouter(nil, fixedNodes{nodes: []Node{
		{ID: "joining", ClientAddr: "j", Changing: true},
		{ID: "down", ClientAddr: "d"},
		{ID: "leaving", ClientAddr: "l", Changing: true, Ready: true},
	}})
	for id, want := range map[string]string{"joining": "l", "removed": "l", "leaving": "l", "down": "d", "": ""} {
		if got := router.clientAddr("demo", id); got != want {
			t.Errorf("%q is reached at %q, want %q", id, got, want)
		}
	}
}
