// Package statefulset keeps the nodes of a Cluster equal to the Pods of a Kubernetes StatefulSet. It
// only changes the Cluster's list of nodes, as a user would. The controller submits the layout, and
// nothing is ever written to Kubernetes.
//
// Invariants, with their tests:
//   - TestZeroIsIgnored: stopping all Pods removes no node.
//   - TestFileDoesNotScale: the file's nodes only form the cluster, even while the count is unknown.
//   - TestUserChangeHolds: nodes that a user has chosen stay until the count changes.
//
// Start reading at Follower.step.
package statefulset

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/nodestatus"
)

// interval is the time between two requests to the API server. The Pods' preStop pause must be longer.
const interval = time.Second

// Controller is what a Follower needs from the controller.
type Controller interface {
	// Cluster returns a stored cluster.
	Cluster(name string) (*v1alpha1.Cluster, error)
	// Put applies a cluster. Applying it again submits its layout, if the nodes have another one.
	Put(cl *v1alpha1.Cluster) error
	// Layout returns the newest layout that the nodes report, or nil.
	Layout(ctx context.Context, cl *v1alpha1.Cluster) *nodestatus.Layout
}

// Events records events about a cluster.
type Events interface {
	Normal(cluster, node, reason, format string, args ...any)
	Warning(cluster, node, reason, format string, args ...any)
}

// Options configure a Follower. All fields are required.
type Options struct {
	// Name is the name of the StatefulSet, and Replicas reads its replica count.
	Name       string
	Replicas   func(context.Context) (int, error)
	Controller Controller
	Events     Events
	Clock      timesvc.Clock
	Logger     *slog.Logger
}

// Follower follows one StatefulSet. Apply may be called while Run runs.
type Follower struct {
	o Options

	mu      sync.Mutex // held from reading the stored cluster to writing it
	cluster string     // the name of the cluster whose nodes are the Pods
	count   int        // the last replica count other than 0, or 0 if there was none
	phase   phase

	// Only Run uses these: the kind of the last problem that was reported, or "".
	readProblem, scaleProblem string
}

// phase is how far the cluster has followed the count.
type phase int

const (
	unknown  phase = iota // there is no count, and no node has reported the layout
	changed               // the spec does not have the count yet
	applied               // the spec has it, but the nodes may have another layout
	followed              // nothing is left to do until the count changes
)

// New returns a Follower. It tries to read the count, so that the cluster is created with it.
func New(ctx context.Context, o Options) *Follower {
	f := &Follower{o: o}
	if count, err := f.read(ctx); err == nil && count > 0 { // Run reports errors
		f.count, f.phase = count, changed
	}
	return f
}

// Apply calls put with a cluster of the controller's file. If its nodes are the StatefulSet's Pods,
// put gets a copy with the current nodes instead of the file's.
func (f *Follower) Apply(cl *v1alpha1.Cluster, put func(*v1alpha1.Cluster) error) error {
	if !f.hasPods(cl) {
		return put(cl)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cluster, cl = cl.Name, cl.Clone()
	switch stored, err := f.o.Controller.Cluster(cl.Name); {
	case err == nil:
		setNodes(cl, stored.Spec.Nodes)
	case v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound:
		return err
	case f.count > 0:
		cl.ScaleTemplate(f.count)
	}
	return put(cl)
}

// Check returns an error unless Apply has seen the StatefulSet's cluster.
func (f *Follower) Check() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cluster == "" {
		return f.noTemplate()
	}
	return nil
}

func (f *Follower) noTemplate() error {
	return fmt.Errorf("the file needs a cluster whose spec.nodeTemplate.id is %s-{ordinal}", f.o.Name)
}

func (f *Follower) hasPods(cl *v1alpha1.Cluster) bool {
	return cl.Spec.NodeTemplate.Node(0).ID == f.o.Name+"-0"
}

// Run follows the StatefulSet until ctx ends.
func (f *Follower) Run(ctx context.Context) {
	ticker := f.o.Clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		f.step(ctx)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
	}
}

func (f *Follower) step(ctx context.Context) {
	count, err := f.read(ctx)
	if ctx.Err() != nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.reportLocked(&f.readProblem, kindOf(err), err)
	} else {
		f.noteCountLocked(count)
	}
	if f.phase == followed {
		return
	}
	if err := f.scaleLocked(ctx); err == nil {
		f.scaleProblem = ""
	} else if ctx.Err() == nil {
		f.reportLocked(&f.scaleProblem, err.Error(), err)
	}
}

