package controller

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"syscall"
	"time"

	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// node is what the controller knows about a node. The field machine is used only by the node's
// worker, which is the goroutine that currently reconciles the node. The other fields are shared
// and guarded by Controller.mu.
type node struct {
	key     key
	machine machine

	// observed is the node's state in the form that package plan needs. It is updated as soon as a
	// decision is made, so that the next decision takes the earlier one into account.
	observed plan.Node
	// process is the node's running process, or nil. API requests use it to send signals.
	process proc.Process
	// settings is the hash of the settings that the process was started with. Controller.stateLocked
	// derives plan.Node.Outdated from it, so that all nodes are compared with the same spec.
	settings string
	// keysChanged is set if the process was started with another version of the key file, whose keys
	// still work with the controller's.
	keysChanged bool
	// adoptedKey replaces the controller's key for this node, if it is not nil. See adoptKey.
	adoptedKey *datadir.KeyFile
	// groups are the raft groups in the node's last response.
	groups []nodestatus.Group
	// problems are the problems in the node's last response. They are valid only while its process
	// is running.
	problems []nodestatus.Problem
	// diskFilling is set when a DiskFilling event is recorded, and cleared when the disk has enough
	// space again. Only the node's worker uses it.
	diskFilling bool
	// repairs counts the repaired files that were already reported as events.
	repairs repairs
	// clear is set to ask the node's worker to end the node's back-off or halt. refusal is set if a
	// user requested a restart and it was refused; it holds the reason.
	clear   bool
	refusal plan.Action
	// hold is the user's request to keep the node down, or nil. Controller.holdMu keeps this field
	// consistent with the hold in the store.
	hold *holding
	// signal is the last signal that a user asked to send to end the node's process.
	signal userSignal
	// starting is set when the worker decides to start the node. It is cleared at the end of the
	// same pass, when the worker updates the field reported.
	starting bool
	// reported is the result of the last pass. API requests watch it to learn when the change that
	// they asked for has happened.
	reported reported
}

// reported is the result of one reconcile pass over a node. The worker publishes it after it has
// written the node's status.
type reported struct {
	passes int
	// generation is the generation of the cluster's spec that the pass was based on.
	generation int64
	pid        int
	// start identifies the process of a node on another machine. The pid is not enough for that,
	// because in a container it may be the same at every start.
	start string
	// attempts counts the attempts to start the node. failure is the error of the last attempt, or
	// empty.
	attempts int
	failure  string
	// exited describes the last exit of the node. It is empty if that exit was expected, or if a
	// process has been started since.
	exited string
	// draining is set if the process was asked to exit.
	draining bool
	// waiting is set if the process was asked to exit, but keeps running until it gets permission to
	// leave.
	waiting bool
	// held is set if the node has no process because of a hold.
	held bool
	// diskFull is set if the node stores no messages because its disk is full.
	diskFull bool
}

// machine is the part of a node's state that only the node's worker uses.
type machine struct {
	processState

	place   place
	watched watched // used only while the node is on another machine

	loaded bool
	run    store.Run
	// unsaved is set if run has changes that are not in the store yet.
	unsaved bool
	// refused is set if a process responds on the node's port, but the controller does not accept
	// it as this node. It holds the reason.
	refused string
	// decidedAt is the time of the last decision, on the monotonic clock. generation is the
	// generation of the spec that the decision was based on.
	decidedAt  time.Duration
	generation int64
	notBefore  time.Duration // end of the back-off, on the monotonic clock
	why        string        // the exit or the failed start that caused the back-off

	status   nodestatus.Status // the node's last response
	attempts int
	failure  string // error of the last attempt to start the node; empty if there was none
}

