package controller

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// caughtUp is how many entries a node may lag behind and still count as caught up.
const caughtUp = 1000

// writeStatus writes the node's status to the store, and wakes the API requests that are waiting
// for a change of the node.
func (c *Controller) writeStatus(n *node) error {
	m := &n.machine
	obj := new(v1alpha1.Node)
	err := c.store.Get(store.Key{Kind: v1alpha1.KindNode, Namespace: n.key.cluster, Name: n.key.node}, obj)
	if err == nil {
		cl, cerr := c.cluster(n.key.cluster)
		if cerr != nil {
			return cerr
		}
		before := obj.Status.Replacement
		obj.Status = c.nodeStatus(n, obj, cl)
		if err = c.store.UpdateStatus(obj); err == nil {
			c.recordReplacement(n.key, before, obj.Status.Replacement)
		}
	}
	if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrConflict) {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n.process = m.process
	now := reported{passes: n.reported.passes + 1, generation: m.generation, held: m.process == nil && c.heldLocked(n) != nil,
		attempts: m.attempts, failure: m.failure, draining: m.stopping, waiting: m.waitingToLeave() != "", diskFull: m.diskFull() != ""}
	if m.process != nil {
		now.pid, now.start = m.process.Identity().PID, m.watched.start
	} else if m.run.Again && m.run.LastTermination != nil {
		now.exited = m.run.LastTermination.Reason
	}
	changed := n.reported.pid != now.pid || n.reported.start != now.start || n.reported.generation != now.generation || n.observed.Alive != (m.process != nil)
	m.copyTo(n, c.o.key)
	n.starting = false
	n.reported = now
	c.notifyLocked()
	if changed {
		c.queue.Add(key{cluster: n.key.cluster})
	}
	return nil
}

// recordReplacement records an event when a node begins to replace its data with a copy from the
// other nodes, and another event when the node has finished.
func (c *Controller) recordReplacement(k key, before, now *nodestatus.Replacement) {
	switch {
	case now != nil && (before == nil || !before.Since.Equal(now.Since)):
		c.events.Warning(k.cluster, k.node, v1alpha1.EventReplacing, "its data is replaced by a copy from the other nodes: %s", now.Reason)
	case now == nil && before != nil:
		c.events.Normal(k.cluster, k.node, v1alpha1.EventReplaced, "it has all data again, %s after it was lost", c.clock.Now().Sub(before.Since).Round(time.Second))
	}
}

// observedGeneration returns the latest generation of the Node object that has taken effect. A new
// generation has not taken effect as long as it still requires the node's process to be stopped or
// restarted.
func (m *machine) observedGeneration(obj *v1alpha1.Node) int64 {
	if m.process == nil || m.run.Settings == obj.Spec.SettingsHash && !obj.Spec.Stopped {
		return obj.Generation
	}
	return obj.Status.ObservedGeneration
}

// nodeStatus returns the status of a node.
func (c *Controller) nodeStatus(n *node, obj *v1alpha1.Node, cl *v1alpha1.Cluster) v1alpha1.NodeStatus {
	m := &n.machine
	spec, inSpec := cl.Spec.Node(n.key.node)
	st := v1alpha1.NodeStatus{
		ObservedGeneration: m.observedGeneration(obj),
		Elsewhere:          m.place.elsewhere,
		Incarnation:        cmp.Or(m.status.Incarnation, m.run.Incarnation),
		Restarts:           m.run.Restarts,
		RestartedAt:        microTime(m.run.RestartedAt),
		Version:            m.status.Version,
		DataDir:            filepath.Join(cl.Spec.DataRoot, n.key.node),
		LastTermination:    m.run.LastTermination,
		Conditions:         obj.Status.Conditions,
		Replacement:        obj.Status.Replacement,
	}
	if m.process != nil && m.misses == 0 && m.status.Node != "" {
		st.Replacement = m.status.Replacement
	}
	st.Phase, st.Reason = c.phase(n, inSpec && !spec.Stopped)
	if m.process != nil {
		st.PID = m.process.Identity().PID
		st.StartedAt = microTime(m.run.StartedAt)
	} else if inSpec && !spec.Stopped {
		st.NextStart = microTime(c.nextStart(n))
	}
	c.nodeConditions(n, &st, c.raftStatus(n, &st))
	return st
}