func (f *Follower) read(ctx context.Context) (int, error) {
	count, err := f.o.Replicas(ctx)
	if err == nil && count > v1alpha1.MaxNodes {
		return 0, errTooMany
	}
	return count, err
}

var errTooMany = fmt.Errorf("it has more than %d replicas", v1alpha1.MaxNodes)

// kindOf groups the errors of read. The texts of network errors vary during one outage.
func kindOf(err error) string {
	if errors.As(err, new(*refusedError)) || err == errTooMany {
		return err.Error()
	}
	return "unreachable"
}

func (f *Follower) noteCountLocked(count int) {
	isNew := count != 0 && count != f.count
	if isNew {
		f.count, f.phase = count, changed
	}
	if isNew || f.readProblem != "" {
		f.readProblem = ""
		f.o.Logger.Info("read the StatefulSet", "name", f.o.Name, "replicas", count)
		f.o.Events.Normal(f.cluster, "", v1alpha1.EventStatefulSet, "StatefulSet %s has replicas: %d", f.o.Name, count)
	}
}

// scaleLocked takes the next step towards the phase followed.
func (f *Follower) scaleLocked(ctx context.Context) error {
	cl, err := f.o.Controller.Cluster(f.cluster)
	if err != nil {
		return err
	}
	if !f.hasPods(cl) {
		return f.noTemplate()
	}
	had := cl.Spec.Nodes
	cl.ScaleTemplate(f.count)
	switch f.phase {
	case changed:
		return f.putLocked(cl, applied)
	case applied:
		if !sameIDs(had, cl.Spec.Nodes) { // a user has scaled the cluster since
			f.phase = followed
			return nil
		}
	case unknown:
		cl.Spec.Nodes = had
	}
	layout := f.o.Controller.Layout(ctx, cl)
	if layout == nil {
		return nil
	}
	wanted := specsOf(layout.Wanted())
	if sameIDs(wanted, had) {
		f.phase = followed
		return nil
	}
	// Asking the nodes took time, in which a user may have changed the cluster.
	if now, err := f.o.Controller.Cluster(f.cluster); err != nil || now.Generation != cl.Generation {
		return err
	}
	if f.phase == applied {
		return f.putLocked(cl, applied)
	}
	setNodes(cl, wanted) // otherwise the next change of the file would submit its nodes
	return f.putLocked(cl, followed)
}

func (f *Follower) putLocked(cl *v1alpha1.Cluster, next phase) error {
	cl.ResourceVersion = "" // it changes with every status
	err := f.o.Controller.Put(cl)
	if err == nil {
		f.phase = next
	}
	return err
}

// reportLocked reports a problem, unless the last one was of the same kind.
func (f *Follower) reportLocked(last *string, kind string, err error) {
	if *last != kind {
		*last = kind
		f.o.Logger.Warn("cannot follow the StatefulSet; retrying", "name", f.o.Name, "err", err)
		f.o.Events.Warning(f.cluster, "", v1alpha1.EventStatefulSet, "cannot follow StatefulSet %s: %v", f.o.Name, err)
	}
}

// setNodes gives cl the nodes with these ids. Their settings come from cl, as far as it has them.
func setNodes(cl *v1alpha1.Cluster, nodes []v1alpha1.NodeSpec) {
	nodes = slices.Clone(nodes)
	for i, n := range nodes {
		if listed, ok := cl.Spec.Node(n.ID); ok {
			nodes[i] = listed
		} else if derived, ok := cl.Spec.NodeTemplate.Find(n.ID); ok {
			nodes[i] = derived
		}
	}
	cl.Spec.Nodes, cl.Spec.ReplicationFactor = nodes, len(nodes)
}

func specsOf(addresses []nodestatus.NodeAddress) (nodes []v1alpha1.NodeSpec) {
	for _, a := range addresses {
		nodes = append(nodes, v1alpha1.NodeSpec{ID: a.ID, Host: a.Host, Port: a.Port, PeerPort: a.PeerPort, HTTPPort: a.HTTPPort, KafkaPort: a.KafkaPort,
			KafkaInternalPort: a.KafkaInternalPort, KafkaAdvertise: a.KafkaAdvertise})
	}
	return nodes
}

func sameIDs(a, b []v1alpha1.NodeSpec) bool {
	other := v1alpha1.ClusterSpec{Nodes: b}
	return len(a) == len(b) && !slices.ContainsFunc(a, func(n v1alpha1.NodeSpec) bool {
		_, ok := other.Node(n.ID)
		return !ok
	})
}
