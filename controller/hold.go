package controller

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// A hold simulates a fault: the controller ends the node's process with a signal, and keeps the
// node down although the spec says that it should run. The hold is stored before the signal is
// sent, so that it survives a restart of the controller. A hold ends when it expires, when the user
// starts or restarts the node (with or without the controller), or when the node is stopped in the
// spec.

// holding is the form in which the controller keeps a hold in memory. It is guarded by
// Controller.mu.
type holding struct {
	store.Hold
	until time.Duration // end of the hold on the monotonic clock; 0 if it has no time limit
}

// expired reports whether the hold has ended.
func (h *holding) expired(now time.Duration) bool { return h.until != 0 && now >= h.until }

// heldLocked returns the current hold, or nil.
func (c *Controller) heldLocked(n *node) *holding {
	if n.hold == nil || n.hold.expired(c.clock.Mono()) {
		return nil
	}
	return n.hold
}

// Hold implements apiserver.Backend.
func (c *Controller) Hold(ctx context.Context, cluster, id string, sig syscall.Signal, d time.Duration) error {
	cl, spec, err := c.pickNode(cluster, id)
	if err != nil {
		return err
	}
	k := key{cl.Name, id}
	switch {
	case !proc.Ends(sig):
		return v1alpha1.NewStatus(v1alpha1.ReasonBadRequest, "%s does not stop a process, so it cannot be used with hold or for", proc.SignalName(sig))
	case c.isElsewhere(cl, spec):
		return c.refused(k, false, cannotKill(spec))
	case spec.Stopped:
		return c.refused(k, false, v1alpha1.Conflict(v1alpha1.KindNode, id, "it is already stopped; only a node that should run can be held down"))
	}
	h := &holding{Hold: store.Hold{Cluster: k.cluster, Node: id, Since: c.clock.Now(), Signal: proc.SignalName(sig)}}
	if d > 0 {
		h.Until, h.until = h.Since.Add(d), c.clock.Mono()+d
	}
	c.mu.Lock()
	n := c.nodeLocked(k)
	before := n.hold
	n.hold = h // from now on, the controller does not decide to start the node
	c.mu.Unlock()
	c.queue.Add(k)

	// If the node is being started, wait until that is done, so that the new process gets the
	// signal.
	var p proc.Process
	err = c.wait(ctx, func() (bool, error) {
		p = n.process
		return !n.starting && n.reported.passes > 0, nil
	})
	if err == nil {
		err = c.keepHold(n, h, p)
	}
	if err != nil {
		c.mu.Lock()
		if n.hold == h {
			n.hold = before
		}
		c.mu.Unlock()
		c.queue.Add(k)
		return err
	}
	c.events.Warning(k.cluster, k.node, v1alpha1.EventHeld, "%s", h)
	c.log.Warn("node is held down", "cluster", k.cluster, "node", id, "reason", h.String())
	c.queue.Add(k)
	if p != nil {
		if err := c.kill(ctx, n, p, sig); err != nil {
			return err
		}
	}
	return c.wait(ctx, func() (bool, error) { return n.reported.held || n.hold != h || h.expired(c.clock.Mono()), nil })
}

// String describes the hold for users.
func (h *holding) String() string {
	if h.Until.IsZero() {
		return "held down by user request until it is restarted or started"
	}
	return fmt.Sprintf("held down for %s by user request", h.Until.Sub(h.Since))
}

// keepHold writes the hold h to the store, together with the identity of the process p, if there is
// one. It returns an error if another request has already ended or replaced h.
func (c *Controller) keepHold(n *node, h *holding, p proc.Process) error {
	c.holdMu.Lock()
	defer c.holdMu.Unlock()
	written := h.Hold
	if p != nil {
		id := p.Identity()
		written.Process = &id
	}
	c.mu.Lock()
	mine := n.hold == h
	if mine {
		h.Hold = written
	}
	c.mu.Unlock()
	if !mine {
		return v1alpha1.Conflict(v1alpha1.KindNode, n.key.node, "it has been started, stopped or held down by another request")
	}
	return c.store.PutHold(written)
}