// microTime returns nil for the zero time.
func microTime(t time.Time) *v1alpha1.MicroTime {
	if t.IsZero() {
		return nil
	}
	return &v1alpha1.MicroTime{Time: t}
}

// phase returns the node's phase and the reason for that phase. wanted is true if the spec says
// that the node should run.
func (c *Controller) phase(n *node, wanted bool) (v1alpha1.NodePhase, string) {
	m := &n.machine
	if m.process != nil {
		return livePhase(m)
	}
	c.mu.Lock()
	held := c.heldLocked(n) != nil
	c.mu.Unlock()
	switch {
	case !wanted:
		return v1alpha1.NodeStopped, ""
	case m.place.elsewhere:
		return m.absentPhase()
	case held:
		return v1alpha1.NodeStopped, v1alpha1.NodeHeld
	case m.run.Halted != "":
		return v1alpha1.NodeStopped, m.run.Halted
	case m.failure != "":
		return v1alpha1.NodePending, m.failure
	case m.notBefore > c.clock.Mono() && m.run.Failures > 1:
		return v1alpha1.NodeCrashLoopBackOff, m.why
	case m.notBefore > c.clock.Mono():
		return v1alpha1.NodeRestarting, m.why
	}
	return v1alpha1.NodePending, ""
}

// nextStart returns the time at which a node that is down will be started. That is when both its
// hold and its back-off have ended. nextStart returns the zero time if the time is unknown.
func (c *Controller) nextStart(n *node) (at time.Time) {
	m := &n.machine
	if m.notBefore > c.clock.Mono() {
		at = m.run.NextStart
	}
	c.mu.Lock()
	h := c.heldLocked(n)
	c.mu.Unlock()
	switch {
	case h == nil:
		return at
	case h.Until.IsZero() || m.run.Halted != "":
		return time.Time{}
	case h.Until.After(at):
		return h.Until
	}
	return at
}

func livePhase(m *machine) (v1alpha1.NodePhase, string) {
	switch {
	case m.stopping || m.waitingToLeave() != "":
		return v1alpha1.NodeDraining, m.waitingToLeave()
	case m.misses >= unknownAfter && (m.everReady || m.adopted):
		return v1alpha1.NodeUnknown, m.notReady
	case m.ready || m.everReady && m.status.Replacement == nil:
		return v1alpha1.NodeRunning, ""
	}
	return v1alpha1.NodeStarting, m.notReady
}

// raftStatus adds the state of the node's raft groups to st, and reports whether the node knows the
// leader of every group. The node's lag in a group is measured from the highest commit index that
// any node has reported for that group. st.Lag is the largest of these lags.
func (c *Controller) raftStatus(n *node, st *v1alpha1.NodeStatus) (joined bool) {
	m := &n.machine
	if m.process == nil || len(m.status.Groups) == 0 || m.misses >= unknownAfter {
		return false // the node has reported no groups, or its last report may be outdated
	}
	committed := map[string]uint64{}
	c.mu.Lock()
	for _, other := range c.nodesLocked(n.key.cluster) {
		for _, g := range other.groups {
			committed[g.ID] = max(committed[g.ID], g.Commit)
		}
	}
	c.mu.Unlock()
	joined = true
	st.Role = v1alpha1.RoleFollower
	for _, g := range m.status.Groups {
		joined = joined && g.Leader != ""
		if last := max(committed[g.ID], g.Commit); last > g.Applied {
			st.Lag = max(st.Lag, last-g.Applied)
		}
		if g.ID == catalogue {
			st.Term = g.Term
			st.Commit = g.Commit
			st.Applied = g.Applied
		}
		if g.Role == string(v1alpha1.RoleLeader) {
			st.LeaderOf = append(st.LeaderOf, g.ID)
			if g.ID != catalogue {
				st.Role = v1alpha1.RoleLeader
			}
		}
	}
	return joined
}

