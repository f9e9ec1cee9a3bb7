package supervise

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// caughtUp is how many entries a node may lag behind and still count as caught up.
const caughtUp = 1000

// publish saves the node's status if it has changed.
func (n *Node) publish(s *step) {
	before := n.Object.Status
	if n.published && before.PID == 0 && n.Process == nil && n.Next.Kind == plan.Start {
		return // the outcome of the start follows in a moment, and a write would delay it
	}
	n.published = true
	st := n.status(s)
	joined := n.joining && st.Membership == nil
	n.joining = s.scaling.Reported && st.Membership != nil && st.Membership.State == v1alpha1.MembershipJoining
	if reflect.DeepEqual(&st, &before) {
		return
	}
	n.Object.Status = st
	s.emit(SaveNodeStatus{n.Object})
	if joined {
		s.normal(n, v1alpha1.EventNodeJoined, "it has all data, and counts for the quorum")
	}
	n.recordReplacement(s, before.Replacement, st.Replacement)
}

// recordReplacement records an event when a node begins to replace its data with a copy from the
// other nodes, and another event when it has finished.
func (n *Node) recordReplacement(s *step, before, now *nodestatus.Replacement) {
	switch {
	case now != nil && (before == nil || !before.Since.Equal(now.Since)):
		s.warning(n, v1alpha1.EventReplacing, "its data is replaced by a copy from the other nodes: %s", now.Reason)
	case now == nil && before != nil:
		s.normal(n, v1alpha1.EventReplaced, "it has all data again, %s after it was lost", s.now.Wall.Sub(before.Since).Round(time.Second))
	}
}

func (n *Node) status(s *step) v1alpha1.NodeStatus {
	p, before := n.Process, &n.Object.Status
	st := v1alpha1.NodeStatus{
		ObservedGeneration: n.observedGeneration(s),
		Elsewhere:          n.place.elsewhere,
		Incarnation:        cmp.Or(n.Report.Incarnation, n.Record.Incarnation),
		Restarts:           n.Record.Restarts,
		RestartedAt:        microTime(n.Record.RestartedAt),
		Version:            n.Report.Version,
		Ports:              n.previousPorts(),
		DataDir:            dataDir(s.Object, n.Spec.ID),
		LastTermination:    n.Record.LastTermination,
		Conditions:         slices.Clone(before.Conditions),
		Replacement:        before.Replacement,
		Membership:         s.scaling.membership(n),
	}
	if p != nil && p.Misses == 0 && n.Report.Node != "" {
		st.Replacement = n.Report.Replacement
	}
	st.Phase, st.Reason = n.phase(s)
	if p != nil {
		st.PID = p.ID.PID
		n.addRevision(s, &st)
		st.StartedAt = microTime(n.Record.StartedAt)
	} else if n.wanted(s) {
		st.NextStart = microTime(n.nextStart(s))
	}
	n.setConditions(s, &st, n.addRaftStatus(&st))
	return st
}

// observedGeneration returns the latest generation of the Node object that has taken effect. One
// that still requires the process to be stopped or restarted has not.
func (n *Node) observedGeneration(s *step) int64 {
	if n.Process == nil || !n.outdated(s) && !n.Spec.Stopped {
		return n.Object.Generation
	}
	return n.Object.Status.ObservedGeneration
}

// microTime returns nil for the zero time.
func microTime(t time.Time) *v1alpha1.MicroTime {
	if t.IsZero() {
		return nil
	}
	return &v1alpha1.MicroTime{Time: t}
}

// phase returns the node's phase and the reason for it.
func (n *Node) phase(s *step) (v1alpha1.NodePhase, string) {
	switch {
	case n.Process != nil:
		return n.livePhase()
	case !n.wanted(s):
		return v1alpha1.NodeStopped, ""
	case n.place.elsewhere:
		return n.absentPhase()
	case n.Hold != nil:
		return v1alpha1.NodeStopped, v1alpha1.NodeHeld
	case n.Record.Halted != "":
		return v1alpha1.NodeStopped, n.Record.Halted
	case n.Impact.KilledBy != "":
		return v1alpha1.NodeStopped, v1alpha1.NodeFault
	case n.attempts.failure != "":
		return v1alpha1.NodePending, n.attempts.failure
	case n.backoff.until > s.now.Mono && n.Record.Failures > 1:
		return v1alpha1.NodeCrashLoopBackOff, n.backoff.why
	case n.backoff.until > s.now.Mono:
		return v1alpha1.NodeRestarting, n.backoff.why
	}
	return v1alpha1.NodePending, ""
}

func (n *Node) livePhase() (v1alpha1.NodePhase, string) {
	p := n.Process
	switch {
	case p.Stopping || n.waitingToLeave() != "":
		return v1alpha1.NodeDraining, n.waitingToLeave()
	case p.Misses >= unknownAfter && (p.everReady || p.adopted) || n.hang() != "":
		return v1alpha1.NodeUnknown, n.unknownReason()
	case p.Ready || p.everReady && n.Report.Replacement == nil:
		return v1alpha1.NodeRunning, ""
	}
	return v1alpha1.NodeStarting, p.NotReady
}

