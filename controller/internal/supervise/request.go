package supervise

import (
	"slices"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// awaitOwner is how long a request waits for another machine to start or stop its node.
const awaitOwner = 30 * time.Second

// Request is something that a user asks for and waits for. Step keeps its progress in it, so it must
// be used only once.
type Request interface {
	// advance is called in every step until it returns true or an error. id is the request's.
	advance(s *step, id uint64) (done bool, err error)
}

// pending is a request that waits for its outcome.
type pending struct {
	id      uint64
	request Request
}

// A new request comes first, so that the others see what it has changed.
func (in Requested) record(s *step) {
	s.requests = slices.Insert(s.requests, 0, pending{in.ID, in.Request})
}

func (in Canceled) record(s *step) {
	s.requests = slices.DeleteFunc(s.requests, func(p pending) bool { return p.id == in.ID })
}

func (s *step) advanceRequests() {
	s.endRequests(func(p pending) (bool, error) { return p.request.advance(s, p.id) })
}

// endRequests replies to the requests for which outcome returns true or an error.
func (s *step) endRequests(outcome func(pending) (done bool, err error)) {
	s.requests = slices.DeleteFunc(s.requests, func(p pending) bool {
		done, err := outcome(p)
		if done = done || err != nil; done {
			s.replies = append(s.replies, Reply{p.id, err})
		}
		return done
	})
}

// requested returns the node that a request names.
func (s *step) requested(id string) (*Node, error) {
	if n := s.Nodes[id]; n != nil {
		return n, nil
	}
	return nil, v1alpha1.NotFound(v1alpha1.KindNode, id)
}

// allObserved reports whether every node has been looked at. Before that, it is unknown whether
// stopping a node would lose the quorum.
func (s *step) allObserved() bool {
	return !slices.ContainsFunc(s.all(), func(n *Node) bool { return n.look.finished == 0 })
}

// conflict returns the error for a request that the node's state does not allow.
func (n *Node) conflict(why string) error {
	return v1alpha1.Conflict(v1alpha1.KindNode, n.Spec.ID, why)
}

// refuse is like conflict, and records an event.
func (n *Node) refuse(s *step, why string) error {
	err := n.conflict(why)
	s.warning(n, v1alpha1.EventRefused, "%v", err)
	return err
}

// refuseAction is like refuse. If --force would help, the error says so with the verb in forced.
func (n *Node) refuseAction(s *step, refusal plan.Action, forced string) error {
	if refusal.Quorum {
		refusal.Reason += "; --force (?force=true) " + forced + " it anyway"
	}
	return n.refuse(s, refusal.Reason)
}

// patience measures how long a request has been waiting for another machine to act.
type patience struct {
	waiting bool
	since   time.Duration
}

// check returns an error if the request has waited for n's machine for awaitOwner without
// interruption. waiting says whether it waits now; what is "started" or "stopped".
func (p *patience) check(s *step, n *Node, waiting bool, what string) error {
	if !waiting || !p.waiting {
		*p = patience{waiting, s.now.Mono}
	}
	if s.now.Mono-p.since < awaitOwner {
		return nil
	}
	return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "node %s has not been %s on %s within %s; check that a controller runs on that machine, and run wiberctl status there", n.Spec.ID, what, n.Spec.Host, awaitOwner)
}

// specChange is the part of a request that sets the field stopped in the spec. Only one is in
// progress at a time, so that the next request is checked against its result.
type specChange struct {
	done bool
	err  error
}

func (c *specChange) change() *specChange { return c }

func (s *step) setStopped(request uint64, e SetStopped) {
	s.specWriter = request
	s.emit(e)
}

func (in StoppedSet) record(s *step) {
	for _, p := range s.requests {
		if r, ok := p.request.(interface{ change() *specChange }); ok && p.id == s.specWriter {
			*r.change() = specChange{done: !in.Outdated, err: in.Err}
		}
	}
	s.specWriter = 0
}

// Settle waits until no start of a node is in progress.
type Settle struct{ Node string }

func (r *Settle) advance(s *step, _ uint64) (done bool, err error) {
	n, err := s.requested(r.Node)
	if err != nil {
		return false, err
	}
	due := slices.ContainsFunc(plan.Cluster(s.scaling.spec, s.state()), func(a plan.Action) bool { return a.Node == r.Node && a.Kind == plan.Start })
	return !due && n.task != starting, nil
}
