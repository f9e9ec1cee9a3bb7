package faults

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Fault is a fault with the state of its leases.
type Fault struct {
	// object's slices and maps are replaced, never changed.
	object v1alpha1.Fault
	parts  []part // sorted by node
	// endsAt is the planned end, until it is set to the time at which the fault has healed.
	beganAt, endsAt time.Duration
	// ended says why the fault has ended. It is Healed when the nodes have released it.
	ended   string
	deleted bool
	err     error // why it was withdrawn
}

// part is what one node enforces.
type part struct {
	node string
	spec v1alpha1.FaultSpec
	hits int64
	// confirmed is the process that has confirmed the part; for Kill, the last one that was seen.
	confirmed string
	// leasedUntil is the latest time at which the node may still have the part.
	leasedUntil time.Duration
	inProgress  bool
	due         time.Duration // of the next request
	failure     string        // of the last request
}

// Name returns the name of the object.
func (f *Fault) Name() string { return f.object.Name }

// Pending reports whether a running node has yet to confirm the fault.
func (f *Fault) Pending() bool { return f.object.Status.Phase == v1alpha1.FaultPending }

// Healed reports whether no node has the fault any more.
func (f *Fault) Healed() bool { return f.object.Status.Phase == v1alpha1.FaultHealed }

// Ending reports whether the fault has ended, but has not healed yet.
func (f *Fault) Ending() bool { return f.ended != "" && !f.Healed() }

// Err returns why the fault was withdrawn before it became active, or nil.
func (f *Fault) Err() error { return f.err }

// Nodes returns the nodes that enforce a part of the fault.
func (f *Fault) Nodes() (ids []string) {
	for _, p := range f.parts {
		ids = append(ids, p.node)
	}
	return ids
}

// Object returns a copy of the object, without the remaining time.
func (f *Fault) Object() *v1alpha1.Fault {
	o := f.object.Clone()
	for _, p := range f.parts {
		o.Status.Hits += p.hits
	}
	return o
}

// Update gives the fault the labels and annotations of o, and reports whether they differ. It returns
// an error if the spec differs.
func (f *Fault) Update(o *v1alpha1.Fault, dryRun bool) (changed bool, err error) {
	if !reflect.DeepEqual(normal(f.object.Spec), normal(o.Spec)) {
		return false, v1alpha1.Conflict(v1alpha1.KindFault, o.Name, "the spec of an active fault cannot be changed; delete it first, or use another name")
	}
	changed = !maps.Equal(f.object.Labels, o.Labels) || !maps.Equal(f.object.Annotations, o.Annotations)
	if changed && !dryRun {
		f.object.Labels, f.object.Annotations = o.Labels, o.Annotations
	}
	return changed, nil
}

// normal returns a spec whose empty lists are nil.
func normal(s v1alpha1.FaultSpec) v1alpha1.FaultSpec {
	s.Nodes, s.Peers = append([]string(nil), s.Nodes...), append([]string(nil), s.Peers...)
	return s
}

// End ends the fault for a reason, unless it has ended.
func (f *Fault) End(why string) {
	if f.ended != "" {
		return
	}
	f.ended = why
	for i := range f.parts {
		f.parts[i].due = 0
	}
}

// Delete ends the fault, and removes it once it has healed.
func (f *Fault) Delete() {
	f.End("it was deleted")
	f.deleted = true
}

// withdraw deletes a fault that cannot become active.
func (f *Fault) withdraw(reason v1alpha1.StatusReason, why string) {
	if f.ended == "" {
		f.End(why)
		f.deleted, f.err = true, v1alpha1.NewStatus(reason, "fault %s was withdrawn: %s", f.Name(), why)
	}
}

