// Package fault injects faults into a node. A Table has the node's active faults, and the node calls
// Hooks wherever a fault can have an effect. Kill is not here: whoever runs the node ends it.
//
// Invariants, each with a test of the same name:
//
//	FaultsAlwaysHeal:      a fault ends with its lease or its duration, or when the table is closed
//	HealingEndsEveryWait:  nothing keeps waiting for a fault that has ended, or on a node that has stopped
//	CountIsExact:          a fault with a count affects that many requests, even if they are concurrent
//
// Start reading at Table.Put.
package fault

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

const (
	// Lease is how long a fault lasts after the last Put.
	Lease = 5 * time.Second
	// maxFaults limits the faults that Put accepts, including those that have just ended.
	maxFaults = 4096
)

// Table has the faults of one node. It may outlive the node's restarts, and may be used concurrently.
type Table struct {
	clock timesvc.Clock
	log   *slog.Logger
	state atomic.Pointer[state] // replaced with mu held

	mu sync.Mutex // guards the fields below
	// leased has the faults of Put by uid. One that has ended stays for another Lease, so that its hits
	// can be read, and a late Put does not undo a Delete.
	leased map[string]*fault
	closed bool
}

// state is the set of active faults, oldest first. It is immutable, so hooks need no lock.
type state struct {
	faults  []*fault
	changed chan struct{} // closed when the next state replaces this one
}

type fault struct {
	name string
	spec v1alpha1.FaultSpec
	hits atomic.Int64

	// Guarded by Table.mu.
	timer   timesvc.Timer // may be nil
	timers  int           // the number of timers so far; an earlier one that has fired does nothing
	deleted bool
}

// NewTable returns an empty table, which logs the start and the end of each fault.
func NewTable(clock timesvc.Clock, log *slog.Logger) *Table {
	t := &Table{clock: clock, log: log, leased: map[string]*fault{}}
	t.state.Store(&state{changed: make(chan struct{})})
	return t
}

// Put starts a fault or renews its lease. f.Spec must be this node's part of the fault (see
// v1alpha1.FaultSpec.PerNode), with the time that is left as its duration. The hits of a fault that
// the table does not know begin at f.Status.Hits. A renewal changes only the duration.
func (t *Table) Put(uid string, f *v1alpha1.Fault) (v1alpha1.FaultStatus, error) {
	if err := check(f); err != nil {
		return v1alpha1.FaultStatus{}, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	known := t.leased[uid]
	if known == nil {
		if len(t.leased) >= maxFaults {
			return v1alpha1.FaultStatus{}, fmt.Errorf("the node has %d faults; delete some", maxFaults)
		}
		known = &fault{name: cmp.Or(f.Name, uid), spec: f.Spec}
		known.hits.Store(f.Status.Hits)
	}
	if t.closed || known.deleted {
		return known.status(v1alpha1.FaultHealed), nil
	}
	t.leased[uid] = known
	t.startLocked(known)
	left, reason := Lease, "its lease expired"
	if d := f.Spec.Duration.Duration(); d != 0 && d <= Lease {
		left, reason = d, reasonDuration
	}
	t.afterLocked(known, left, func() { t.endLeasedLocked(uid, known, reason) })
	return known.status(v1alpha1.FaultActive), nil
}

const reasonDuration = "its duration passed"

// check returns an error unless a node can enforce the fault.
func check(f *v1alpha1.Fault) error {
	switch s, errs := &f.Spec, f.Spec.Validate(); {
	case len(errs) > 0:
		return errs
	case s.Action == v1alpha1.FaultKill:
		return errors.New("spec.action: a node cannot enforce Kill; send the fault to the controller")
	case s.LeaderOf != "":
		return errors.New("spec.leaderOf: a node cannot resolve it; use spec.nodes, or send the fault to the controller")
	case len(s.Peers) == 0 && (s.Action == v1alpha1.FaultPartition || s.Action == v1alpha1.FaultDelay):
		return errors.New("spec.peers: is required on a node")
	case f.Status.Hits < 0:
		return errors.New("status.hits: must not be negative")
	}
	return nil
}

// Delete ends a fault of Put. The uid need not be known.
func (t *Table) Delete(uid string) v1alpha1.FaultStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := cmp.Or(t.leased[uid], new(fault))
	if !t.closed && (t.leased[uid] != nil || len(t.leased) < maxFaults) {
		f.deleted, t.leased[uid] = true, f
		t.endLeasedLocked(uid, f, "it was deleted")
	}
	return f.status(v1alpha1.FaultHealed)
}

