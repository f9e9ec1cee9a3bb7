package controller

import (
	"context"
	"syscall"

	"github.com/wiber/wiber/controller/plan"
)

// continueStop completes the stop of a node that is already draining.
func (c *Controller) continueStop(ctx context.Context, n *node, a plan.Action) {
	m := &n.machine
	if a.Force && !m.forced {
		c.explainStop(ctx, n, a)
	}
	if m.maybeUnsignalled {
		m.maybeUnsignalled = false
		c.terminate(n)
	}
}

// mustForce reports whether a user has forced the stop of a node elsewhere, and the node has not
// been told yet. The node must be told even if it was already asked to exit, because it may be
// waiting for its permission to leave.
func (c *Controller) mustForce(n *node) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return n.observed.Request == plan.Force && !n.machine.forced
}

// terminate sends SIGTERM, unless the node is already leaving. A second SIGTERM would end the
// process without waiting or draining.
func (c *Controller) terminate(n *node) {
	if !n.machine.status.Process.Draining {
		c.signal(n, syscall.SIGTERM)
	}
}

// explainStop tells a node what SIGTERM cannot: why it is being stopped, and whether it must exit
// without asking the other nodes. A user who started the node by hand looks for the reason in its
// log, not in the controller's events. Errors are only logged, because the node exits even if this
// request fails.
func (c *Controller) explainStop(ctx context.Context, n *node, a plan.Action) {
	n.machine.forced = a.Force
	cl, err := c.cluster(n.key.cluster)
	if err != nil {
		return
	}
	spec, ok := cl.Spec.Node(n.key.node)
	if !ok || n.machine.moved() {
		return
	}
	why := "stopped by the controller: " + a.Reason
	if spec.Stopped {
		why += "; to run it, use wiberctl start " + spec.ID
	}
	if err := c.o.nodes.Drain(ctx, address(spec, spec.HTTPPort), why, a.Force); err != nil {
		n.machine.forced = false // so that the next pass sends the request again
		c.log.Warn("cannot send a node the reason for its stop", "cluster", n.key.cluster, "node", n.key.node, "err", err)
	}
}

// waitingToLeave returns the text in which a node says what it is waiting for before it exits, such
// as "waiting for n3 (catching up)". It returns "" if the node is not waiting or its last probe
// failed.
func (m *machine) waitingToLeave() string {
	if m.misses > 0 {
		return ""
	}
	return m.status.Process.Waiting
}
