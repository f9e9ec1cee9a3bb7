package controller

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/internal/nodeapi"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A "node elsewhere" is a node on another machine. It is run by the controller of that machine, by
// a kubelet or by systemd. This controller knows only what the node reports over HTTP, and assumes
// that the node has a process for as long as the node responds.

const (
	// awaitReturn is how long the controller waits for a node elsewhere to come back after it has
	// stopped responding. The node is probably restarting, so the restarts of other nodes are
	// delayed during this time.
	awaitReturn = 10 * time.Second
	// awaitOwner is how long a request waits for another machine to start or stop its node.
	awaitOwner = 30 * time.Second
)

// watched is what the controller remembers about a node elsewhere.
type watched struct {
	// start identifies the last process that responded. expected is set if that process is expected
	// to exit, for example because the node is being stopped or has outdated settings.
	start    string
	expected bool
	// exited is set if the exit of that process has been recorded.
	exited bool
	// err is the error of the last probe. lostAt is when the controller concluded that the node's
	// process had exited or was unreachable.
	err    error
	lostAt time.Duration
	// settled is set if the node is in the state that the spec asks for. changedAt is the time of
	// the last change to the field settled, to the spec or to the node's process. lostAt and
	// changedAt are on the monotonic clock.
	settled   bool
	changedAt time.Duration
}

// distant is the process of a node elsewhere. Its pid has no meaning on this machine, so the
// controller cannot send signals to it or wait for it. Only Controller.observe detects its exit.
type distant struct{ pid int }

func (d distant) Identity() proc.Identity { return proc.Identity{PID: d.pid} }
func (distant) Signal(os.Signal) error    { return errors.New("the process is on another machine") }
func (distant) Done() <-chan struct{}     { return nil }
func (distant) Exit() proc.Exit           { return proc.Exit{Code: -1} }

// observe probes a node elsewhere over HTTP, and records the result.
func (c *Controller) observe(ctx context.Context, n *node, cl *v1alpha1.Cluster) {
	m, w := &n.machine, &n.machine.watched
	spec, ok := cl.Spec.Node(n.key.node)
	if !ok {
		return
	}
	st, ready, err := c.ask(ctx, n.key, spec)
	if ctx.Err() != nil {
		return
	}
	w.err = err
	if m.process != nil && !m.stopping && (err != nil || st.Process.Start != w.start) {
		m.stopping = c.hasLeft(ctx, n, cl)
	}
	w.expected = w.expected || spec.Stopped || m.stopping || m.run.Settings != cl.Spec.SettingsHash()
	if err != nil {
		c.missed(n, err)
	} else {
		if m.process == nil || st.Process.Start != w.start {
			c.found(n, st.Process)
		}
		m.stopping = m.stopping || st.Process.Draining
		w.expected = m.stopping
		c.answered(n, st, ready)
	}
	settled := m.ready && !m.stopping && m.run.Settings == cl.Spec.SettingsHash()
	if spec.Stopped {
		settled = m.process == nil
	}
	if settled != w.settled || m.generation != cl.Generation {
		w.settled, w.changedAt = settled, c.clock.Mono()
	}
}

// ask returns the status of a node, and the result of its readiness probe.
func (c *Controller) ask(ctx context.Context, k key, spec v1alpha1.NodeSpec) (st nodestatus.Status, ready, err error) {
	addr := nodeapi.Address(spec, spec.HTTPPort)
	ready = c.o.nodes.Ready(ctx, addr)
	if nodeapi.TimedOut(ready) {
		return st, nil, ready
	}
	st, err = c.o.nodes.Status(ctx, addr)
	switch {
	case err != nil:
	case st.Node != k.node || st.Cluster != k.cluster:
		err = fmt.Errorf("node %s of cluster %s responds on its port %d", st.Node, st.Cluster, spec.HTTPPort)
	case st.Process.Start == "":
		err = fmt.Errorf("its version %s is too old to be observed", st.Version)
	case ready == nil && len(st.Groups) == 0:
		// The node said that it was ready, but its status has no groups, which means that it is
		// still starting. So it has restarted between the two requests, and the answer to Ready
		// came from its old process.
		ready = &nodeapi.NotReadyError{Why: "starting"}
	}
	return st, ready, err
}

