package controller

import (
	"context"
	"syscall"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
)

// continueStop is called for a node that is already being stopped. If the stop has become forced,
// it tells the node to exit without waiting. If an earlier controller began the stop and may not
// have sent SIGTERM, continueStop sends that signal.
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

// mustForce reports whether a user has forced the stop of a node on another machine, and the node
// has not yet been told that the stop is forced. A node that was already asked to exit must be told
// too, because it may be waiting for its permission to leave.
func (c *Controller) mustForce(n *node) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return n.observed.Request == plan.Force && !n.machine.forced
}

// terminate sends SIGTERM, unless the node reports that it is already draining. A second SIGTERM
// would make the node exit at once, without waiting for its permission to leave and without
// finishing the drain.
func (c *Controller) terminate(n *node) {
	if !n.machine.status.Process.Draining {
		c.signal(n, syscall.SIGTERM)
	}
}

// explainStop sends a node two things that SIGTERM cannot carry: why the node is being stopped, and
// whether it must exit without asking the other nodes. The node gets the reason because a user who
// started it by hand looks in its log, not in the controller's events. Errors are only logged,
// because the node exits even if this request fails.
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
	if err := c.o.nodes.Drain(ctx, nodeapi.Address(spec, spec.HTTPPort), why, a.Force); err != nil {
		n.machine.forced = false // so that the next pass sends the request again
		c.log.Warn("cannot send a node the reason for its stop", "cluster", n.key.cluster, "node", n.key.node, "err", err)
	}
}

// waitingToLeave returns the node's own description of what it is waiting for before it exits, such
// as "waiting for n3 (catching up)". It returns "" if the node is not waiting, or if the node did
// not answer the controller's last request for its state.
func (m *machine) waitingToLeave() string {
	if m.misses > 0 {
		return ""
	}
	return m.status.Process.Waiting
}
