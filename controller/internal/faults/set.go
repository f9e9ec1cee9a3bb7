// Package faults has the controller's Fault objects, which exist only in memory.
//
// A Set has the faults of one cluster. It decides which requests the nodes get, and has no goroutine,
// clock or network; package supervise drives it, and kills the processes. A Board has copies of all
// objects for the API. The package does not enforce faults: the nodes do, each on a lease.
//
// Invariants, which the stories of package supervise check:
//
//	A node has at most one request per fault in progress, so a renewal never overtakes the release.
//	A fault is Active only after every running node has confirmed its part.
//	A fault is Healed only after every node has released its part, has exited, or has lost its lease.
//
// Start reading at Set.Step.
package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	// MaxLive is the number of faults that a cluster may have at a time.
	MaxLive = 64
	// A healed fault is kept for keepHealed, so that users can read its hits. At most maxHealed are.
	keepHealed = 5 * time.Minute
	maxHealed  = 32

	// lease is how long a node keeps a fault after a request, which is repeated after renewEvery.
	lease      = 5 * time.Second
	renewEvery = time.Second
	// RequestTimeout limits a request to a node. A failed one is repeated after retryAfter.
	RequestTimeout = 2 * time.Second
	retryAfter     = 100 * time.Millisecond
	// confirmWithin is how long a fault may be Pending. It is withdrawn afterwards.
	confirmWithin = 10 * time.Second
)

// Set has the faults of a cluster, oldest first. The zero value is empty. Only one goroutine may use it.
type Set struct{ faults []*Fault }

// Node is the state of a node.
type Node struct {
	// Process identifies the node's process. It is empty if there is none.
	Process string
	// Starting is set while a process is being started.
	Starting bool
}

// Request is a request to a node. Its outcome must be passed to Set.Answered.
type Request struct {
	UID, Node, Process string
	// Part is what the node must enforce, or nil if it must release the fault.
	Part *v1alpha1.Fault
}

// Answer is the outcome of a Request.
type Answer struct {
	Request
	Hits int64
	// Failure is empty if the request has succeeded. Refused is set if repeating it cannot help.
	Failure string
	Refused bool
}

// Event is the start or the end of a fault.
type Event struct {
	Object  *v1alpha1.Fault
	Type    v1alpha1.EventType
	Reason  string
	Message string
}

// Step advances all faults. nodes returns the state of a node. wake is the time of the next step,
// or 0.
func (s *Set) Step(now time.Duration, nodes func(id string) Node) (requests []Request, events []Event, wake time.Duration) {
	for _, f := range s.faults {
		if f.Healed() {
			continue
		}
		if e, ok := f.advance(now, nodes); ok {
			events = append(events, e)
		}
		requests = append(requests, f.requests(now, nodes)...)
	}
	s.prune(now)
	for _, f := range s.faults {
		if at := f.wake(now); wake == 0 || at < wake {
			wake = at
		}
	}
	return requests, events, wake
}

// prune removes the healed faults that were deleted, are old, or are too many.
func (s *Set) prune(now time.Duration) {
	excess := len(s.faults) - len(s.Live()) - maxHealed
	s.faults = slices.DeleteFunc(s.faults, func(f *Fault) bool {
		gone := f.Healed() && (f.deleted || excess > 0 || now >= f.endsAt+keepHealed)
		if gone {
			excess--
		}
		return gone
	})
}

// Answered records the outcome of a request.
func (s *Set) Answered(now time.Duration, a Answer) {
	if i := slices.IndexFunc(s.faults, func(f *Fault) bool { return f.object.UID == a.UID }); i >= 0 {
		s.faults[i].answered(now, a)
	}
}

// Add adds a fault from New. It replaces a healed one of the same name.
func (s *Set) Add(f *Fault) {
	s.faults = append(slices.DeleteFunc(s.faults, func(old *Fault) bool { return old.Name() == f.Name() }), f)
}

// Find returns the fault with a name, or nil.
func (s *Set) Find(name string) *Fault {
	if i := slices.IndexFunc(s.faults, func(f *Fault) bool { return f.Name() == name }); i >= 0 {
		return s.faults[i]
	}
	return nil
}

// All returns all faults. The caller must not change the slice, which is valid until the next change.
func (s *Set) All() []*Fault { return s.faults }

// Live returns the faults that have not healed.
func (s *Set) Live() []*Fault { return slices.DeleteFunc(slices.Clone(s.faults), (*Fault).Healed) }

