package supervise

import (
	"fmt"
	"log/slog"

	"github.com/wiber/wiber/controller/plan"
)

// Restart gives a node a new process, and waits until that has started. It ends a back-off, halt or
// hold. It waits while another node is being stopped or started, or while the quorum needs one that
// is on its way back. It fails if the quorum would be lost, unless Force is set.
type Restart struct {
	Node  string
	Force bool

	wait *startWait // nil until the request is accepted
}

func (r *Restart) advance(s *step, _ uint64) (done bool, err error) {
	n, err := s.requested(r.Node)
	switch {
	case err != nil:
		return false, err
	case r.wait != nil:
		return r.wait.advance(s, n)
	case n.Spec.Stopped:
		return false, n.conflict("it is stopped; start it")
	case !s.allObserved():
		return false, nil
	}
	others, cut := plan.OtherKey(s.scaling.spec, s.state())
	switch {
	case n.place.elsewhere && n.Process == nil:
		return false, n.refuse(s, fmt.Sprintf("it is not responding on %s, and can only be started on that machine", n.Spec.Host))
	case cut:
		return false, n.refuse(s, cutOff(others))
	case r.Force && (n.waitingToLeave() != "" || n.request == plan.Restart && !n.draining()): // force ends the wait
	case n.request != plan.None || n.draining():
		return false, n.refuse(s, "it is already being stopped or restarted")
	}
	r.wait = &startWait{old: n.Process, attempts: n.attempts.count}
	n.forgetFailures()
	n.release()
	if n.Lives() {
		n.request, n.requestedAt = plan.Restart, s.now.Mono
		if r.Force {
			n.request = plan.Force
		}
	}
	s.log(slog.LevelInfo, n, "restarting a node", "force", r.Force)
	return r.wait.advance(s, n)
}

// refuseRestart withdraws the node's request, if it has one, and fails the requests that wait for it.
func (n *Node) refuseRestart(s *step, refusal plan.Action) {
	if n.request == plan.None {
		return
	}
	n.request = plan.None
	err := n.refuseAction(s, refusal, "restarts")
	s.endRequests(func(p pending) (bool, error) {
		if r, ok := p.request.(*Restart); ok && r.Node == n.Spec.ID && r.wait != nil {
			return true, err
		}
		return false, nil
	})
}

// StartNodes marks nodes as running in the spec, ends their back-offs, halts and holds, and waits
// until they have started. If one fails, the others continue to start.
type StartNodes struct {
	Nodes []string

	specChange
	waits []*startWait // one for each of Nodes that has not started yet
}

func (r *StartNodes) advance(s *step, id uint64) (done bool, err error) {
	for _, name := range r.Nodes {
		if _, err := s.requested(name); err != nil {
			return false, err
		}
	}
	switch {
	case r.err != nil:
		return false, r.err
	case !r.done && s.specWriter == 0:
		r.begin(s, id)
		return false, nil
	case !r.done:
		return false, nil
	}
	for ; len(r.Nodes) > 0; r.Nodes, r.waits = r.Nodes[1:], r.waits[1:] {
		if done, err := r.waits[0].advance(s, s.Nodes[r.Nodes[0]]); !done {
			return false, err
		}
	}
	return true, nil
}

func (r *StartNodes) begin(s *step, id uint64) {
	for _, name := range r.Nodes {
		n := s.Nodes[name]
		wait := &startWait{attempts: n.attempts.count}
		if n.draining() {
			wait.old = n.Process // any other process that runs counts as started
		}
		n.forgetFailures()
		n.release()
		r.waits = append(r.waits, wait)
	}
	s.setStopped(id, SetStopped{Nodes: r.Nodes})
}

// startWait waits until a node has started with a process other than old.
type startWait struct {
	old      *Process
	attempts int // the node's attempts before the request
	patience patience
}

func (w *startWait) advance(s *step, n *Node) (done bool, err error) {
	p, tried := n.Process, n.attempts.count > w.attempts
	switch {
	case p != nil && (w.old == nil || p.ID != w.old.ID || p.Start != w.old.Start) && n.started(s):
		return true, nil
	case tried && n.attempts.failure != "":
		return false, n.conflict("it cannot be started: " + n.attempts.failure)
	case s.Object.DeletionTimestamp != nil:
		return false, n.conflict("its cluster has been deleted")
	case n.Spec.Stopped:
		return false, n.conflict("it has been stopped by another request")
	case n.Hold != nil:
		return false, n.conflict("it has been killed and held down by another request")
	case n.Impact.KilledBy != "":
		return false, n.conflict(fmt.Sprintf("fault %s keeps it down; to start it now, run wiberctl delete fault %[1]s", n.Impact.KilledBy))
	case s.end.why != "":
		return false, n.conflict(s.end.why)
	case tried && p == nil && n.Record.Again && n.Record.LastTermination != nil:
		return false, n.conflict("it was started and exited: " + n.Record.LastTermination.Reason)
	}
	return false, w.patience.check(s, n, n.place.elsewhere && p == nil, "started")
}

// started reports whether a request can stop waiting for the node's new process. That is so in four
// cases: it is ready; it is still not ready after awaitReady; it is read-only because its disk is
// full; or it has recovered its log, but is joining or leaving, or too few nodes are running for a
// quorum.
func (n *Node) started(s *step) bool {
	p := n.Process
	if n.draining() {
		return false
	}
	if p.everReady || n.diskFull() != "" || s.now.Mono >= p.startedAt+awaitReady {
		return true
	}
	alive := 0
	for _, other := range s.Nodes {
		if e, _ := s.scaling.Entry(other.Spec.ID); e.Voter && (other.Lives() || other.Next.Kind == plan.Start) {
			alive++
		}
	}
	return n.Member() && (alive < plan.Quorum(s.scaling.Voters()) || s.Changing(n.Spec.ID))
}