// hasLeft asks the other nodes whether the last known process of n has told them that it is
// shutting down. A drain usually takes less time than the interval between two probes, so the
// controller rarely sees it in the node's own status.
func (c *Controller) hasLeft(ctx context.Context, n *node, cl *v1alpha1.Cluster) bool {
	last := &n.machine.status
	if len(last.Groups) == 0 || last.StartNumber == 0 {
		return false // a process that is still starting may report the number of the previous one
	}
	isFarewell := func(g nodestatus.Gossip) bool {
		return g.Node == n.key.node && g.LeftStartNumber == last.StartNumber
	}
	var left atomic.Bool
	var wg sync.WaitGroup
	for _, spec := range cl.Spec.Nodes {
		c.mu.Lock()
		alive := c.nodeLocked(key{cl.Name, spec.ID}).observed.Alive
		c.mu.Unlock()
		if spec.ID == n.key.node || !alive {
			continue
		}
		wg.Go(func() {
			st, err := c.o.nodes.Status(ctx, nodeapi.Address(spec, spec.HTTPPort))
			if err == nil && slices.ContainsFunc(st.Gossip, isFarewell) {
				left.Store(true)
			}
		})
	}
	wg.Wait()
	return left.Load()
}

// found records the process of a node elsewhere. It is called when a new process responds, and when
// the known process responds again after it was unreachable.
func (c *Controller) found(n *node, p nodestatus.Process) {
	m, w := &n.machine, &n.machine.watched
	first, same := w.start == "", p.Start == w.start
	if !first && !same {
		c.ended(n)
	}
	uptime := time.Duration(p.UptimeMillis) * time.Millisecond
	m.processState = processState{process: distant{p.PID}, adopted: true, startedAt: c.clock.Mono() - uptime, unready: w.start != "" || uptime < startingFor}
	m.run.Settings = p.Settings
	if !same {
		m.run.StartedAt = c.clock.Now().Add(-uptime)
	}
	switch {
	case same:
	case first && uptime >= startingFor:
		c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventAdopted, "%s; this controller only observes it", m.describeProcess())
	default:
		c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventStarted, "%s", m.describeProcess())
	}
	if !first && !same && !w.expected {
		m.run.Restarts++
		m.run.RestartedAt = m.run.StartedAt
		m.unsaved = true
	}
	*w = watched{start: p.Start, changedAt: c.clock.Mono()}
}

// missed handles a failed probe. A refused connection means that the process has exited. After
// other errors it may still be running. But a process that was shutting down counts as exited when
// it stays unreachable, because its address may disappear with it, as that of a Pod does.
func (c *Controller) missed(n *node, err error) {
	m := &n.machine
	if errors.Is(err, syscall.ECONNREFUSED) {
		c.ended(n)
		return
	}
	if m.process == nil {
		return
	}
	m.misses++
	c.readiness(n, err)
	m.ready, m.notReady = false, "it is not responding: "+nodeapi.Briefly(err)
	switch {
	case m.misses < unknownAfter:
	case m.stopping:
		c.ended(n)
	default:
		c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventUnreachable, "%s: %s", m.describeProcess(), nodeapi.Briefly(err))
		c.refuseRequest(n, "it is not responding on "+m.place.host)
		c.lose(n)
	}
}

// ended records that the last known process of a node elsewhere has exited.
func (c *Controller) ended(n *node) {
	m, w := &n.machine, &n.machine.watched
	switch {
	case w.start == "" || w.exited:
	case w.expected:
		c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventExited, "its process on %s has stopped", m.place.host)
	default:
		c.events.Warning(n.key.cluster, n.key.node, v1alpha1.EventExited, "its process on %s has exited; its log says why", m.place.host)
	}
	w.exited = true
	if m.process != nil {
		c.lose(n)
	}
}

// lose forgets the process of a node elsewhere. It also drops any pending request to restart the
// node, because that request must not apply to the next process.
func (c *Controller) lose(n *node) {
	m := &n.machine
	m.processState = processState{}
	m.status = nodestatus.Status{Incarnation: m.status.Incarnation, Version: m.status.Version}
	m.watched.lostAt, m.watched.changedAt = c.clock.Mono(), c.clock.Mono()
	c.mu.Lock()
	defer c.mu.Unlock()
	n.observed.Request = plan.None
}

