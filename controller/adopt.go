package controller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// The controller adopts a running node in two ways: from the record (a store.Run) that an earlier
// controller wrote about the node's process (see load), or by asking the node for its identity over
// HTTP (see findRunning). An adopted node is managed like any other, except that its exit code may
// be unavailable.

// load reads the stored record of a node, and adopts the recorded process if it is still running.
// After load has succeeded for a node, further calls do nothing.
func (c *Controller) load(n *node) error {
	m := &n.machine
	if m.loaded {
		return nil
	}
	cl, err := c.cluster(n.key.cluster)
	if err != nil {
		return err
	}
	run, err := c.store.Run(n.key.cluster, n.key.node)
	if err != nil {
		return err
	}
	m.run = run
	if left := run.NextStart.Sub(c.clock.Now()); !run.NextStart.IsZero() && left > 0 {
		m.notBefore = c.clock.Mono() + min(left, v1alpha1.MaxBackoff.Duration())
		if run.LastTermination != nil {
			m.why = run.LastTermination.Reason
		}
	}
	if err := c.loadHold(n); err != nil {
		return err
	}
	if run.Process == nil {
		// The previous controller may have stopped after it recorded the exit of the process, but
		// before it wrote the line about that exit to the node's log. Write the line if it is
		// missing.
		c.logEnd(&run)
		m.loaded = true
		return nil
	}
	p, err := c.procs.Find(*run.Process)
	switch {
	case err == nil:
		err = c.adoptRecorded(n, cl, p)
	case errors.Is(err, proc.ErrGone):
		err = c.recordMissedExit(n, cl)
	}
	m.loaded = err == nil
	return err
}

// adoptRecorded adopts the process p. The caller has checked that the pid, start time and boot id
// of p match the node's record. The first probe later checks the identity that the node reports
// (see confirm).
func (c *Controller) adoptRecorded(n *node, cl *v1alpha1.Cluster, p proc.Process) error {
	m := &n.machine
	c.adoptKey(cl, m.run.KeyID)
	c.attach(n, p, true)
	if m.run.Generation == cl.Generation {
		// The spec is unchanged, so the process has the current settings. Recompute their hash,
		// because another version of this program may have hashed them differently.
		m.run.Settings = cl.Spec.SettingsHash()
	}
	pid := p.Identity().PID
	c.log.Warn("node adopted", "cluster", n.key.cluster, "node", n.key.node, "pid", pid, "reason", "recorded by an earlier controller")
	c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventAdopted, "pid %d, started by an earlier controller", pid)
	if m.run.Stopping {
		m.stopping, m.maybeUnsignalled = true, true
		c.mu.Lock()
		n.observed.Draining = true
		n.observed.KillAt = c.clock.Mono() + cl.Spec.TerminationGracePeriod.Duration()
		c.mu.Unlock()
	}
	return c.resumeHold(n)
}

// recordMissedExit records that the process exited while no controller was running. The reason for
// the exit is unknown, so it does not count as a failure and causes no back-off.
func (c *Controller) recordMissedExit(n *node, cl *v1alpha1.Cluster) error {
	m := &n.machine
	pid := m.run.Process.PID
	how := plan.Exit{Reason: "exited while no controller was running", Requested: m.run.Stopping}
	outcome := plan.After(&cl.Spec, 0, how, 0)
	run := m.run
	run.Process = nil
	run.Failures = 0
	run.Again = !how.Requested
	run.NextStart = time.Time{}
	run.Halted, run.HaltedUnder = outcome.Halted, wantedHash(&cl.Spec, n.key.node)
	run.LastTermination = &v1alpha1.Termination{ExitCode: -1, Reason: how.Reason, At: v1alpha1.MicroTime{Time: c.clock.Now()}}
	c.mu.Lock()
	run.EndLine = endLine(&run, pid, how.Reason, cmp.Or(outcome.Halted, restarting(0, 0)), how.Requested, c.heldLocked(n))
	c.mu.Unlock()
	if err := c.store.PutRun(run); err != nil {
		return err
	}
	c.logEnd(&run)
	c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventExited, "pid %d: %s", pid, how.Reason)
	m.run = run
	m.notBefore, m.why = 0, how.Reason
	return nil
}