// release ends the hold of a node, if any.
func (c *Controller) release(n *node) error {
	return c.releaseIf(n, func(*holding) bool { return true })
}

// releaseStopped ends the holds of nodes that are stopped in the spec.
func (c *Controller) releaseStopped(cl *v1alpha1.Cluster) error {
	for _, spec := range cl.Spec.Nodes {
		if !spec.Stopped {
			continue
		}
		if err := c.release(c.node(key{cl.Name, spec.ID})); err != nil {
			return err
		}
	}
	return nil
}

// releaseIf ends the hold of a node if cond returns true for that hold. cond is called with c.mu
// locked.
func (c *Controller) releaseIf(n *node, cond func(*holding) bool) error {
	c.holdMu.Lock()
	defer c.holdMu.Unlock()
	c.mu.Lock()
	end := n.hold != nil && cond(n.hold)
	if end {
		n.hold = nil
	}
	c.mu.Unlock()
	if !end {
		return nil
	}
	return c.store.DeleteHold(n.key.cluster, n.key.node)
}

// loadHold reads the hold that an earlier controller stored for the node, if any. The remaining
// time is computed with the wall clock. That clock may have been set back, so the result is capped
// at the hold's original duration.
func (c *Controller) loadHold(n *node) error {
	written, err := c.store.Hold(n.key.cluster, n.key.node)
	if err != nil || written == nil {
		return err
	}
	h := &holding{Hold: *written}
	if !h.Until.IsZero() {
		left := max(min(h.Until.Sub(c.clock.Now()), h.Until.Sub(h.Since)), 0)
		h.until = max(c.clock.Mono()+left, 1)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n.hold = h
	return nil
}

// resumeHold is called after the node's process was adopted, and does nothing unless the node is
// held. If the hold was stored for this process, the previous controller may have exited before
// sending the signal, so resumeHold sends it. Any other process must have been started by the user,
// so resumeHold ends the hold.
func (c *Controller) resumeHold(n *node) error {
	c.mu.Lock()
	h := c.heldLocked(n)
	c.mu.Unlock()
	if h == nil {
		return nil
	}
	id := n.machine.process.Identity()
	if h.Process == nil || *h.Process != id {
		c.log.Warn("a held node was started by hand", "cluster", n.key.cluster, "node", n.key.node, "pid", id.PID)
		return c.release(n)
	}
	sig, err := proc.ParseSignal(h.Signal)
	if err != nil {
		sig = syscall.SIGKILL
	}
	c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventKilling, "sent %s to pid %d: %s", proc.SignalName(sig), id.PID, h)
	c.recordSignal(n, id.PID, sig)
	c.signal(n, sig)
	return nil
}

// recordSignal remembers that a user asked for sig to be sent to the process pid, so that the exit
// of the process can be explained. It ignores signals that do not end a process.
func (c *Controller) recordSignal(n *node, pid int, sig syscall.Signal) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if proc.Ends(sig) {
		n.signal = userSignal{pid, sig}
	}
}

// kill sends a signal to a node's process and, if the signal is a terminating one, waits for the
// exit.
func (c *Controller) kill(ctx context.Context, n *node, p proc.Process, sig syscall.Signal) error {
	pid := p.Identity().PID
	c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventKilling, "sent %s to pid %d by user request", proc.SignalName(sig), pid)
	c.recordSignal(n, pid, sig)
	c.log.Warn("signal sent to a node", "cluster", n.key.cluster, "node", n.key.node, "pid", pid, "signal", proc.SignalName(sig))
	if err := p.Signal(sig); err != nil && !errors.Is(err, proc.ErrGone) {
		return fmt.Errorf("signal node %s: %w", n.key.node, err)
	}
	if !proc.Ends(sig) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, killWait)
	defer cancel()
	err := c.wait(ctx, func() (bool, error) { return n.reported.pid != pid, nil })
	if errors.Is(err, context.DeadlineExceeded) {
		return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "node %s is still running as pid %d after the signal", n.key.node, pid)
	}
	return err
}
