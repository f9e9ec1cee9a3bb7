package supervise

import (
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// stop is the progress of asking a process to exit.
type stop struct {
	// killAt is the end of the grace period.
	killAt time.Duration
	// forced is set once the process has been told not to wait for the other nodes.
	forced bool
	// owesSignal is set until SIGTERM has been sent or has turned out to be unnecessary.
	owesSignal bool
	// mark delays the stop's next step until after a look with a higher number, if waits is set.
	mark  uint64
	waits bool
	// reason is the text that the process gets with the request to exit.
	reason string
}

// draining reports whether the node's process has been asked to exit, or is being asked.
func (n *Node) draining() bool { return n.Process != nil && (n.Process.Stopping || n.task == asking) }

// beginStop asks the node's process to exit.
func (n *Node) beginStop(s *step) {
	p, a := n.Process, n.Next
	p.stop = stop{killAt: s.now.Mono + s.Object.Spec.TerminationGracePeriod.Duration(), reason: a.Reason}
	if n.place.elsewhere {
		n.askToExit(s)
		return
	}
	p.Stopping, n.Record.Stopping, p.stop.owesSignal = true, true, true
	s.log(slog.LevelInfo, n, "stopping node", "action", string(a.Kind), "reason", a.Reason, "pid", p.ID.PID)
	s.normal(n, v1alpha1.EventDraining, "sent SIGTERM to pid %d: %s", p.ID.PID, a.Reason)
	if (p.adopted || a.Force) && !n.moved() {
		n.drain(s) // a user who has started the node by hand looks in its log, not in the events
		return
	}
	n.terminate(s)
}

// resumeStop continues the stop that an earlier controller has begun. It may or may not have sent
// SIGTERM, so a probe comes first.
func (n *Node) resumeStop(s *step) {
	n.Process.Stopping = true
	n.Process.stop = stop{killAt: s.now.Mono + s.Object.Spec.TerminationGracePeriod.Duration(), owesSignal: true, mark: s.looks, waits: true}
}

// continueStop tells a process that is being stopped when its stop has become forced.
func (n *Node) continueStop(s *step) {
	st := &n.Process.stop
	switch {
	case n.task != noTask || st.waits && n.look.finished <= st.mark:
	case n.place.elsewhere:
		if n.request == plan.Force && !st.forced {
			st.reason = n.Next.Reason
			n.askToExit(s) // it may be waiting for its permission to leave
		}
	case n.Next.Force && !st.forced && !n.moved():
		st.reason = n.Next.Reason
		n.drain(s)
	default:
		n.terminate(s)
	}
}

func (n *Node) drain(s *step) {
	p := n.Process
	why := "stopped by the controller: " + p.stop.reason
	if n.Spec.Stopped {
		why += "; to run it, use wiberctl start " + n.Spec.ID
	}
	n.task, p.stop.forced = asking, n.Next.Force
	s.emit(Drain{n.Listening(), p.ID, why, n.Next.Force})
}

func (in Drained) record(s *step) {
	n := s.resultFor(in.Node)
	if n == nil {
		return
	}
	n.task = noTask
	if !n.has(in.Process) {
		return
	}
	if in.Err != nil { // the node exits anyway, but a forced stop is sent again after the next look
		st := &n.Process.stop
		st.forced, st.mark, st.waits = false, s.looks, true
		s.log(slog.LevelWarn, n, "cannot send a node the reason for its stop", "err", in.Err)
	}
	n.terminate(s)
}

// terminate sends SIGTERM once, unless the node reports that it is draining. A second SIGTERM would
// make it exit without its permission to leave and without finishing the drain.
func (n *Node) terminate(s *step) {
	if n.Process.stop.owesSignal && !n.Report.Process.Draining {
		n.signal(s, syscall.SIGTERM, 0)
	}
	n.Process.stop.owesSignal = false
}

// kill ends a process whose grace period is over.
func (n *Node) kill(s *step) {
	p, a := n.Process, n.Next
	p.stop.killAt = s.now.Mono + probeEvery // if it is still there then, it gets the signal again
	s.log(slog.LevelWarn, n, "killing node", "action", string(a.Kind), "reason", a.Reason, "pid", p.ID.PID)
	s.warning(n, v1alpha1.EventKilling, "sent SIGKILL to pid %d: %s", p.ID.PID, a.Reason)
	n.signal(s, syscall.SIGKILL, 0)
}

// signal sends a signal to the node's process. request is the id of the request that asks for it,
// or 0.
func (n *Node) signal(s *step, sig syscall.Signal, request uint64) {
	s.emit(Signal{n.Spec.ID, n.Process.ID, sig, request})
}

// waitingToLeave returns the node's own description of what it waits for before it exits, such as
// "waiting for n3 (catching up)". It returns "" if the node is not waiting or does not respond.
func (n *Node) waitingToLeave() string {
	if n.Process == nil || n.Process.Misses > 0 {
		return ""
	}
	return n.Report.Process.Waiting
}