// Add starts a fault without a lease. part must be valid, and this node's part of the fault. It
// lasts until heal is called, or its duration has passed if it has one. heal may be called repeatedly.
func (t *Table) Add(name string, part v1alpha1.FaultSpec) (heal func()) {
	f := &fault{name: name, spec: part}
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.startLocked(f)
		if part.Duration != 0 {
			t.afterLocked(f, part.Duration.Duration(), func() { t.endLocked(f, reasonDuration) })
		}
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.endLocked(f, "it was healed")
	}
}

// Close ends all faults. Later ones have no effect.
func (t *Table) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	for _, f := range t.state.Load().faults {
		t.endLocked(f, "the node is shutting down")
	}
	for _, f := range t.leased {
		f.stopTimer()
	}
}

func (t *Table) startLocked(f *fault) {
	active := t.state.Load().faults
	if slices.Contains(active, f) {
		return
	}
	if f.spec.Action == v1alpha1.FaultPause || f.spec.Action == v1alpha1.FaultFullDisk {
		f.hits.Store(1)
	}
	t.setLocked(append(slices.Clone(active), f))
	t.log.Warn("fault started", f.attributes()...)
}

func (t *Table) endLocked(f *fault, reason string) {
	f.stopTimer()
	active := t.state.Load().faults
	if i := slices.Index(active, f); i >= 0 {
		t.setLocked(slices.Delete(slices.Clone(active), i, i+1))
		t.log.Info("fault ended", "fault", f.name, "action", f.spec.Action, "reason", reason, "hits", f.hits.Load())
	}
}

func (t *Table) endLeasedLocked(uid string, f *fault, reason string) {
	t.endLocked(f, reason)
	t.afterLocked(f, Lease, func() { delete(t.leased, uid) })
}

func (t *Table) setLocked(faults []*fault) {
	close(t.state.Swap(&state{faults, make(chan struct{})}).changed)
}

// afterLocked replaces the timer of f by one that calls do with the lock held.
func (t *Table) afterLocked(f *fault, d time.Duration, do func()) {
	f.stopTimer()
	number := f.timers
	f.timer = t.clock.AfterFunc(d, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if f.timers == number {
			do()
		}
	})
}

func (f *fault) stopTimer() {
	if f.timers++; f.timer != nil {
		f.timer.Stop()
	}
}

func (f *fault) status(phase v1alpha1.FaultPhase) v1alpha1.FaultStatus {
	return v1alpha1.FaultStatus{Phase: phase, Hits: f.hits.Load()}
}

// attributes describes the fault for the log.
func (f *fault) attributes() []any {
	s, all := &f.spec, []any{"fault", f.name, "action", f.spec.Action}
	add := func(key string, value any, set bool) {
		if set {
			all = append(all, key, value)
		}
	}
	add("peers", s.Peers, len(s.Peers) > 0)
	add("delay", s.Delay, s.Delay != 0)
	add("request", s.Request, s.Request != "")
	add("topic", s.Topic, s.Topic != "")
	add("count", s.Count, s.Count != 0)
	add("error", s.Error, s.Error != "")
	add("duration", s.Duration, s.Duration != 0)
	return all
}

// hit counts an effect of the fault. It returns false if the fault's count is used up.
func (f *fault) hit() bool {
	for {
		hits := f.hits.Load()
		if f.spec.Count != 0 && hits >= int64(f.spec.Count) {
			return false
		}
		if f.hits.CompareAndSwap(hits, hits+1) {
			return true
		}
	}
}
