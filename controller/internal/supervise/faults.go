package supervise

import (
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Package faults decides what the nodes are told about faults. This file carries out Kill, and gives
// each node the impact of the faults. Nothing is saved, so the next controller has no faults, and
// starts the nodes that were killed.

// Faults returns copies of the cluster's Fault objects.
func (c *Cluster) Faults() (objects []*v1alpha1.Fault) {
	for _, f := range c.faults.All() {
		objects = append(objects, f.Object())
	}
	return objects
}

// activeFault returns the name of the oldest fault that has not healed, or "".
func (c *Cluster) activeFault() string {
	if live := c.faults.Live(); len(live) > 0 {
		return live[0].Name()
	}
	return ""
}

// stepFaults advances the faults, and ends the requests that have waited for that.
func (s *step) stepFaults() {
	for _, f := range s.faults.All() {
		if s.end.why != "" {
			f.End(s.end.why)
		} else if !s.Object.Spec.AllowFaults {
			f.End("the cluster no longer allows faults")
		}
	}
	requests, events, wake := s.faults.Step(s.now.Mono, s.faultNode)
	s.faultsDue = wake
	for _, r := range requests {
		s.emit(SendFault{s.Nodes[r.Node].Listening(), r})
	}
	for _, e := range events {
		event := s.event("", e.Type, e.Reason, e.Message)
		event.InvolvedObject = v1alpha1.ObjectReference{Kind: v1alpha1.KindFault, Namespace: s.Object.Name, Name: e.Object.Name}
		s.emit(Record{event})
		s.emit(Log{slog.LevelInfo, "fault changed", []any{"cluster", s.Object.Name, "fault", e.Object.Name, "reason", e.Message}})
	}
	for _, n := range s.all() {
		n.Impact = s.faults.Impact(s.now.Mono, n.Spec.ID)
		p := n.Process
		if p == nil {
			continue
		}
		if !p.allowsFaults && s.Object.Spec.AllowFaults {
			p.allowsFaults = !n.outdated(s)
		}
		if n.Impact.KilledBy != "" && p.killedBy == "" && !n.place.elsewhere {
			p.killedBy = n.Impact.KilledBy
			s.normal(n, v1alpha1.EventKilling, "sent SIGKILL to pid %d for fault %s", p.ID.PID, p.killedBy)
			n.signal(s, syscall.SIGKILL, 0)
		}
	}
	s.endRequests(func(p pending) (bool, error) {
		switch p.request.(type) {
		case *Inject, *Heal:
			return p.request.advance(s, p.id)
		}
		return false, nil
	})
}

// faultNode returns the state of a node in the form that package faults needs.
func (s *step) faultNode(id string) faults.Node {
	switch n := s.Nodes[id]; {
	case n == nil:
		return faults.Node{}
	case n.Process == nil:
		return faults.Node{Starting: n.Lives()}
	default:
		return faults.Node{Process: fmt.Sprint(n.Process.ID.PID, n.Process.Start, n.Process.startedAt)}
	}
}

func (in FaultSent) record(s *step) { s.faults.Answered(s.now.Mono, in.Answer) }

// held reports whether a user or a fault keeps the node down.
func (n *Node) held() bool { return n.Hold != nil || n.Impact.KilledBy != "" }

// heldTill returns when both the hold and the faults let the node start, or 0 if the hold has no end.
func (n *Node) heldTill() time.Duration {
	if n.Hold != nil && n.heldUntil == 0 {
		return 0
	}
	return max(n.heldUntil, n.Impact.Until)
}

// Inject creates a fault, and waits until the running nodes have confirmed it. If an active fault has
// the same name and spec, it only updates its labels and annotations.
type Inject struct {
	// Fault must be valid. UID is that of a new fault, and Leader the node that its LeaderOf selects.
	Fault       *v1alpha1.Fault
	UID, Leader string
	// Create refuses an active fault of the same name.
	Create, DryRun bool

	// The outcome, once the request has succeeded. Result is "created", "configured" or "unchanged".
	Object   *v1alpha1.Fault
	Result   string
	Warnings []string

	fault *faults.Fault
}

func (r *Inject) advance(s *step, _ uint64) (done bool, err error) {
	if r.fault == nil {
		if old := s.faults.Find(r.Fault.Name); old != nil && old.Ending() || !s.allObserved() && s.Object.Spec.AllowFaults {
			return false, nil
		}
		if err := r.begin(s); err != nil {
			return false, err
		}
	}
	if r.fault.Pending() && !r.DryRun {
		return false, nil
	}
	r.Object = r.fault.Object()
	return true, r.fault.Err()
}

func (r *Inject) begin(s *step) error {
	name := r.Fault.Name
	old := s.faults.Find(name)
	switch uid := r.Fault.UID; {
	case s.end.why != "":
		return v1alpha1.Conflict(v1alpha1.KindFault, name, s.end.why)
	case uid != "" && (old == nil || old.Healed() || old.Object().UID != uid):
		return v1alpha1.Conflict(v1alpha1.KindFault, name, "it has ended; to start it again, remove metadata.uid")
	case old == nil || old.Healed():
		return r.create(s)
	case r.Create:
		return v1alpha1.AlreadyExists(v1alpha1.KindFault, name)
	}
	changed, err := old.Update(r.Fault, r.DryRun)
	if r.fault, r.Result = old, "unchanged"; changed {
		r.Result = "configured"
	}
	return err
}

func (r *Inject) create(s *step) error {
	object := r.Fault.Clone()
	object.UID = r.UID
	if object.Spec.LeaderOf != "" && r.Leader == "" {
		return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "fault %s: partition %s has no leader", object.Name, object.Spec.LeaderOf)
	}
	f, err := faults.New(s.Object, object, r.Leader, s.now.Wall, s.now.Mono)
	if err != nil {
		return err
	}
	if len(s.faults.Live()) >= faults.MaxLive {
		return v1alpha1.Conflict(v1alpha1.KindFault, object.Name, fmt.Sprintf("the cluster has %d faults, which is the maximum; delete one first", faults.MaxLive))
	}
	for _, id := range f.Nodes() {
		n, err := s.requested(id)
		if err == nil {
			err = n.acceptFault(s, object)
		}
		if err != nil {
			return err
		}
	}
	var running []string
	for _, n := range s.all() {
		if e, _ := s.scaling.Entry(n.Spec.ID); e.Voter && (n.Lives() || n.wanted(s) && n.returning(s)) {
			running = append(running, n.Spec.ID)
		}
	}
	r.fault, r.Result, r.Warnings = f, "created", s.faults.MajorityWarnings(f, running, s.scaling.Voters())
	if !r.DryRun {
		s.faults.Add(f)
	}
	return nil
}