// processState describes the running process of a node. It is zero while there is none.
type processState struct {
	process proc.Process
	// adopted is set if the process was started by another controller or a user.
	adopted bool
	// confirmed is set once the controller has checked that the identity reported by the process
	// matches what the controller has stored about the node.
	confirmed bool
	// startedAt is when the process was started or adopted, on the monotonic clock.
	startedAt time.Duration
	// stopping is set if the process was asked to exit.
	stopping bool
	// forced is set if the process was asked to exit without waiting for the other nodes.
	forced bool
	// maybeUnsignalled is set if an earlier controller began the stop, and may not have sent SIGTERM.
	maybeUnsignalled bool

	everReady bool // the process has been ready at least once since it was started or adopted
	// unready is set if this controller started the process or has seen it not ready. A Ready event
	// is recorded only if it is set.
	unready  bool
	ready    bool   // the last probe found the node ready
	notReady string // why the node is not ready
	misses   int    // failed probes in a row
}

// reconcileNode performs one pass over a node: observe, decide, act, and write its status.
func (c *Controller) reconcileNode(ctx context.Context, k key, cl *v1alpha1.Cluster) (again time.Duration, err error) {
	c.mu.Lock()
	n, known := c.nodes[k]
	c.mu.Unlock()
	if !known {
		return 0, nil // the node was removed from the spec
	}
	m := &n.machine
	if err := c.load(n); err != nil {
		return 0, err
	}
	if err := c.saveIfChanged(n); err != nil {
		return 0, err
	}
	if err := c.detectExit(n, cl); err != nil {
		return 0, err
	}
	if err := c.look(ctx, n, cl); err != nil {
		return 0, err
	}

	action, ok, err := c.decide(ctx, n, cl.Name)
	if err != nil {
		return 0, err
	}
	switch {
	case ok && !m.place.elsewhere:
		c.act(ctx, n, action)
	case ok && (action.Kind == plan.Stop || c.mustForce(n)):
		c.requestRestart(ctx, n, cl, action)
	}
	if err := c.saveIfChanged(n); err != nil {
		return 0, err // the status must not show a process that is not in the store yet
	}
	if action.Kind == plan.Start && m.process != nil {
		c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventStarted, "pid %d", m.process.Identity().PID)
	}
	if err := c.writeStatus(n); err != nil {
		return 0, err
	}
	return c.nextPass(m, action), nil
}

// look finds out on which machine the node belongs, and then asks the node for its current state.
func (c *Controller) look(ctx context.Context, n *node, cl *v1alpha1.Cluster) error {
	m := &n.machine
	if err := c.locate(ctx, n, cl); err != nil {
		return err
	}
	if m.place.elsewhere {
		c.observe(ctx, n, cl)
		return nil
	}
	if err := c.findRunning(ctx, n, cl); err != nil {
		return err
	}
	if m.moved() {
		m.ready, m.notReady = false, "its address changed"
	} else {
		c.probe(ctx, n, cl)
	}
	return nil
}

// attach sets p as the node's process. When p exits, the node is added to the work queue, so that
// the exit is handled at once.
func (c *Controller) attach(n *node, p proc.Process, adopted bool) {
	m := &n.machine
	m.processState = processState{
		process:   p,
		adopted:   adopted,
		startedAt: c.clock.Mono(),
		unready:   !adopted,
		notReady:  "it is not responding yet",
	}
	m.status = nodestatus.Status{}
	c.wg.Go(func() {
		select {
		case <-p.Done():
			c.queue.Add(n.key)
		case <-c.ctx.Done():
		}
	})
}

