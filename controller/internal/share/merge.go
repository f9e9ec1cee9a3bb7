package share

import (
	"errors"
	"slices"

	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/recorder"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Answer merges the copy that a peer has sent, and returns the response for that peer.
func (x *Exchanger) Answer(name string, theirs v1alpha1.Shared) (apiserver.Exchange, error) {
	mine, err := x.Copy(name)
	if err != nil {
		return apiserver.Exchange{}, err
	}
	response := apiserver.Exchange{Shared: mine}
	if err := x.merge(name, theirs); err != nil {
		response.Refused = err.Error()
		if errors.As(err, new(otherClusterError)) {
			response.Shared = v1alpha1.Shared{} // a controller of 0ee8579d would merge it
		}
	}
	return response, nil
}

// Copy returns what this controller tells other controllers about a cluster name: its copy of the
// cluster, the tombstones of deleted clusters with that name, and their cluster ids. The copy is
// left out if a node has a loopback address. Every machine has that address, so each controller that
// received the copy would start the node on its own machine.
func (x *Exchanger) Copy(name string) (s v1alpha1.Shared, err error) {
	// Read the cluster before the tombstones. A deletion first stores the tombstone and then
	// removes the cluster, so in the opposite order this function could miss both.
	cl, err := x.cluster(name)
	if err != nil {
		return s, err
	}
	if s.Deleted, err = x.o.Store.Tombstones(name); err != nil {
		return s, err
	}
	switch {
	case cl == nil || OnLoopback(&cl.Spec):
	case cl.DeletionTimestamp != nil:
		s.Deleted = plan.AddTombstone(s.Deleted, cl.UID, cl.Annotations[datadir.PurgeAnnotation] != "")
	default:
		s.Cluster = &v1alpha1.Cluster{TypeMeta: cl.TypeMeta, ObjectMeta: datadir.Written(cl), Spec: cl.Spec}
		s.Cluster.UID, s.Cluster.Generation = cl.UID, cl.Generation
		s.Cluster.CreationTimestamp = cl.CreationTimestamp
	}
	own := s
	if s.Cluster != nil {
		own.Cluster = cl // its status says which nodes are leaving
	}
	s.IDs, err = x.clusterIDs(name, own, "")
	return s, err
}

// OnLoopback reports whether a node has a loopback address. Such a cluster is not shared.
func OnLoopback(spec *v1alpha1.ClusterSpec) bool {
	return slices.ContainsFunc(spec.Nodes, v1alpha1.NodeSpec.IsLoopback)
}

// merge updates this controller's copy of a cluster from theirs, the copy of another controller. If
// theirs is newer but cannot be used, the error says why.
func (x *Exchanger) merge(name string, theirs v1alpha1.Shared) error {
	if theirs.Cluster != nil && (theirs.Cluster.Name != name || theirs.Cluster.UID == "") {
		return errors.New("the copy has another name or no uid")
	}
	// Usually the copies are equal and there is nothing to do. Check for that case before taking
	// ApplyMu, because a request to stop a node can hold ApplyMu for a second.
	mine, err := x.Copy(name)
	if err != nil || !plan.Unrelated(mine, theirs) && !hasNews(theirs, mine) {
		return err
	}
	x.o.ApplyMu.Lock()
	defer x.o.ApplyMu.Unlock()
	if mine, err = x.Copy(name); err != nil {
		return err
	}
	if plan.Unrelated(mine, theirs) {
		return otherClusterError{name}
	}
	m := plan.Merge(mine, theirs)
	if !slices.Equal(m.Deleted, mine.Deleted) {
		if err := x.o.Store.PutTombstones(name, m.Deleted); err != nil {
			return err
		}
	}
	if m.Delete {
		if err := x.o.Machine.Delete(name, m.Purge); err != nil {
			return err
		}
	}
	kept, lost := mine.Cluster, theirs.Cluster
	if m.Take {
		if err := x.o.Machine.Take(theirs.Cluster.Clone(), theirs.IDs[theirs.Cluster.UID], m.Deleted); err != nil {
			return err
		}
		kept, lost = lost, kept
	}
	// Warn about a conflict only if the winning copy (kept) is a valid update of the losing copy
	// (lost). If it is not, the controller with the losing copy refuses the update, so no change is
	// overridden.
	if m.Conflict && len(kept.ValidateUpdate(lost)) == 0 {
		x.o.Events.Warning(name, "", v1alpha1.EventConflict, "changed on two machines independently; one change was overridden, with this effect: %s; apply it again if you need it", recorder.ClusterChanges(lost, kept))
	}
	return nil
}

// hasNews reports whether a controller with the copy to has to act when it gets the copy from.
func hasNews(from, to v1alpha1.Shared) bool {
	m := plan.Merge(to, from)
	return m.Take || m.Delete || m.Conflict || !slices.Equal(m.Deleted, to.Deleted)
}

// LeaveTombstone stores the tombstone of a cluster that is being deleted.
func (x *Exchanger) LeaveTombstone(cl *v1alpha1.Cluster) error {
	if OnLoopback(&cl.Spec) {
		return nil
	}
	x.o.ApplyMu.Lock()
	defer x.o.ApplyMu.Unlock()
	s, err := x.Copy(cl.Name)
	if err != nil {
		return err
	}
	return x.o.Store.PutTombstones(cl.Name, s.Deleted)
}

// cluster returns the named cluster, or nil if there is none.
func (x *Exchanger) cluster(name string) (*v1alpha1.Cluster, error) {
	cl := new(v1alpha1.Cluster)
	err := x.o.Store.Get(store.Key{Kind: v1alpha1.KindCluster, Name: name}, cl)
	if errors.Is(err, store.ErrNotFound) {
		return nil, nil
	}
	return cl, err
}
