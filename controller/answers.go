package controller

import (
	"context"
	"errors"
	"fmt"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// probe asks a node that runs on this machine for its readiness and status, and records the result.
func (c *Controller) probe(ctx context.Context, n *node, cl *v1alpha1.Cluster) {
	m := &n.machine
	spec, ok := cl.Spec.Node(n.key.node)
	if m.process == nil || !ok {
		return
	}
	if m.place.unresolved && m.run.Address != "" {
		// The host name cannot be resolved at the moment, so use the address that the node was
		// started with. Otherwise the probe would fail and a healthy node would count as not ready.
		// The controller could then restart the node even though the quorum depends on it.
		spec.Host = m.run.Address
	}
	addr := nodeapi.Address(spec, spec.HTTPPort)
	ready := c.o.nodes.Ready(ctx, addr)
	st, err := c.o.nodes.Status(ctx, addr)
	if err == nil && (st.Node != n.key.node || st.Cluster != n.key.cluster) {
		err = fmt.Errorf("node %s of cluster %s responds on its port %d", st.Node, st.Cluster, spec.HTTPPort)
	}
	if err == nil && len(st.Groups) > 0 {
		// If the node reports another incarnation than the recorded one, its identity must be
		// confirmed again.
		m.confirmed = m.confirmed && m.run.Incarnation == st.Incarnation
		err = c.confirm(ctx, n, cl, spec)
		if len(m.status.Groups) == 0 && errors.As(ready, new(*nodeapi.NotReadyError)) {
			ready = c.o.nodes.Ready(ctx, addr) // the first answer may be from before the node had started
		}
	}
	if err != nil && m.ready && c.exiting(m.process) {
		m.ready = false
		return // the exit has queued another pass, which will report it
	}
	if err != nil {
		m.misses++
		c.readiness(n, err)
		m.ready = false
		m.notReady = "it is not responding: " + nodeapi.Briefly(err)
		return
	}
	if cl.Spec.IsSpread() && st.Process.Settings != "" {
		// Trust the settings that the node reports more than our record. The controllers of the
		// other machines see only that report. If it shows outdated settings, they wait for the
		// node to restart. So we must restart the node, even if our record says that it is up to
		// date.
		m.run.Settings = st.Process.Settings
	}
	c.answered(n, st, ready)
}

// answered processes the response of a node. ready is the result of its readiness probe.
func (c *Controller) answered(n *node, st nodestatus.Status, ready error) {
	m := &n.machine
	m.misses = 0
	m.status = st
	c.recordReports(n)
	c.throughput.Take(n.key.cluster, n.key.node, &st, c.clock.Now())
	c.readiness(n, ready)
	m.ready = ready == nil
	m.notReady = ""
	var nr *nodeapi.NotReadyError
	switch {
	case ready == nil:
		if !m.everReady {
			c.log.Info("node ready", "cluster", n.key.cluster, "node", n.key.node, "pid", m.process.Identity().PID)
		}
		m.everReady = true
	case errors.As(ready, &nr):
		m.notReady = nr.Why
	default:
		m.notReady = nodeapi.Briefly(ready)
	}
	if why := m.diskFull(); why != "" && !m.ready {
		// Prefer the full disk as the reason. The readiness probe was answered before the status
		// request, so the probe's answer may not mention the full disk yet.
		m.notReady = why
	}
}

// exiting reports whether a process that has stopped responding exits within exitTimeout. It has to
// wait, because the connections of a process close shortly before its exit is visible.
func (c *Controller) exiting(p proc.Process) bool {
	timer := c.clock.NewTimer(exitTimeout)
	defer timer.Stop()
	select {
	case <-p.Done():
		return true
	case <-timer.C():
		return false
	case <-c.ctx.Done():
		return false
	}
}
