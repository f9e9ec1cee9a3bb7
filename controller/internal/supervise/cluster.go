package supervise

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Options configure a Cluster.
type Options struct {
	// Executable is the controller's program, and Build identifies it as nodes do. Earlier are the
	// paths of the earlier programs that nodes may still be started with.
	Executable, Build string
	Earlier           []string
	// Key is the controller's key.
	Key datadir.KeyFile
	// Seed determines the jitter of back-offs.
	Seed uint64
}

// stage is where a Cluster is in its life.
type stage int

const (
	waiting  stage = iota // for Begin
	running               // it looks and acts
	deleting              // no process is left, and only Delete remains to be done
	ended                 // deleted or shut down; nothing happens any more
)

// Cluster is what a controller knows about a cluster. Only one goroutine may use it. The exported
// fields are for reading.
type Cluster struct {
	// Object is the Cluster object, with the status that was last saved.
	Object *v1alpha1.Cluster
	// Nodes has the nodes of the spec, those that are leaving, and others that may still have a process.
	Nodes map[string]*Node

	o     Options
	stage stage
	ids   []string // the keys of Nodes, sorted
	// settings is the SettingsHash of the spec.
	settings string
	rollout  rollout
	scaling  scaling
	notes    Notes
	// adoptedKey replaces the controller's key for this cluster, if it is not nil.
	adoptedKey *datadir.KeyFile
	reports    reports
	requests   []pending
	// specWriter is the id of the request whose SetStopped is in progress, or 0.
	specWriter uint64
	// looks counts the looks that have begun. It numbers them.
	looks   uint64
	end     ending
	healing healing
	random  rand.PCG
	faults  faults.Set
	// faultsDue is when the faults need the next step, or 0.
	faultsDue time.Duration
}

// New returns a Cluster whose first input must be Applied.
func New(o Options) *Cluster {
	return &Cluster{Nodes: map[string]*Node{}, o: o, reports: newReports(), random: *rand.NewPCG(o.Seed, 0)}
}

// Step records an input and returns what to do next. Every step plans from the whole state, so an
// extra Tick does no harm.
func (c *Cluster) Step(now Time, in Input) []Effect {
	s := &step{Cluster: c, now: now}
	in.record(s)
	if c.stage >= deleting {
		s.afterLastProcess()
		return slices.Concat(s.effects, s.replies)
	}
	c.scaling.update(s)
	for _, n := range c.all() {
		n.expireHold(now)
	}
	s.advanceRequests()
	s.stepFaults()
	s.actions = plan.Cluster(c.scaling.spec, s.state())
	if c.stage == running {
		c.scaling.submit(s)
		s.act()
		s.dropRemoved()
	}
	saves := append(s.saves(), s.saveRevisions()...)
	s.publish()
	switch {
	case c.stage != running:
	case c.Object.DeletionTimestamp != nil && s.allStopped():
		s.delete()
	default:
		for _, n := range c.all() {
			n.lookIfDue(s)
		}
	}
	return slices.Concat(saves, s.effects, s.replies, []Effect{WakeAt{s.nextWake()}})
}

// Ended reports whether the cluster was deleted or shut down. It then has no further effects.
func (c *Cluster) Ended() bool { return c.stage == ended }

// Clone returns an independent copy without requests. The results of tasks that are in progress
// never reach the copy, so it begins them again.
func (c *Cluster) Clone() *Cluster {
	d := *c
	d.requests, d.specWriter, d.scaling.inProgress = nil, 0, false
	d.ids = slices.Clone(c.ids)
	d.reports, d.faults = c.reports.clone(), c.faults.Clone()
	d.Nodes = make(map[string]*Node, len(c.Nodes))
	for id, n := range c.Nodes {
		d.Nodes[id] = n.clone()
	}
	return &d
}

// all returns the nodes, sorted by id.
func (c *Cluster) all() []*Node {
	nodes := make([]*Node, len(c.ids))
	for i, id := range c.ids {
		nodes[i] = c.Nodes[id]
	}
	return nodes
}

// jitter returns a number between -1 and 1.
func (c *Cluster) jitter() float64 { return 2*rand.New(&c.random).Float64() - 1 }

func (in Applied) record(s *step) {
	if s.stage >= deleting {
		return
	}
	old, object := s.Object, *in.Object
	s.Object, s.notes = &object, in.Notes
	same := old != nil && old.UID == object.UID
	if same {
		object.Status = old.Status
	}
	changed := !same || old.Generation != object.Generation
	if changed {
		s.settings = object.Spec.SettingsHash()
	}
	if old == nil {
		s.rollout.history, s.rollout.saved = in.Revisions, in.Revisions
	}
	for _, n := range s.updateNodes(in.Nodes) {
		if stored, ok := in.Stored[n.Spec.ID]; ok {
			n.restore(s, stored)
		}
	}
	if changed {
		s.scaling.update(s)
		s.revise(old)
		for _, n := range s.all() {
			n.specChanged(s)
		}
	}
	if object.DeletionTimestamp != nil {
		s.stopAll("the cluster is being deleted")
	}
}

// updateNodes gives each node its object and its part of the spec, and returns the new nodes.
func (s *step) updateNodes(objects []v1alpha1.Node) (added []*Node) {
	node := func(obj v1alpha1.Node) *Node {
		if s.Nodes[obj.Name] == nil {
			s.Nodes[obj.Name] = newNode(s.Object.Name, obj)
			s.reports.remember(obj)
			added = append(added, s.Nodes[obj.Name])
		}
		return s.Nodes[obj.Name]
	}
	for _, obj := range objects {
		n := node(obj)
		obj.Status = n.Object.Status
		n.Object = obj
	}
	for _, spec := range s.Object.Spec.Nodes {
		node(v1alpha1.Node{ObjectMeta: v1alpha1.ObjectMeta{Name: spec.ID}}).Spec = spec
	}
	if len(added) > 0 {
		s.ids = slices.Sorted(maps.Keys(s.Nodes))
	}
	return added
}

func (Begin) record(s *step) { s.stage = max(s.stage, running) }

func (Tick) record(*step) {}

// state returns the state of the cluster in the form that package plan needs.
func (s *step) state() plan.State {
	state := plan.State{Now: s.now.Mono, Down: s.end.why, Paused: s.Object.IsPaused(), Moving: s.scaling.moving(s), Fault: s.activeFault(),
		Nodes: make([]plan.Node, 0, len(s.ids))}
	for _, n := range s.all() {
		observed := n.state(s)
		s.scaling.addState(s, n, &observed)
		state.Nodes = append(state.Nodes, observed)
	}
	return state
}

// nextWake returns the earliest time at which something is due without a new input.
func (s *step) nextWake() time.Duration {
	at := s.now.Mono + resync
	if len(s.requests) > 0 {
		at = s.now.Mono + probeEvery // requests have time limits
	}
	consider := func(t time.Duration) {
		if t > s.now.Mono {
			at = min(at, t)
		}
	}
	consider(s.scaling.retryAt)
	consider(s.faultsDue)
	for _, n := range s.all() {
		consider(n.look.due)
		consider(n.backoff.until)
		consider(n.heldUntil)
		consider(n.Next.At)
		if n.Process != nil {
			consider(n.Process.liveness.killAt)
		}
	}
	return at
}