// findRunning adopts a running process of the node for which the controller has no record. Such a
// process exists if a user started it, if a controller exited before recording it, or if the
// records were lost. The identity that the node reports is compared with what the operating system
// says about the process (see claim).
func (c *Controller) findRunning(ctx context.Context, n *node, cl *v1alpha1.Cluster) error {
	m := &n.machine
	spec, ok := cl.Spec.Node(n.key.node)
	if m.process != nil || !ok {
		return nil
	}
	answer, err := c.o.nodes.Identity(ctx, nodeapi.Address(spec, spec.HTTPPort))
	if err != nil || answer.Node == "" {
		m.refused = ""
		return nil // no node answers; if another program has the port, starting the node reports that
	}
	p, err := c.claim(ctx, n.key, &cl.Spec, spec, answer)
	if errors.Is(err, proc.ErrGone) {
		return nil // the process exited after it responded
	}
	if err != nil {
		if m.refused != err.Error() {
			m.refused = err.Error()
			c.log.Warn("cannot adopt a running process", "cluster", n.key.cluster, "node", n.key.node, "pid", answer.PID, "err", err)
			c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventRefused, "cannot adopt pid %d: %v", answer.PID, err)
		}
		return nil
	}
	m.refused = ""
	id := p.Identity()
	run := m.run
	run.Process = &id
	run.StartedAt = c.clock.Now()
	if at, ok := id.StartedAt(run.StartedAt); ok {
		run.StartedAt = at
	}
	run.Executable, run.LogFile = "", datadir.LogFile(cl.Spec.DataRoot, spec.ID)
	run.DataDir = filepath.Join(cl.Spec.DataRoot, spec.ID)
	run.Ports = []int{spec.Port, spec.PeerPort, spec.HTTPPort, spec.KafkaPort}
	run.Address = m.place.address
	// Assume that the settings of the process match the spec, so that the node is not restarted. In
	// a cluster that spans several machines, the first probe replaces this assumption with the
	// settings that the node reports.
	run.Settings, run.Generation = cl.Spec.SettingsHash(), cl.Generation
	run.UID = answer.UID
	run.Incarnation = answer.Incarnation
	run.KeyID = answer.KeyID
	run.NextStart = time.Time{}
	run.Again = false
	run.Stopping = false
	run.Halted = ""
	run.Failures = 0
	run.EndLine = ""
	if err := c.store.PutRun(run); err != nil {
		return err
	}
	m.run = run
	m.failure = ""
	m.notBefore = 0
	m.why = ""
	c.adoptKey(cl, run.KeyID)
	c.attach(n, p, true)
	m.confirmed = true
	c.log.Warn("node adopted", "cluster", n.key.cluster, "node", n.key.node, "pid", id.PID, "reason", "found running on its port")
	c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventAdopted, "pid %d, found running on the node's port", id.PID)
	return c.resumeHold(n)
}

// claim checks that answer came from the node k, and returns the node's process. The cluster, node
// name and data folder in answer must be the expected ones, and the pid must exist. After claim has
// obtained a handle on the process, it asks the node for its identity a second time. Otherwise the
// node could have exited after its first answer, and the handle could refer to another process that
// has reused the pid.
func (c *Controller) claim(ctx context.Context, k key, cluster *v1alpha1.ClusterSpec, spec v1alpha1.NodeSpec, answer nodestatus.Identity) (proc.Process, error) {
	if answer.Node != k.node || answer.Cluster != k.cluster {
		return nil, fmt.Errorf("port %d is in use by node %s of cluster %s (pid %d); stop it or choose another port", spec.HTTPPort, answer.Node, answer.Cluster, answer.PID)
	}
	if want := filepath.Join(cluster.DataRoot, spec.ID); !datadir.SameFolder(answer.DataDir, want) {
		return nil, fmt.Errorf("port %d is in use by this node with another data folder, %s instead of %s (pid %d); stop it or choose another port", spec.HTTPPort, answer.DataDir, want, answer.PID)
	}
	if own := proc.PIDNamespace(); own != "" && answer.PIDNamespace != "" && answer.PIDNamespace != own {
		return nil, fmt.Errorf("port %d is in use by this node in another container, where the controller cannot manage it; stop it, or give that container its own address", spec.HTTPPort)
	}
	who, err := c.procs.Identify(answer.PID)
	if err != nil {
		return nil, fmt.Errorf("node %s reports pid %d, which was not found: %w", answer.Node, answer.PID, err)
	}
	if answer.BootID != "" && who.BootID != answer.BootID {
		return nil, fmt.Errorf("node %s reports pid %d of another machine or boot", answer.Node, answer.PID)
	}
	p, err := c.procs.Find(who)
	if err != nil {
		return nil, fmt.Errorf("node %s reports pid %d, which was not found: %w", answer.Node, answer.PID, err)
	}
	again, err := c.o.nodes.Identity(ctx, nodeapi.Address(spec, spec.HTTPPort))
	if err != nil || again != answer {
		return nil, fmt.Errorf("node %s (pid %d) stopped responding: %w", answer.Node, answer.PID, proc.ErrGone)
	}
	return p, nil
}

