package supervise

import (
	"fmt"
	"log/slog"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// A hold simulates a fault: the controller ends the node's process with a signal, and keeps the
// node down although the spec says that it should run. The hold is saved before the signal is sent,
// so that it survives a restart of the controller. It ends when it expires, when the user starts or
// restarts the node (with or without the controller), or when the node is stopped in the spec.

// hold keeps the node down for d, or without a time limit if d is 0. The caller sends the signal.
func (n *Node) hold(s *step, sig syscall.Signal, d time.Duration) {
	n.Hold, n.heldUntil = &store.Hold{Cluster: s.Object.Name, Node: n.Spec.ID, Since: s.now.Wall, Signal: proc.SignalName(sig)}, 0
	if d > 0 {
		n.Hold.Until, n.heldUntil = s.now.Wall.Add(d), s.now.Mono+d
	}
	if n.Process != nil {
		id := n.Process.ID
		n.Hold.Process = &id
	}
	s.warning(n, v1alpha1.EventHeld, "%s", describeHold(n.Hold))
	s.log(slog.LevelWarn, n, "node is held down", "reason", describeHold(n.Hold))
}

func describeHold(h *store.Hold) string {
	if h.Until.IsZero() {
		return "held down by user request until it is restarted or started"
	}
	return fmt.Sprintf("held down for %s by user request", h.Until.Sub(h.Since))
}

// release ends the node's hold, if it has one.
func (n *Node) release() { n.Hold, n.heldUntil = nil, 0 }

func (n *Node) expireHold(now Time) {
	if n.heldUntil != 0 && now.Mono >= n.heldUntil {
		n.release()
	}
}

// restoreHold takes over a stored hold, or nil. The wall clock may have been set back, so the
// remaining time is capped at the hold's duration.
func (n *Node) restoreHold(s *step, h *store.Hold) {
	n.Hold, n.savedHold = h, h
	if h == nil || h.Until.IsZero() {
		return
	}
	if left := min(h.Until.Sub(s.now.Wall), h.Until.Sub(h.Since)); left > 0 {
		n.heldUntil = s.now.Mono + left
	} else {
		n.release()
	}
}

// resumeHold is called when a process was adopted. If the hold was meant for it, the earlier
// controller may not have sent the signal. Any other process was started by the user.
func (n *Node) resumeHold(s *step) {
	h, p := n.Hold, n.Process
	if h == nil {
		return
	}
	if h.Process == nil || *h.Process != p.ID {
		s.log(slog.LevelWarn, n, "a held node was started by hand", "pid", p.ID.PID)
		n.release()
		return
	}
	sig, err := proc.ParseSignal(h.Signal)
	if err != nil {
		sig = syscall.SIGKILL
	}
	p.signal = sig
	s.normal(n, v1alpha1.EventKilling, "sent %s to pid %d: %s", proc.SignalName(sig), p.ID.PID, describeHold(h))
	n.signal(s, sig, 0)
}
