package controller

import (
	"context"
	"sync"

	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// owners has the owner of each cluster in the store. It is safe for concurrent use, but owners are
// added and removed only with Controller.applyMu held, or before the API starts.
type owners struct{ byName sync.Map }

// find returns the owner of a cluster, or nil.
func (s *owners) find(cluster string) *owner {
	found, _ := s.byName.Load(cluster)
	o, _ := found.(*owner)
	return o
}

// of is like find, but returns an error if there is none.
func (s *owners) of(cluster string) (*owner, error) {
	if o := s.find(cluster); o != nil {
		return o, nil
	}
	return nil, v1alpha1.NotFound(v1alpha1.KindCluster, cluster)
}

// submit passes a request to the owner of a cluster, and returns the function that waits for its
// outcome.
func (s *owners) submit(cluster string, r supervise.Request) (wait func(context.Context) error) {
	o, err := s.of(cluster)
	if err != nil {
		return func(context.Context) error { return err }
	}
	return o.submit(r)
}

// requestAll passes a request to the owner of each cluster, waits for all of them, and returns the
// first error. A cluster that has been deleted is no error.
func (s *owners) requestAll(ctx context.Context, clusters []v1alpha1.Cluster, request func(*v1alpha1.Cluster) supervise.Request) (first error) {
	var waits []func(context.Context) error
	for i := range clusters {
		waits = append(waits, s.submit(clusters[i].Name, request(&clusters[i])))
	}
	for _, wait := range waits {
		if err := wait(ctx); first == nil && v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
			first = err
		}
	}
	return first
}

// ensure returns the owner of a cluster, and starts one if there is none.
func (s *owners) ensure(c *Controller, cluster string) *owner {
	o := s.find(cluster)
	if o == nil {
		o = newOwner(c, cluster)
		s.byName.Store(cluster, o)
		c.wg.Go(o.run)
	}
	return o
}

func (s *owners) remove(cluster string) { s.byName.Delete(cluster) }

// changed tells a cluster's owner, if it has one, that the cluster or its notes may have changed.
func (s *owners) changed(cluster string) {
	if o := s.find(cluster); o != nil {
		o.changed()
	}
}

// nodeView is what other goroutines may know about a node without asking its owner.
type nodeView struct {
	// listening has the address at which the node is reached.
	listening v1alpha1.NodeSpec
	// located is set once elsewhere is known.
	located, elsewhere bool
	// lives is also set while a process is being started.
	lives, alive, ready bool
	// keptDown is set if the node is held, halted, or killed by a fault.
	keptDown bool
	// isolated is set if a fault has paused the node or cut it off.
	isolated bool
	// changing is set if the node is joining or leaving.
	changing bool
	groups   []nodestatus.Group
}

// view returns the state of a node after the owner's last step. For a node that the owner does not
// know yet, it has only the address.
func (s *owners) view(cluster string, spec v1alpha1.NodeSpec) nodeView {
	if o := s.find(cluster); o != nil {
		if views := o.view.Load(); views != nil {
			if v, ok := (*views)[spec.ID]; ok {
				return v
			}
		}
	}
	return nodeView{listening: spec}
}

func (o *owner) publishView() {
	views := make(map[string]nodeView, len(o.cluster.Nodes))
	for id, n := range o.cluster.Nodes {
		v := nodeView{listening: n.Listening(), lives: n.Lives(), alive: n.Process != nil, ready: n.Ready(),
			keptDown: n.Hold != nil || n.Record.Halted != "" || n.Impact.KilledBy != "", isolated: n.Impact.Isolated,
			changing: o.cluster.Changing(id), groups: n.Report.Groups}
		v.elsewhere, v.located = n.Elsewhere()
		views[id] = v
	}
	o.view.Store(&views)
}