// confirm checks that the recorded process is the one that answers on the node's port, and stores
// the incarnation that the node reports. It does nothing if the process is already confirmed.
func (c *Controller) confirm(ctx context.Context, n *node, cl *v1alpha1.Cluster, spec v1alpha1.NodeSpec) error {
	m := &n.machine
	if m.confirmed {
		return nil
	}
	answer, err := c.o.nodes.Identity(ctx, nodeapi.Address(spec, spec.HTTPPort))
	if err != nil {
		return err
	}
	id, want := m.process.Identity(), filepath.Join(cl.Spec.DataRoot, spec.ID)
	if answer.PID != id.PID || answer.BootID != "" && answer.BootID != id.BootID || !datadir.SameFolder(answer.DataDir, want) {
		err := fmt.Errorf("port %d is in use by pid %d with the folder %s, instead of pid %d with %s", spec.HTTPPort, answer.PID, answer.DataDir, id.PID, want)
		if m.refused != err.Error() {
			m.refused = err.Error()
			c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventRefused, "%v", err)
		}
		return err
	}
	m.confirmed, m.refused = true, ""
	if m.run.UID != answer.UID || m.run.Incarnation != answer.Incarnation || m.run.KeyID != answer.KeyID {
		m.run.UID = answer.UID
		m.run.Incarnation = answer.Incarnation
		m.run.KeyID = answer.KeyID
		c.save(n)
	}
	return nil
}

// save writes the node's record. If that fails, the next pass starts by retrying the write.
func (c *Controller) save(n *node) {
	n.machine.unsaved = true
	if err := c.saveIfChanged(n); err != nil {
		c.log.Error("cannot write the record of a node", "cluster", n.key.cluster, "node", n.key.node, "err", err)
	}
}

// saveIfChanged writes the record if it has unsaved changes.
func (c *Controller) saveIfChanged(n *node) error {
	if !n.machine.unsaved {
		return nil
	}
	err := c.store.PutRun(n.machine.run)
	n.machine.unsaved = err != nil
	return err
}

// portsFree returns an error if a process other than the node itself uses one of the node's ports.
// The error names that process.
func (c *Controller) portsFree(ctx context.Context, k key, cluster *v1alpha1.ClusterSpec, spec v1alpha1.NodeSpec) error {
	for _, p := range []struct {
		network string
		port    int
	}{{"tcp", spec.Port}, {"tcp", spec.PeerPort}, {"udp", spec.PeerPort}, {"tcp", spec.HTTPPort}, {"tcp", spec.KafkaPort}} {
		err := c.portFree(spec, p.network, p.port)
		if err == nil {
			continue
		}
		answer, ierr := c.o.nodes.Identity(ctx, nodeapi.Address(spec, spec.HTTPPort))
		if ierr != nil || answer.Node == "" {
			return err
		}
		_, err = c.claim(ctx, k, cluster, spec, answer)
		return err
	}
	return nil
}

// errKafkaPort is the advice in the error for a Kafka port that is in use.
var errKafkaPort = errors.New("stop it or choose another kafkaPort")

// portFree returns an error if any process uses this port of the node.
func (c *Controller) portFree(spec v1alpha1.NodeSpec, network string, port int) error {
	err := c.procs.CheckPort(network, nodeapi.Address(spec, port))
	if pe := (*proc.PortError)(nil); !errors.As(err, &pe) || !pe.InUse {
		return err
	}
	if port == spec.KafkaPort {
		return fmt.Errorf("%w; %w", err, errKafkaPort)
	}
	return fmt.Errorf("%w; stop it or choose another port", err)
}