// nextStart returns the time at which a node that is down will be started: when its hold, its
// faults and its back-off have ended. It returns the zero time if that is unknown.
func (n *Node) nextStart(s *step) (at time.Time) {
	if n.backoff.until > s.now.Mono {
		at = n.backoff.wall
	}
	if n.Impact.UntilWall.After(at) && n.Record.Halted == "" {
		at = n.Impact.UntilWall
	}
	switch h := n.Hold; {
	case h == nil:
	case h.Until.IsZero() || n.Record.Halted != "":
		return time.Time{}
	case h.Until.After(at):
		return h.Until
	}
	return at
}

// addRaftStatus adds the state of the node's raft groups to st, and reports whether the node knows
// the leader of every group.
func (n *Node) addRaftStatus(st *v1alpha1.NodeStatus) (knowsLeaders bool) {
	if !n.Member() || n.Process.Misses >= unknownAfter {
		return false // its last report may be outdated
	}
	knowsLeaders = true
	st.Role, st.Lag = v1alpha1.RoleFollower, n.Process.lag
	for _, g := range n.Report.Groups {
		knowsLeaders = knowsLeaders && g.Leader != ""
		if g.ID == v1alpha1.GroupCatalogue {
			st.Term, st.Commit, st.Applied = g.Term, g.Commit, g.Applied
		}
		if g.Role == string(v1alpha1.RoleLeader) {
			st.LeaderOf = append(st.LeaderOf, g.ID)
			if g.ID != v1alpha1.GroupCatalogue {
				st.Role = v1alpha1.RoleLeader
			}
		}
	}
	return knowsLeaders
}

// setConditions sets the conditions of a node. For the Joined condition, what the other nodes
// report about this node takes precedence over what it reports itself, because a node that hangs
// reports nothing.
func (n *Node) setConditions(s *step, st *v1alpha1.NodeStatus, knowsLeaders bool) {
	const yes, no, unknown = v1alpha1.ConditionTrue, v1alpha1.ConditionFalse, v1alpha1.ConditionUnknown
	p := n.Process
	set := func(kind string, status v1alpha1.ConditionStatus, reason, message string) {
		s.setCondition(&st.Conditions, st.ObservedGeneration, kind, status, reason, message)
	}
	if p == nil && st.Phase == v1alpha1.NodeUnknown {
		set(v1alpha1.NodeReady, no, "NoAnswer", st.Reason)
		for _, kind := range []string{v1alpha1.NodeProcessRunning, v1alpha1.NodeJoined, v1alpha1.NodeCaughtUp} {
			set(kind, unknown, "NoAnswer", st.Reason)
		}
		return
	}
	if p == nil {
		const reason, message = "NoProcess", "its process is not running"
		set(v1alpha1.NodeReady, no, reason, message)
		set(v1alpha1.NodeProcessRunning, no, string(st.Phase), st.Reason)
		set(v1alpha1.NodeJoined, no, reason, message)
		set(v1alpha1.NodeCaughtUp, no, reason, message)
		return
	}
	switch {
	case n.hang() != "":
		set(v1alpha1.NodeReady, no, v1alpha1.EventHung, n.hang())
	case n.Ready():
		set(v1alpha1.NodeReady, yes, "Ready", "")
	default:
		set(v1alpha1.NodeReady, no, string(st.Phase), p.NotReady)
	}
	set(v1alpha1.NodeProcessRunning, yes, "Running", "")
	responds := p.Misses == 0 && n.Member()
	missed, by := s.reports.missedBy(n.Spec.ID, s.now.Mono)
	switch {
	case missed != "":
		set(v1alpha1.NodeJoined, no, missed, by)
	case !responds:
		set(v1alpha1.NodeJoined, unknown, "NoAnswer", p.NotReady)
	case !knowsLeaders:
		set(v1alpha1.NodeJoined, no, "NoLeader", "the catalogue or a shard has no known leader")
	default:
		set(v1alpha1.NodeJoined, yes, "Joined", "the catalogue and all shards have a leader")
	}
	switch {
	case !responds:
		set(v1alpha1.NodeCaughtUp, unknown, "NoAnswer", p.NotReady)
	case st.Lag <= caughtUp:
		set(v1alpha1.NodeCaughtUp, yes, "CaughtUp", "")
	default:
		set(v1alpha1.NodeCaughtUp, no, "Behind", fmt.Sprintf("it is more than %d entries behind", caughtUp))
	}
}

func (s *step) setCondition(conditions *[]v1alpha1.Condition, generation int64, kind string, status v1alpha1.ConditionStatus, reason, message string) {
	v1alpha1.SetCondition(conditions, v1alpha1.Condition{
		Type:               kind,
		Status:             status,
		ObservedGeneration: generation,
		LastTransitionTime: v1alpha1.Time{Time: s.now.Wall},
		Reason:             reason,
		Message:            message,
	})
}