// diskFull returns the message of the node's DiskFull problem, or "" if there is none.
func (m *machine) diskFull() string {
	for _, p := range m.status.Problems {
		if p.Reason == v1alpha1.EventDiskFull {
			return p.Message
		}
	}
	return ""
}

// nodeConditions sets the conditions of a node. For the Joined condition, what the other nodes
// report about this node takes precedence over what it reports itself, because a node that hangs
// reports nothing.
func (c *Controller) nodeConditions(n *node, st *v1alpha1.NodeStatus, knowsLeaders bool) {
	const yes, no, unknown = v1alpha1.ConditionTrue, v1alpha1.ConditionFalse, v1alpha1.ConditionUnknown
	m := &n.machine
	set := func(kind string, status v1alpha1.ConditionStatus, reason, message string) {
		c.setCondition(&st.Conditions, st.ObservedGeneration, kind, status, reason, message)
	}
	if m.process == nil && st.Phase == v1alpha1.NodeUnknown {
		set(v1alpha1.NodeReady, no, "NoAnswer", st.Reason)
		for _, kind := range []string{v1alpha1.NodeProcessRunning, v1alpha1.NodeJoined, v1alpha1.NodeCaughtUp} {
			set(kind, unknown, "NoAnswer", st.Reason)
		}
		return
	}
	if m.process == nil {
		const reason, message = "NoProcess", "its process is not running"
		set(v1alpha1.NodeReady, no, reason, message)
		set(v1alpha1.NodeProcessRunning, no, string(st.Phase), st.Reason)
		set(v1alpha1.NodeJoined, no, reason, message)
		set(v1alpha1.NodeCaughtUp, no, reason, message)
		return
	}
	if m.ready && !m.stopping {
		set(v1alpha1.NodeReady, yes, "Ready", "")
	} else {
		set(v1alpha1.NodeReady, no, string(st.Phase), m.notReady)
	}
	set(v1alpha1.NodeProcessRunning, yes, "Running", "")
	responds := m.misses == 0 && len(m.status.Groups) > 0
	c.mu.Lock()
	missed, by := c.reports.missedBy(n.key, c.clock.Mono())
	c.mu.Unlock()
	switch {
	case missed != "":
		set(v1alpha1.NodeJoined, no, missed, by)
	case !responds:
		set(v1alpha1.NodeJoined, unknown, "NoAnswer", m.notReady)
	case !knowsLeaders:
		set(v1alpha1.NodeJoined, no, "NoLeader", "some groups have no known leader")
	default:
		set(v1alpha1.NodeJoined, yes, "Joined", "every group has a leader")
	}
	switch {
	case !responds:
		set(v1alpha1.NodeCaughtUp, unknown, "NoAnswer", m.notReady)
	case st.Lag <= caughtUp:
		set(v1alpha1.NodeCaughtUp, yes, "CaughtUp", "")
	default:
		set(v1alpha1.NodeCaughtUp, no, "Behind", fmt.Sprintf("it is more than %d entries behind", caughtUp))
	}
}

func (c *Controller) setCondition(conditions *[]v1alpha1.Condition, generation int64, kind string, status v1alpha1.ConditionStatus, reason, message string) {
	v1alpha1.SetCondition(conditions, v1alpha1.Condition{
		Type:               kind,
		Status:             status,
		ObservedGeneration: generation,
		LastTransitionTime: v1alpha1.Time{Time: c.clock.Now()},
		Reason:             reason,
		Message:            message,
	})
}