// Impact is what the faults mean for the supervision of one node.
type Impact struct {
	// KilledBy is the fault that keeps the node down for longest, or "". Until is its end, and
	// UntilWall the same on the wall clock.
	KilledBy  string
	Until     time.Duration
	UntilWall time.Time
	// Target is the name of a fault that may make the node look hung, or "". It is kept for the
	// length of a lease after the fault, so that the next probes find the node recovered.
	Target string
	// Isolated is set if the node is paused or partitioned, so that requests should go to others.
	Isolated bool
}

// Impact returns the effects of all faults on a node.
func (s *Set) Impact(now time.Duration, node string) (im Impact) {
	for _, f := range s.faults {
		switch action := f.object.Spec.Action; {
		case !slices.Contains(f.object.Status.Nodes, node):
		case action == v1alpha1.FaultKill:
			if f.ended == "" && f.endsAt > im.Until {
				im.KilledBy, im.Until, im.UntilWall = f.Name(), f.endsAt, f.object.Status.EndsAt.Time
			}
		case !f.Healed() || now < f.endsAt+lease:
			im.Target = cmp.Or(im.Target, f.Name())
			im.Isolated = im.Isolated || !f.Healed() && (action == v1alpha1.FaultPause || action == v1alpha1.FaultPartition)
		}
	}
	return im
}

// MajorityWarnings returns a warning if no node could lead once f is added to the faults. running has
// the voters that have a process, and voters is the number of all.
func (s *Set) MajorityWarnings(f *Fault, running []string, voters int) []string {
	down, cut := map[string]bool{}, map[[2]string]bool{}
	add := func(f *Fault) (matters bool) {
		for _, p := range f.parts {
			switch p.spec.Action {
			case v1alpha1.FaultKill, v1alpha1.FaultPause, v1alpha1.FaultFullDisk:
				down[p.node], matters = true, true
			case v1alpha1.FaultPartition:
				for _, peer := range p.spec.Peers {
					cut[[2]string{p.node, peer}], cut[[2]string{peer, p.node}], matters = true, true, true
				}
			}
		}
		return matters
	}
	if !add(f) {
		return nil
	}
	for _, other := range s.Live() {
		add(other)
	}
	most := 0
	for _, leader := range running {
		reached := 0
		for _, id := range running {
			if !down[leader] && !down[id] && !cut[[2]string{leader, id}] {
				reached++
			}
		}
		most = max(most, reached)
	}
	if most > voters/2 {
		return nil
	}
	return []string{fmt.Sprintf("with fault %s the cluster has no majority: %d of %d nodes can work together; publishes fail until it heals", f.Name(), most, voters)}
}

// Clone returns an independent copy.
func (s *Set) Clone() Set {
	var d Set
	for _, f := range s.faults {
		g := *f
		g.parts = slices.Clone(f.parts)
		d.faults = append(d.faults, &g)
	}
	return d
}

// New returns a fault that begins now, or the reason why the cluster does not accept it. object must be
// valid and have a UID. leader is the node that its LeaderOf selects.
func New(cl *v1alpha1.Cluster, object *v1alpha1.Fault, leader string, wall time.Time, now time.Duration) (*Fault, error) {
	if err := Allowed(cl, object.Name); err != nil {
		return nil, err
	}
	var ids []string
	for _, n := range cl.AllNodes() {
		ids = append(ids, n.ID)
	}
	specs, targets, err := object.Spec.PerNode(ids, leader)
	if errs, ok := err.(v1alpha1.FieldErrors); ok {
		return nil, v1alpha1.Invalid(v1alpha1.KindFault, object.Name, errs)
	} else if err != nil {
		return nil, err
	}
	d := object.Spec.Duration.Duration()
	f := &Fault{object: *object.Clone(), beganAt: now, endsAt: now + d}
	f.object.ObjectMeta = v1alpha1.ObjectMeta{Name: object.Name, Namespace: cl.Name, UID: object.UID, Generation: 1,
		CreationTimestamp: v1alpha1.Time{Time: wall}, Labels: f.object.Labels, Annotations: f.object.Annotations}
	f.object.Status = v1alpha1.FaultStatus{Phase: v1alpha1.FaultPending, Nodes: targets, EndsAt: v1alpha1.MicroTime{Time: wall.Add(d)}}
	for _, id := range slices.Sorted(maps.Keys(specs)) {
		f.parts = append(f.parts, part{node: id, spec: specs[id]})
	}
	return f, nil
}

// Allowed returns an error unless the cluster allows faults. name is that of the fault.
func Allowed(cl *v1alpha1.Cluster, name string) error {
	if cl.Spec.AllowFaults {
		return nil
	}
	return v1alpha1.Conflict(v1alpha1.KindFault, name, fmt.Sprintf(
		`cluster %s does not allow faults; set spec.allowFaults, which restarts its nodes: wiberctl patch cluster %[1]s -p '{"spec":{"allowFaults":true}}'`, cl.Name))
}
