package supervise

import (
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// killWait is how long Kill waits for the exit. A node may be slow to handle a signal.
const killWait = time.Minute

// Kill sends a signal to a node's process, and waits for its exit if the signal ends processes.
type Kill struct {
	Node   string
	Signal syscall.Signal
	// Hold keeps the node down afterwards: for the duration For, or until it is started if For is 0.
	Hold bool
	For  time.Duration

	target   *Process // the process that got the signal
	deadline time.Duration
}

func (r *Kill) advance(s *step, id uint64) (done bool, err error) {
	n, err := s.requested(r.Node)
	switch {
	case err != nil:
		return false, err
	case r.target == nil:
		return r.begin(s, n, id)
	case n.Process == r.target && s.now.Mono >= r.deadline:
		return false, v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "node %s is still running as pid %d after the signal", r.Node, r.target.ID.PID)
	}
	return n.Process != r.target, nil
}

func (r *Kill) begin(s *step, n *Node, id uint64) (done bool, err error) {
	switch {
	case r.Hold && !proc.Ends(r.Signal):
		return false, v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "%s does not stop a process, so it cannot be used with hold or for", proc.SignalName(r.Signal))
	case n.Process == nil && (n.look.finished == 0 || n.Lives()):
		return false, nil // a process that is being found or started gets the signal
	case n.place.elsewhere:
		return false, n.refuse(s, fmt.Sprintf("it runs on %s, and signals cannot be sent to another machine; kill it there, or use wiberctl restart %s", n.Spec.Host, r.Node))
	case r.Hold && n.Spec.Stopped:
		return false, n.refuse(s, "it is already stopped; only a node that should run can be held down")
	case r.Hold:
		n.hold(s, r.Signal, r.For)
	case n.Process == nil:
		return false, n.conflict("it is not running")
	}
	p := n.Process
	if p == nil {
		return true, nil
	}
	s.normal(n, v1alpha1.EventKilling, "sent %s to pid %d by user request", proc.SignalName(r.Signal), p.ID.PID)
	s.log(slog.LevelWarn, n, "signal sent to a node", "pid", p.ID.PID, "signal", proc.SignalName(r.Signal))
	n.signal(s, r.Signal, id)
	if !proc.Ends(r.Signal) {
		n.notePause(s, r.Signal)
		return true, nil
	}
	p.signal = r.Signal
	r.target, r.deadline = p, s.now.Mono+killWait
	return false, nil
}