// clusterStatus returns the status of a cluster, summarised from its nodes.
func (c *Controller) clusterStatus(cl *v1alpha1.Cluster, state plan.State, actions []plan.Action, problems []nodestatus.Problem) v1alpha1.ClusterStatus {
	st := v1alpha1.ClusterStatus{ObservedGeneration: cl.Generation, Nodes: len(cl.Spec.Nodes), Conditions: cl.Status.Conditions}
	states := map[string]plan.Node{}
	for _, n := range state.Nodes {
		states[n.ID] = n
	}
	wanted, wantedReady := 0, 0
	// The variable missing describes the first node that should run but is not ready. The variable
	// stopped describes the first node that should not run.
	var missing, stopped string
	var outdated []string
	for _, n := range cl.Spec.Nodes {
		ready := states[n.ID].Ready
		if ready {
			st.ReadyNodes++ // includes nodes that should stop but are still ready
		}
		switch {
		case n.Stopped || state.Down != "":
			stopped = cmp.Or(stopped, fmt.Sprintf("node %s is stopped", n.ID))
			continue
		case ready:
			wantedReady++
		default:
			missing = cmp.Or(missing, fmt.Sprintf("node %s is not ready", n.ID))
		}
		wanted++
		if states[n.ID].Outdated {
			outdated = append(outdated, n.ID)
		}
	}
	set := func(kind string, ok bool, yes, no, message string) {
		status, reason := v1alpha1.ConditionFalse, no
		if ok {
			status, reason = v1alpha1.ConditionTrue, yes
		}
		c.setCondition(&st.Conditions, cl.Generation, kind, status, reason, message)
	}
	notReady, count := "NotReady", fmt.Sprintf("%d of %d nodes are ready", st.ReadyNodes, st.Nodes)
	if wanted == 0 {
		notReady, count = v1alpha1.ClusterStopped, "all nodes are stopped"
	}
	progress := ""
	if len(actions) > 0 {
		a := actions[0]
		progress = fmt.Sprintf("node %s: %s: %s", a.Node, a.Kind, a.Reason)
	}
	if len(outdated) > 0 {
		notReady = v1alpha1.ClusterUpdating
		count += "; still with previous settings: " + strings.Join(outdated, ", ")
		if why := stuck(outdated, actions); why != "" && wantedReady == wanted {
			notReady = v1alpha1.ClusterUpdateBlocked
			count += why
		}
	}
	quorum := plan.Quorum(len(cl.Spec.Nodes))
	if wanted > 0 && wanted < quorum {
		notReady = v1alpha1.ClusterNoQuorum
		count += fmt.Sprintf("; %d should run, and a quorum is %d", wanted, quorum)
	}
	if len(problems) > 0 {
		notReady = problems[0].Reason
		count += "; " + problemText(cl.Name, problems[0])
	}
	degraded := "NodeNotReady"
	if missing == "" {
		degraded = "NodeStopped"
	}
	set(v1alpha1.ClusterReady, wanted >= quorum && wantedReady == wanted && len(outdated) == 0 && len(problems) == 0, "Ready", notReady, count)
	set(v1alpha1.ClusterProgressing, progress != "" || missing != "", "Acting", "Settled", cmp.Or(progress, missing))
	set(v1alpha1.ClusterDegraded, cmp.Or(missing, stopped) != "", degraded, "Healthy", cmp.Or(missing, stopped))
	set(v1alpha1.ClusterQuorumAvailable, st.ReadyNodes >= quorum, "Quorum", v1alpha1.ClusterNoQuorum,
		fmt.Sprintf("a quorum is %d of %d nodes", quorum, len(cl.Spec.Nodes)))
	return st
}

// stuck returns advice for the user if a node with outdated settings cannot be restarted because
// the cluster would lose its quorum. Otherwise it returns "".
func stuck(outdated []string, actions []plan.Action) string {
	for _, a := range actions {
		if a.Quorum && slices.Contains(outdated, a.Node) {
			return fmt.Sprintf("; %s; start the stopped nodes, or use wiberctl restart %s --force", a.Reason, a.Node)
		}
	}
	return ""
}