// detectExit records the exit of the process, if it has exited.
func (c *Controller) detectExit(n *node, cl *v1alpha1.Cluster) error {
	m := &n.machine
	if m.process == nil {
		return nil
	}
	select {
	case <-m.process.Done():
	default:
		return nil
	}
	exit, pid, now := m.process.Exit(), m.process.Identity().PID, c.clock.Now()
	c.mu.Lock()
	signal, hold := n.signal, c.heldLocked(n)
	c.mu.Unlock()
	reason := howEnded(exit, pid, m.stopping, signal)
	restart := !m.stopping && exit.Known && exit.Code == v1alpha1.ExitRestart
	if restart {
		reason = "stopped on request, for a restart from another machine"
	}
	how := plan.Exit{Requested: m.stopping || restart, Killed: signal.pid == pid, Known: exit.Known, Code: exit.Code, Reason: reason, Ran: c.clock.Mono() - m.startedAt}
	if m.adopted {
		how.Ran = now.Sub(m.run.StartedAt)
	}
	outcome := plan.After(&cl.Spec, m.run.Failures, how, jitter())
	run := m.run
	run.Process = nil
	run.Stopping = false
	run.Failures = outcome.Failures
	run.Again = !how.Requested
	run.Halted, run.HaltedUnder = outcome.Halted, wantedHash(&cl.Spec, n.key.node)
	run.NextStart = time.Time{}
	if outcome.Delay > 0 && outcome.Halted == "" {
		run.NextStart = now.Add(outcome.Delay)
	}
	run.LastTermination = &v1alpha1.Termination{ExitCode: exit.Code, Signal: exit.Signal, At: v1alpha1.MicroTime{Time: now}}
	unexpected := run.Failures
	if how.Killed {
		unexpected = 0
	}
	next := cmp.Or(outcome.Halted, restarting(unexpected, outcome.Delay))
	run.EndLine = endLine(&run, pid, reason, next, how.Requested, hold)
	if said := proc.LastError(run.LogFile); exit.Known && exit.Code > 0 && said != "" {
		reason += ": " + said
		if exit.Code == v1alpha1.ExitNoRestart {
			run.Halted = reason // the node's own error is more specific
		}
	} else if exit.Known && exit.Code > 0 && !datadir.Exists(run.DataDir) {
		reason += ": its data folder was removed"
	} else if err := datadir.DiskError(run.DataDir); err != nil && !how.Requested && exit.Signal == "" {
		reason += ": " + err.Error()
	}
	run.LastTermination.Reason = reason
	if err := c.store.PutRun(run); err != nil {
		return err // retry in the next pass
	}
	c.logEnd(&run)
	log := c.log.With("cluster", n.key.cluster, "node", n.key.node, "pid", pid, "reason", reason)
	c.exited(n.key, pid, how.Requested, run, next, hold != nil)
	if how.Requested {
		log.Info("node stopped")
	} else {
		log.Warn("node exited", "restarts", run.Restarts, "delay", outcome.Delay, "halted", outcome.Halted)
	}
	m.run = run
	m.processState = processState{}
	m.status = nodestatus.Status{Incarnation: m.status.Incarnation, Version: m.status.Version}
	m.failure = ""
	m.notBefore, m.why = c.clock.Mono()+outcome.Delay, reason
	if how.Requested {
		m.why = ""
	}
	return nil
}

// copyTo copies the state that package plan needs into n. ours is the controller's secret key,
// which is compared with the key of the node's process. Controller.mu must be held.
func (m *machine) copyTo(n *node, ours *clusterkey.Key) {
	if n.adoptedKey != nil {
		ours = n.adoptedKey.Key
	}
	observed := &n.observed
	n.settings = m.run.Settings
	observed.Alive = m.process != nil
	observed.Elsewhere, observed.Moved = m.place.elsewhere, m.moved()
	observed.OtherKey = observed.Alive && !observed.Elsewhere && !ours.WorksWith(m.run.KeyID)
	n.keysChanged = observed.Alive && !observed.Elsewhere && !observed.OtherKey && m.run.KeyID != ours.ID()
	observed.Ready = observed.Alive && m.ready && !m.stopping
	observed.Draining = observed.Alive && m.stopping
	observed.AwaitedUntil = 0
	if observed.Alive && !m.everReady {
		observed.AwaitedUntil = m.startedAt + awaitReady
	}
	if observed.Elsewhere && !observed.Alive {
		observed.AwaitedUntil = m.watched.lostAt + awaitReturn
	}
	observed.Halted = m.run.Halted
	observed.NotBefore, observed.Why = m.notBefore, m.why
}