// acceptFault returns why the node cannot get its part of a new fault, or nil. The fault would hold up
// the rollout that allows it, or the first start of the cluster, so it is refused until they are over.
func (n *Node) acceptFault(s *step, f *v1alpha1.Fault) error {
	p, id := n.Process, n.Spec.ID
	switch {
	case f.Spec.Action == v1alpha1.FaultKill && n.place.elsewhere:
		return v1alpha1.Conflict(v1alpha1.KindFault, f.Name, fmt.Sprintf("node %s runs on %s, and Kill works only on the controller's machine; apply the fault there, or use Pause", id, n.Spec.Host))
	case p != nil && !p.allowsFaults:
		return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "fault %s: node %s has not restarted with allowFaults yet; see wiberctl rollout status", f.Name, id)
	case n.Record.LastTermination == nil && n.wanted(s) && s.scaling.isMember(id) && (p == nil || !p.everReady && !p.adopted) && n.returning(s):
		return v1alpha1.NewStatus(v1alpha1.ReasonServiceUnavailable, "fault %s: node %s is starting for the first time", f.Name, id)
	}
	return nil
}

// Heal deletes the fault with a name, or all faults if Name is empty, and waits until they have healed.
type Heal struct {
	Name   string
	DryRun bool

	// Objects has the last state of the faults, once the request has succeeded.
	Objects []*v1alpha1.Fault

	begun  bool
	faults []*faults.Fault
}

func (r *Heal) advance(s *step, _ uint64) (done bool, err error) {
	if !r.begun {
		for _, f := range s.faults.All() {
			if r.Name != "" && r.Name != f.Name() {
				continue
			}
			if r.faults = append(r.faults, f); !r.DryRun {
				f.Delete()
			}
		}
		if r.begun = true; r.Name != "" && r.faults == nil {
			return false, v1alpha1.NotFound(v1alpha1.KindFault, r.Name)
		}
	}
	for ; len(r.faults) > 0 && (r.faults[0].Healed() || r.DryRun); r.faults = r.faults[1:] {
		r.Objects = append(r.Objects, r.faults[0].Object())
	}
	return len(r.faults) == 0, nil
}