// observeEvery returns the time until the next probe of a node elsewhere. The controller is not
// notified when such a node exits or starts, so it probes more often while it expects a change.
func (m *machine) observeEvery(now time.Duration) time.Duration {
	if (!m.watched.settled || m.stopping) && now-m.watched.changedAt < startingFor {
		return probeStarting
	}
	return probeEvery
}

// absentPhase returns the phase of a node elsewhere that should run but does not respond.
func (m *machine) absentPhase() (v1alpha1.NodePhase, string) {
	err, host := m.watched.err, m.place.host
	var dns *net.DNSError
	switch {
	case err == nil:
		return v1alpha1.NodePending, ""
	case errors.Is(err, syscall.ECONNREFUSED):
		return v1alpha1.NodePending, "not running on " + host
	case errors.As(err, &dns) && m.watched.start == "":
		return v1alpha1.NodePending, fmt.Sprintf("cannot resolve %s: %s", host, dns.Err)
	}
	return v1alpha1.NodeUnknown, fmt.Sprintf("cannot reach it on %s: %s", host, nodeapi.Briefly(err))
}

// describeProcess returns "pid 7", or "pid 7 on 10.0.0.2" for a node elsewhere.
func (m *machine) describeProcess() string {
	if m.place.elsewhere {
		return fmt.Sprintf("%s on %s", m.process.Identity(), m.place.host)
	}
	return m.process.Identity().String()
}

// requestRestart asks a node elsewhere to exit. The program that runs the node (a controller, a
// kubelet or systemd) then starts it again, unless the node is marked as stopped in the spec. A
// request that fails is not repeated.
func (c *Controller) requestRestart(ctx context.Context, n *node, cl *v1alpha1.Cluster, a plan.Action) {
	m := &n.machine
	spec, _ := cl.Spec.Node(n.key.node)
	c.mu.Lock()
	force := n.observed.Request == plan.Force
	c.mu.Unlock()
	err := c.o.nodes.Restart(ctx, nodeapi.Address(spec, spec.HTTPPort), m.watched.start, a.Reason, force)
	if err != nil {
		c.refuseRequest(n, fmt.Sprintf("the request to it on %s failed: %v", spec.Host, err))
		return
	}
	m.stopping, m.forced = true, force
	m.watched.changedAt = c.clock.Mono()
	c.log.Info("stopping node", "cluster", n.key.cluster, "node", n.key.node, "host", spec.Host, "reason", a.Reason)
	c.events.Normal(n.key.cluster, n.key.node, v1alpha1.EventDraining, "asked %s to exit: %s", m.describeProcess(), a.Reason)
}

// refuseRequest fails a user's pending request to restart the node, with why as the reason. It does
// nothing if there is no such request.
func (c *Controller) refuseRequest(n *node, why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n.observed.Request != plan.None {
		n.observed.Request, n.refusal = plan.None, plan.Action{Reason: why}
	}
}

// cannotKill returns the error for a request to send a signal to a node elsewhere.
func cannotKill(spec v1alpha1.NodeSpec) error {
	return v1alpha1.Conflict(v1alpha1.KindNode, spec.ID, fmt.Sprintf("it runs on %s, and signals cannot be sent to another machine; kill it there, or use wiberctl restart %s", spec.Host, spec.ID))
}

// patience measures how long a request has been waiting for another machine to act.
type patience struct {
	now   func() time.Duration
	since time.Duration
}

func (c *Controller) newPatience() *patience { return &patience{c.clock.Mono, c.clock.Mono()} }

// ended reports whether the request has been waiting for the other machine for the time awaitOwner
// without interruption. The argument says whether the request is waiting for that machine now.
// Passing false restarts the measurement.
func (p *patience) ended(waiting bool) bool {
	if !waiting {
		p.since = p.now()
	}
	return p.now()-p.since >= awaitOwner
}

// ownerTimeout returns the error for a node elsewhere that has not been started or stopped in time.
func (c *Controller) ownerTimeout(n *node, what string) error {
	cl, err := c.cluster(n.key.cluster)
	if err != nil {
		return err
	}
	spec, _ := cl.Spec.Node(n.key.node)
	return v1alpha1.NewStatus(v1alpha1.ReasonTimeout, "node %s has not been %s on %s within %s; check that a controller runs on that machine, and run wiberctl status there", spec.ID, what, spec.Host, awaitOwner)
}