// probeOthers probes every node that counts as ready, except the node id. A node that fails the
// probe no longer counts as ready. This is necessary because the last probe may be seconds old, and
// a node may have hung since then.
func (c *Controller) probeOthers(ctx context.Context, cl *v1alpha1.Cluster, id string) {
	var wg sync.WaitGroup
	for _, spec := range cl.Spec.Nodes {
		c.mu.Lock()
		n := c.nodeLocked(key{cl.Name, spec.ID})
		ready := n.observed.Ready
		c.mu.Unlock()
		if spec.ID == id || !ready {
			continue
		}
		wg.Go(func() {
			if c.o.nodes.Ready(ctx, nodeapi.Address(spec, spec.HTTPPort)) == nil {
				return
			}
			c.mu.Lock()
			n.observed.Ready = false
			c.mu.Unlock()
			c.queue.Add(n.key)
		})
	}
	wg.Wait()
}

// decide returns the action for a node. If the action is disruptive, that is, it would make the
// node unavailable, decide first probes the other nodes and then decides again.
func (c *Controller) decide(ctx context.Context, n *node, cluster string) (a plan.Action, ok bool, err error) {
	a, ok, err = c.choose(n, cluster, false)
	if err != nil || !a.Disruptive {
		return a, ok, err
	}
	cl, err := c.cluster(cluster)
	if err != nil {
		return a, false, err
	}
	c.probeOthers(ctx, cl, n.key.node)
	return c.choose(n, cluster, true)
}

// choose asks package plan for the node's action. It records the action in n.observed, so that
// later decisions take it into account. probed says whether the other nodes have just been probed.
// If they have not, a disruptive action is returned without being recorded, so that the caller can
// probe them and choose again.
func (c *Controller) choose(n *node, cluster string, probed bool) (a plan.Action, ok bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	cl, err := c.cluster(cluster) // always decide on the latest spec
	if err != nil {
		return a, false, err
	}
	m := &n.machine
	if spec, ok := cl.Spec.Node(n.key.node); ok && spec.Host != m.place.host {
		c.queue.Add(n.key) // the host changed during this pass
		return a, false, nil
	}
	if n.clear || m.run.Halted != "" && m.run.HaltedUnder != wantedHash(&cl.Spec, n.key.node) {
		n.clear = false
		c.forget(n)
	}
	if m.process == nil && n.observed.Request != plan.None {
		n.observed.Request = plan.None // the process has exited; a normal start follows
		c.forget(n)
	}
	n.process = m.process
	n.groups = m.status.Groups
	m.copyTo(n, c.o.key)
	if n.observed.Alive && m.run.Generation != cl.Generation && m.run.Settings == cl.Spec.SettingsHash() {
		m.run.Generation, m.unsaved = cl.Generation, true
	}
	n.observed.Held, n.observed.HeldUntil = false, 0
	if h := c.heldLocked(n); h != nil {
		n.observed.Held, n.observed.HeldUntil = true, h.until
	}
	state := c.stateLocked(cl)
	m.decidedAt, m.generation = state.Now, cl.Generation
	for _, action := range plan.Cluster(&cl.Spec, state) {
		if action.Node == n.key.node {
			a, ok = action, true
		}
	}
	if a.Disruptive && !probed {
		return a, ok, nil
	}
	n.starting = ok && a.Kind == plan.Start
	if ok && a.Kind == plan.Wait && a.Quorum && n.observed.Request == plan.Restart && !n.observed.Draining {
		// The restart was safe when it was requested, but would now lose the quorum.
		n.observed.Request, n.refusal = plan.None, a
	}
	if ok && a.Kind == plan.Stop {
		n.observed.Draining = true
		n.observed.KillAt = c.clock.Mono() + cl.Spec.TerminationGracePeriod.Duration()
	}
	return a, ok, nil
}

