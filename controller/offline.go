package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/dataroot"
	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/explain"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// Plan returns what would happen if a controller were started with o, and documents were applied.
// It starts and writes nothing: it reads the cluster files in o.State, and asks the nodes that are
// running. So it does not know about holds and halted nodes. Topics that name no cluster belong to
// cluster, if that is not empty. The documents are modified, and warnings says how.
func Plan(ctx context.Context, o Options, cluster string, documents []manifests.Document) (plan *v1alpha1.Plan, warnings []string, err error) {
	if o, err = o.withDefaults(); err != nil {
		return nil, nil, err
	}
	defer o.Processes.Close()
	s, err := newOffline(o)
	if err != nil {
		return nil, nil, err
	}
	warnings = manifests.Place(documents, s.clusters, proc.PortFree)
	objects := make([]v1alpha1.Object, len(documents))
	for i, d := range documents {
		objects[i] = d.Object
	}
	plan, err = explain.Plan(ctx, s, cluster, objects, o.Clock.Now())
	return plan, warnings, err
}

// offline implements explain.Source and nodeapi.Clusters without a running controller.
type offline struct {
	o        Options
	clusters []v1alpha1.Cluster
}

func newOffline(o Options) (s *offline, err error) {
	if o.key, err = clusterkey.Read(o.KeyFile); errors.Is(err, fs.ErrNotExist) {
		o.key, err = clusterkey.New([clusterkey.Bytes]byte{}) // a controller would create one
	}
	if err != nil {
		return nil, err
	}
	if o.nodes == nil {
		o.nodes = nodeapi.NewHTTP(access.LoginAs(access.Admin, o.key.Password), o.key.ClientTLS())
	}
	s = &offline{o: o}
	s.clusters, err = datadir.ReadClusters(o.State)
	return s, err
}

func (s *offline) List(string) ([]v1alpha1.Cluster, error) { return s.clusters, nil }

func (s *offline) Pick(name string) (*v1alpha1.Cluster, error) {
	if name == "" && len(s.clusters) > 0 {
		return defaultOf(s.clusters)
	}
	if i := slices.IndexFunc(s.clusters, func(cl v1alpha1.Cluster) bool { return cl.Name == name }); i >= 0 {
		return &s.clusters[i], nil
	}
	return nil, v1alpha1.NotFound(v1alpha1.KindCluster, cmp.Or(name, manifests.DefaultCluster))
}

func (s *offline) Nodes(cl *v1alpha1.Cluster) (nodes []nodeapi.Node) {
	for _, n := range cl.Spec.Nodes {
		nodes = append(nodes, nodeapi.Node{ID: n.ID, Addr: nodeapi.Address(n, n.HTTPPort), Alive: true})
	}
	return nodes
}

func (s *offline) Topics(ctx context.Context, cl *v1alpha1.Cluster) ([]v1alpha1.Topic, error) {
	return nodeapi.NewLists(nodeapi.NewRouter(s.o.nodes, s), s.o.Clock).Topics(ctx, cl)
}

func (s *offline) Preview(ctx context.Context, cl *v1alpha1.Cluster) (v1alpha1.ObjectPlan, error) {
	old, _ := s.Pick(cl.Name) // nil for a new cluster
	if old == nil || cl.Spec.DataRoot != old.Spec.DataRoot {
		cl.Spec.DataRoot = dataroot.Resolve(cl.Spec.DataRoot)
	}
	errs, result := append(cl.ValidateStored(), cl.ValidateAmong(s.clusters)...), store.Created
	if old != nil {
		cl.KeepRolloutAnnotations(old)
		errs = append(errs, cl.ValidateUpdate(old)...)
	}
	if len(errs) > 0 {
		return v1alpha1.ObjectPlan{}, v1alpha1.Invalid(v1alpha1.KindCluster, cl.Name, errs)
	}
	running := map[string]nodestatus.Status{}
	for _, r := range (&explain.View{Cluster: cmp.Or(old, cl)}).Ask(ctx, s.o.nodes) {
		if r.Err == nil {
			running[r.Node] = r.Status
		}
	}
	options, now := previewOptions(s.o), timeOf(s.o.Clock)
	state := supervise.New(options)
	if old != nil || len(running) > 0 {
		state = supervise.Suppose(options, now, cmp.Or(old, cl), running)
	}
	if old == nil {
		cl.SetLayoutRequest(v1alpha1.LayoutRequest{})
	} else if err := requestLayout(ctx, s.o.nodes, state, cl, len(running) == 0 && !datadir.Exists(old.Spec.DataRoot)); err != nil {
		return v1alpha1.ObjectPlan{}, err
	} else if result = store.Unchanged; len(manifests.Changes(old.Spec, cl.Spec))+len(manifests.Changes(datadir.Written(old), datadir.Written(cl))) > 0 {
		result = store.Configured
	}
	change := explain.Change{Old: old, New: cl, Preview: state.Preview(now, cl, locator(ctx, s.o))}
	entry := change.Entry(string(result))
	for _, a := range entry.Actions {
		n, _ := nodeOf(cl, a.Node)
		if a.Action == v1alpha1.ActionStart && a.Host == "" {
			entry.Blocked = append(entry.Blocked, s.portsInUse(n)...)
		}
	}
	return entry, nil
}

func (s *offline) portsInUse(n v1alpha1.NodeSpec) (reasons []string) {
	for _, port := range n.Ports().All() {
		if err := s.o.Processes.CheckPort("tcp", nodeapi.Address(n, port)); err != nil {
			reasons = append(reasons, fmt.Sprintf("%s: %v", n.ID, err))
		}
	}
	return reasons
}
