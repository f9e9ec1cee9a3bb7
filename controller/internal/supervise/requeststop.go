package supervise

import (
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/plan"
)

// StopNodes marks nodes as stopped in the spec, and waits until they have no process.
type StopNodes struct {
	Nodes []string
	// Check makes the stop of a single node wait and fail as Restart does. It then changes nothing.
	// The stop is always allowed if the spec would ask for fewer running nodes than a quorum.
	Check bool
	// Force stops the nodes even if the quorum is lost.
	Force bool

	specChange
	accepted, forced bool
	since            time.Duration // when the request arrived
	chosen           choice
	patience         patience
}

func (r *StopNodes) advance(s *step, id uint64) (done bool, err error) {
	for _, name := range r.Nodes {
		n, err := s.requested(name)
		if err != nil {
			return false, err
		}
		if _, listed := s.Object.Spec.Node(name); !listed {
			return false, n.conflict("the spec does not list it; it stops when the cluster has removed it")
		}
	}
	if !r.accepted {
		r.accepted, r.since = true, s.now.Mono
	}
	if r.err != nil {
		return false, r.err
	}
	if r.done || s.specWriter == id {
		r.force(s)
	}
	if r.done {
		return r.await(s)
	}
	if s.specWriter != 0 || !s.allObserved() {
		return false, nil
	}
	e := SetStopped{Nodes: r.Nodes, Stopped: true}
	if r.Check && !r.Force {
		if ok, err := r.allowed(s, s.Nodes[r.Nodes[0]]); !ok {
			return false, err
		}
		e.Generation, r.chosen = s.Object.Generation, choice{}
	}
	s.setStopped(id, e)
	return false, nil
}

// allowed reports whether n can be stopped now. If it returns neither true nor an error, the request
// waits.
func (r *StopNodes) allowed(s *step, n *Node) (bool, error) {
	refusal := plan.RefuseStop(s.scaling.spec, s.state(), n.Spec.ID)
	if refusal.Reason != "" && !refusal.Quorum || n.wanted(s) && n.awaitedNode(s, r.since) != nil {
		r.chosen = choice{}
		return false, nil
	}
	if r.chosen.kind == "" {
		r.chosen = choice{plan.Stop, s.looks}
	}
	if !n.verified(s, r.chosen.mark, true) {
		return false, nil
	}
	if refusal.Quorum {
		return false, n.refuseAction(s, refusal, "stops")
	}
	return true, nil
}

// force makes the stop forced as soon as the spec has it.
func (r *StopNodes) force(s *step) {
	if !r.Force || r.forced {
		return
	}
	for _, name := range r.Nodes {
		if n := s.Nodes[name]; n.Spec.Stopped && n.Lives() {
			n.request, r.forced = plan.Force, true
		}
	}
}

func (r *StopNodes) await(s *step) (done bool, err error) {
	for _, name := range r.Nodes {
		n := s.Nodes[name]
		if !n.Lives() {
			continue
		}
		if !n.Spec.Stopped {
			return false, n.conflict("another request has canceled the stop")
		}
		return false, r.patience.check(s, n, n.place.elsewhere && !n.draining(), "stopped")
	}
	// The leaving nodes stop with the last node of the spec.
	return !slices.ContainsFunc(s.scaling.Entries, func(e roster.Entry) bool {
		return !e.Listed && e.Stopped && s.Nodes[e.ID].Lives() && !s.Nodes[e.ID].place.elsewhere
	}), nil
}
