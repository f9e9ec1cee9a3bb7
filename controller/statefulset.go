package controller

import (
	"context"
	"fmt"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/statefulset"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// StatefulSet is a Kubernetes StatefulSet whose Pods are the nodes of a cluster.
type StatefulSet struct {
	// Name is its name. The cluster's spec.nodeTemplate must have the id NAME-{ordinal}.
	Name string
	// APIServer is the host:port of Kubernetes' API.
	APIServer string
	// Account is the folder with the files ca.crt, namespace and token of a service account. The
	// account must be allowed to get the StatefulSet's scale.
	Account string
}

// follow returns a follower of the StatefulSet, which does not run yet.
func (s *StatefulSet) follow(c *Controller) (*statefulset.Follower, error) {
	api, err := statefulset.NewAPI(s.APIServer, s.Account, s.Name)
	if err != nil {
		return nil, s.wrap(err)
	}
	context.AfterFunc(c.ctx, api.Close)
	return statefulset.New(c.ctx, statefulset.Options{
		Name: s.Name, Replicas: api.Replicas, Controller: podScaler{c}, Events: c.events, Clock: c.clock, Logger: c.log,
	}), nil
}

func (s *StatefulSet) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("controller: follow StatefulSet %s: %w", s.Name, err)
}

// podScaler implements statefulset.Controller.
type podScaler struct{ c *Controller }

func (p podScaler) Cluster(name string) (*v1alpha1.Cluster, error) { return p.c.cluster(name) }

// Put does not look for other controllers first. Pods have none, and the search could outlast their
// preStop pause.
func (p podScaler) Put(cl *v1alpha1.Cluster) error {
	_, err := p.c.putCluster(cl, false, false)
	return err
}

func (p podScaler) Layout(ctx context.Context, cl *v1alpha1.Cluster) (newest *nodestatus.Layout) {
	layoutc := make(chan *nodestatus.Layout)
	for _, n := range cl.Spec.Nodes {
		go func() {
			st, err := p.c.o.nodes.Status(ctx, nodeapi.Address(n, n.HTTPPort))
			if err != nil || st.Cluster != cl.Name {
				st.Layout = nil
			}
			layoutc <- st.Layout
		}()
	}
	for range cl.Spec.Nodes {
		if l := <-layoutc; l != nil && (newest == nil || l.Newer(newest)) {
			newest = l
		}
	}
	return newest
}
