package supervise

import (
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A process on this machine is ended if it reports that it hangs, or if it has left the probes of
// livenessTimeout unanswered. Its exit then counts as a crash.

const (
	// quitWait is how long a process has to write its goroutines before it gets SIGKILL.
	quitWait = 2 * time.Second
	// suspectAfter is the silence after which the status says that a node hangs.
	suspectAfter = unknownAfter * probeEvery
)

// Health is what a probe has found out about the liveness of a process.
type Health struct {
	// Hang is the process's own report that it makes no progress, or "".
	Hang string
	// Silent is set if it has not responded even to /healthz.
	Silent bool
	// Traced is set if it hangs or is silent while a debugger is attached to it.
	Traced bool
}

// liveness is the state of one process.
type liveness struct {
	Health // at the last probe
	// silence counts the unanswered probes in a row. Each adds at most probeEvery, so the time in
	// which the controller or the machine was suspended does not count.
	silence time.Duration
	// began and ended are the times of the last probe.
	began, ended time.Duration
	// answers counts the answered probes since a user's SIGSTOP. The first may be from before it.
	answers int
	// why is set once the process has got SIGQUIT. killAt is when it gets the next SIGKILL.
	why    string
	killAt time.Duration
}

// healing is the node that was last ended for hanging. It holds back the others until it has
// recovered its log, because a stalled disk makes all nodes hang, and restarting them does not help.
type healing struct {
	node  string
	until time.Duration
}

// recordHealth counts a probe.
func (n *Node) recordHealth(s *step, in Probed) {
	l, now := &n.Process.liveness, s.now.Mono
	worth := min(now-max(l.ended, n.Process.startedAt), probeEvery)
	l.Health, l.ended = in.Health, now
	if in.Miss == nil || l.Hang != "" {
		if l.answers++; l.answers > 1 {
			n.Record.PausedPID = 0 // something else has continued it
		}
	}
	first := in.Miss != nil && n.Process.Misses == 0 // the next probe tells whether it is silent
	if l.silence += worth; !l.Silent && !first || n.spared() {
		l.silence = 0
	}
}

// probeSooner keeps the probes of a process that does not respond one probeEvery apart, although
// each of them takes until its timeout.
func (n *Node) probeSooner() {
	if p := n.Process; p.Misses > 0 {
		n.look.due = min(n.look.due, p.liveness.began+probeEvery)
	}
}

// notePause records a user's SIGSTOP or SIGCONT.
func (n *Node) notePause(s *step, sig syscall.Signal) {
	n.Record.PausedPID, n.Process.liveness.silence = 0, 0
	if sig == syscall.SIGSTOP {
		n.Record.PausedPID, n.Process.liveness.answers = n.Process.ID.PID, 0
	}
}

func (n *Node) paused() bool { return n.Record.PausedPID == n.Process.ID.PID }

func (n *Node) spared() bool {
	return n.paused() || n.Process.liveness.Traced || n.Impact.Target != ""
}

// hang returns why the node's process seems to hang, or "".
func (n *Node) hang() string {
	p := n.Process
	switch {
	case p == nil || p.Stopping || n.place.elsewhere:
		return ""
	case p.liveness.why != "":
		return p.liveness.why
	case n.spared():
		return ""
	case p.liveness.silence >= suspectAfter && (p.everReady || p.adopted):
		return p.NotReady
	}
	return p.liveness.Hang
}

// unknownReason returns why a node that does not respond is Unknown.
func (n *Node) unknownReason() string {
	switch p := n.Process; {
	case n.hang() != "":
		return "it hangs: " + n.hang()
	case n.place.elsewhere:
	case n.paused():
		return "paused by user request; to continue it, use wiberctl kill " + n.Spec.ID + " --signal CONT"
	case n.Impact.Target != "":
		return "fault " + n.Impact.Target + " affects it: " + p.NotReady
	case p.liveness.Traced:
		return "a debugger is attached to it"
	}
	return n.Process.NotReady
}

// hangs returns a problem for each node that hangs.
func (s *step) hangs() (problems []nodestatus.Problem) {
	for _, n := range s.all() {
		if why := n.hang(); why != "" {
			problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventHung, Message: "node " + n.Spec.ID + " hangs: " + why})
		}
	}
	return problems
}

// heal ends the node's process if it hangs. A process that was asked to exit has its grace period
// instead.
func (n *Node) heal(s *step) {
	p, timeout := n.Process, s.Object.Spec.Liveness()
	if p == nil || n.place.elsewhere {
		return
	}
	switch l := &p.liveness; {
	case l.killAt != 0 && s.now.Mono >= l.killAt:
		l.killAt = s.now.Mono + resync // in case the signal cannot be sent
		s.warning(n, v1alpha1.EventKilling, "sent SIGKILL to pid %d: it has not exited %s after SIGQUIT", p.ID.PID, quitWait)
		n.signal(s, syscall.SIGKILL, 0)
	case l.why != "" || timeout == 0 || n.draining() || n.spared() || s.isHealing():
	case l.Hang != "":
		n.quit(s, l.Hang)
	case l.silence >= timeout.Duration():
		n.quit(s, fmt.Sprintf("no response for %v", timeout))
	}
}

// quit makes the process write its goroutines to its log and exit.
func (n *Node) quit(s *step, why string) {
	p := n.Process
	p.liveness.why, p.liveness.killAt = why, s.now.Mono+quitWait
	s.healing = healing{n.Spec.ID, s.now.Mono + s.Object.Spec.Liveness().Duration()}
	s.log(slog.LevelWarn, n, "killing a node that hangs", "reason", why, "pid", p.ID.PID)
	s.warning(n, v1alpha1.EventHung, "%s; sent SIGQUIT to pid %d, which writes its goroutines to its log", why, p.ID.PID)
	n.signal(s, syscall.SIGQUIT, 0)
	n.signal(s, syscall.SIGCONT, 0) // a stopped process acts on SIGQUIT only when it continues
}

// isHealing reports whether the node that was last ended is still on its way back.
func (s *step) isHealing() bool {
	n := s.Nodes[s.healing.node]
	switch {
	case n == nil || s.now.Mono >= s.healing.until:
		return false
	case n.Process == nil:
		return n.wanted(s) && !n.held() && n.Record.Halted == ""
	}
	return n.Process.liveness.why != "" || !n.Member()
}