// forget ends the back-off or halt of a node.
func (c *Controller) forget(n *node) {
	m := &n.machine
	m.run.Halted = ""
	m.run.Failures = 0
	m.run.NextStart = time.Time{}
	m.notBefore, m.why = 0, ""
}

// act carries out an action. It returns no error: a failure is logged or recorded in the node's
// state, and a later pass tries again.
func (c *Controller) act(ctx context.Context, n *node, a plan.Action) {
	m := &n.machine
	log := c.log.With("cluster", n.key.cluster, "node", n.key.node, "action", string(a.Kind), "reason", a.Reason)
	switch a.Kind {
	case plan.Start:
		m.attempts++
		c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventStarting, "%s", a.Reason)
		err := c.start(ctx, n)
		if err == nil {
			m.failure = ""
			log.Info("node started", "pid", m.process.Identity().PID)
			return
		}
		repeated := m.failure == err.Error()
		m.failure = err.Error()
		delay := logInUseDelay
		if !errors.Is(err, proc.ErrLogInUse) { // ErrLogInUse is not a failure: the node is running and will be adopted
			m.run.Failures++
			delay = c.startDelay(n)
		}
		m.notBefore, m.why = c.clock.Mono()+delay, m.failure
		m.run.NextStart = c.clock.Now().Add(delay)
		if !repeated {
			c.logStartFailed(&m.run, err)
		}
		log.Warn("cannot start node", "err", err, "delay", delay)
		c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventStartFailed, "%v", err)
	case plan.Stop:
		m.stopping, m.run.Stopping = true, true
		c.save(n)
		log.Info("stopping node", "pid", m.process.Identity().PID)
		c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventDraining, "sent SIGTERM to pid %d: %s", m.process.Identity().PID, a.Reason)
		if m.adopted || a.Force {
			c.explainStop(ctx, n, a)
		}
		c.terminate(n)
	case plan.Kill:
		log.Warn("killing node", "pid", m.process.Identity().PID)
		c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventKilling, "sent SIGKILL to pid %d: %s", m.process.Identity().PID, a.Reason)
		c.signal(n, syscall.SIGKILL)
	case plan.Wait:
		c.continueStop(ctx, n, a)
	}
}

// signal sends a signal. If the process has already exited, the next pass detects that.
func (c *Controller) signal(n *node, sig syscall.Signal) {
	p := n.machine.process
	if err := p.Signal(sig); err != nil && !errors.Is(err, proc.ErrGone) {
		c.log.Error("cannot send a signal to a node", "cluster", n.key.cluster, "node", n.key.node, "pid", p.Identity().PID, "err", err)
	}
}

func (c *Controller) startDelay(n *node) time.Duration {
	backoff := v1alpha1.Backoff{Initial: v1alpha1.DefaultBackoffInitial, Max: v1alpha1.DefaultBackoffMax}
	if cl, err := c.cluster(n.key.cluster); err == nil {
		backoff = cl.Spec.Backoff
	}
	return plan.Delay(backoff, n.machine.run.Failures, jitter())
}

// nextPass returns the time until the next pass over the node.
func (c *Controller) nextPass(m *machine, a plan.Action) time.Duration {
	again := resync
	switch {
	case m.place.elsewhere:
		again = m.observeEvery(c.clock.Mono())
	case m.process != nil:
		again = probeEvery
		if age := c.clock.Mono() - m.startedAt; !m.everReady && age < startingFor {
			again = min(max(age, probeFirst), probeStarting)
		}
	}
	// The next pass must run no later than each deadline that was still in the future when the last
	// decision was made. The deadlines are compared with the time of that decision, not with the
	// current time. Otherwise a deadline that has passed since the decision would be missed.
	for _, at := range []time.Duration{a.At, m.notBefore} {
		if at > m.decidedAt {
			again = min(again, at-c.clock.Mono())
		}
	}
	return max(again, time.Millisecond)
}