// advance moves the fault to its next phase, if that is due, and returns the event.
func (f *Fault) advance(now time.Duration, nodes func(string) Node) (e Event, ok bool) {
	st := &f.object.Status
	if now >= f.endsAt {
		f.End("its duration is over")
	}
	if f.ended == "" {
		st.Message = f.unconfirmed(nodes)
		switch {
		case !f.Pending():
		case st.Message == "":
			st.Phase = v1alpha1.FaultActive
			return Event{f.Object(), v1alpha1.EventWarning, v1alpha1.EventFaultStarted, fmt.Sprintf("%s for %s", Describe(&f.object), f.object.Spec.Duration)}, true
		case now >= f.beganAt+confirmWithin:
			f.withdraw(v1alpha1.ReasonTimeout, st.Message)
		}
	}
	if f.ended == "" || slices.ContainsFunc(f.parts, func(p part) bool { return p.holds(now, nodes(p.node)) }) {
		return e, false
	}
	st.EndsAt.Time = st.EndsAt.Add(now - f.endsAt)
	st.Phase, st.Message, f.endsAt = v1alpha1.FaultHealed, f.ended, now
	o := f.Object()
	return Event{o, v1alpha1.EventNormal, v1alpha1.EventFaultHealed, fmt.Sprintf("%s ended: %s; hits: %d", Describe(o), f.ended, o.Status.Hits)}, true
}

// unconfirmed describes the first running node that does not enforce its part, or returns "". It also
// counts the processes that a Kill ends.
func (f *Fault) unconfirmed(nodes func(string) Node) (why string) {
	for i := range f.parts {
		p := &f.parts[i]
		switch n := nodes(p.node); {
		case p.spec.Action == v1alpha1.FaultKill && (n.Process != "" || n.Starting):
			if n.Process != "" && n.Process != p.confirmed {
				p.confirmed, p.hits = n.Process, p.hits+1
			}
			why = cmp.Or(why, "node "+p.node+" has not exited")
		case n.Process != "" && n.Process != p.confirmed:
			why = cmp.Or(why, strings.TrimSuffix("node "+p.node+" has not confirmed it: "+p.failure, ": "))
		}
	}
	return why
}

// holds reports whether the node may still enforce the part.
func (p *part) holds(now time.Duration, n Node) bool {
	return n.Process != "" && (p.inProgress || now < p.leasedUntil)
}

// requests returns the requests that are due.
func (f *Fault) requests(now time.Duration, nodes func(string) Node) (due []Request) {
	for i := range f.parts {
		p := &f.parts[i]
		n := nodes(p.node)
		isNew := f.ended == "" && n.Process != p.confirmed && p.failure == ""
		if p.spec.Action == v1alpha1.FaultKill || n.Process == "" || p.inProgress || now < p.due && !isNew || f.ended != "" && !p.holds(now, n) {
			continue
		}
		r := Request{UID: f.object.UID, Node: p.node, Process: n.Process}
		if p.inProgress, p.due = true, now+renewEvery; f.ended == "" {
			r.Part = &v1alpha1.Fault{TypeMeta: f.object.TypeMeta, ObjectMeta: v1alpha1.ObjectMeta{Name: f.Name()}, Spec: p.spec}
			r.Part.Spec.Duration = v1alpha1.Duration(max((f.endsAt - now).Round(time.Millisecond), time.Millisecond))
			r.Part.Status.Hits = p.hits
			p.leasedUntil = now + RequestTimeout + lease
		}
		due = append(due, r)
	}
	return due
}

func (f *Fault) answered(now time.Duration, a Answer) {
	p := &f.parts[slices.IndexFunc(f.parts, func(p part) bool { return p.node == a.Node })]
	p.inProgress, p.failure, p.hits = false, a.Failure, max(p.hits, a.Hits)
	switch {
	case a.Refused:
		if p.leasedUntil = 0; f.Pending() {
			f.withdraw(v1alpha1.ReasonConflict, "node "+a.Node+" refused it: "+a.Failure)
		}
	case a.Failure != "":
		p.due = now + retryAfter
	case a.Part == nil:
		p.leasedUntil = 0
	default:
		p.confirmed = a.Process
	}
}

// wake returns the next time after now at which the fault needs a step.
func (f *Fault) wake(now time.Duration) time.Duration {
	times := []time.Duration{f.endsAt, f.endsAt + lease, f.beganAt + confirmWithin}
	for _, p := range f.parts {
		times = append(times, p.due, p.leasedUntil)
	}
	at := f.endsAt + keepHealed
	for _, t := range times {
		if t > now {
			at = min(at, t)
		}
	}
	return at
}

// Describe returns the action and the nodes of a fault, such as "Partition on n1, n2".
func Describe(f *v1alpha1.Fault) string {
	return string(f.Spec.Action) + " on " + strings.Join(f.Status.Nodes, ", ")
}
