package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// maxEvents is the number of events in an explanation.
const maxEvents = 8

// Node explains the node with an id. It returns nil if there is none.
func (v *View) Node(id string) *v1alpha1.Explanation {
	n := v.node(id)
	if n == nil {
		return nil
	}
	e := v.begin(v1alpha1.KindNode, id)
	e.State = string(cmp.Or(n.Status.Phase, v1alpha1.NodePending))
	v.addFaults(e, id)
	if n.Status.PID != 0 {
		v.running(e, n)
	} else {
		v.down(e, n)
	}
	v.addMembership(e, n)
	for _, c := range v.Problems {
		if c.Node == id {
			e.Causes, e.Healthy = append(e.Causes, c), false
		}
	}
	if r := n.Status.Replacement; r != nil {
		addCause(e, id, fmt.Sprintf("it is getting a new copy of the data (%d%%): %s", r.Percent, r.Reason))
	}
	if last := n.Status.LastTermination; last != nil && last.Reason != "" && !(n.Spec.Stopped && n.Status.PID == 0) {
		which := "last"
		if n.Status.PID != 0 {
			which = "previous"
		}
		addCause(e, id, fmt.Sprintf("its %s process ended %s ago: %s", which, v.since(last.At.Time), last.Reason))
	}
	if probe, ok := v.Probes[id]; ok {
		e.Probe = &probe
	}
	e.Next = slices.DeleteFunc(slices.Clone(v.Next), func(s v1alpha1.NextStep) bool { return s.Node != id })
	e.Events = v.latest(func(event *v1alpha1.Event) bool {
		if event.InvolvedObject.Kind == v1alpha1.KindCluster {
			return event.Reason == v1alpha1.EventConfigured || strings.HasPrefix(event.Reason, "Rollout") || n.Status.Membership != nil && strings.HasPrefix(event.Reason, "Scaling")
		}
		if event.InvolvedObject.Kind == v1alpha1.KindFault {
			return slices.ContainsFunc(v.Faults, func(f *v1alpha1.Fault) bool {
				return f.Name == event.InvolvedObject.Name && slices.Contains(f.Status.Nodes, id)
			})
		}
		return event.InvolvedObject.Name == id
	})
	return e
}

// running explains a node that has a process.
func (v *View) running(e *v1alpha1.Explanation, n *v1alpha1.Node) {
	st, id := &n.Status, n.Name
	process := fmt.Sprintf("pid %d", st.PID)
	if st.Elsewhere {
		process += " on " + n.Spec.Host
	}
	notReady := st.Reason
	if c := v1alpha1.FindCondition(st.Conditions, v1alpha1.NodeReady); c != nil {
		notReady = cmp.Or(notReady, c.Message)
	}
	switch {
	case st.Phase == v1alpha1.NodeDraining && st.Reason != "":
		e.Summary = fmt.Sprintf("%s was asked to exit, but the cluster cannot spare it yet: %s", process, st.Reason)
		v.advise(e, "See what is wrong with the other nodes", "why cluster")
		v.advise(e, "End the wait, even if the quorum is lost", "restart "+id+" --force")
	case st.Phase == v1alpha1.NodeDraining:
		e.Summary = process + " was asked to exit, and is completing its requests"
	case st.Phase == v1alpha1.NodeUnknown:
		e.Summary = because(process, cmp.Or(notReady, "it is not responding"))
		v.advise(e, "Read its log", "logs "+id+" --tail 50")
		v.advise(e, "Kill it now, so that it is restarted", "kill "+id)
	case v1alpha1.IsConditionTrue(st.Conditions, v1alpha1.NodeReady):
		e.Summary, e.Healthy = process+" is ready", true
		if st.StartedAt != nil {
			e.Summary += ", and was started " + v.since(st.StartedAt.Time) + " ago"
		}
	case st.Membership != nil && !v.lacksQuorum():
		_, listed := v.Cluster.Spec.Node(id)
		e.Summary = process + " is not ready: " + describeMembership(n, listed)
	default:
		e.Summary = because(process+" is running, but is not ready", notReady)
		if v.lacksQuorum() {
			addCause(e, id, "the cluster has no quorum, so no node can be ready")
			v.advise(e, "See what is wrong with the other nodes", "why cluster")
		} else {
			v.advise(e, "Read its log", "logs "+id+" --tail 50")
		}
	}
	if c := v1alpha1.FindCondition(st.Conditions, v1alpha1.NodeJoined); c != nil && c.Status == v1alpha1.ConditionFalse && c.Reason != "NoLeader" {
		addCause(e, id, c.Message)
	}
	if c := v1alpha1.FindCondition(st.Conditions, v1alpha1.NodeCaughtUp); c != nil && c.Status == v1alpha1.ConditionFalse {
		addCause(e, id, fmt.Sprintf("it is %d entries behind", st.Lag))
	}
}

// down explains a node that has no known process.
func (v *View) down(e *v1alpha1.Explanation, n *v1alpha1.Node) {
	st, id := &n.Status, n.Name
	switch _, listed := v.Cluster.Spec.Node(id); {
	case !listed && st.Phase == v1alpha1.NodeStopped && st.Reason == "":
		e.Summary = "it is stopped, and the spec no longer lists it"
	case n.Spec.Stopped:
		e.Summary, e.Healthy = `it is stopped by user request ("stopped: true" in the spec)`, true
		v.advise(e, "Start it", "start "+id)
	case st.Elsewhere:
		e.Summary = cmp.Or(st.Reason, "it has not been observed yet")
		v.advise(e, fmt.Sprintf("Check that the machine %s is up and runs a controller; only that controller can start %s", n.Spec.Host, id), "")
	case st.Reason == v1alpha1.NodeFault:
		e.Summary = "a fault has killed it, and keeps it down"
	case st.Reason == v1alpha1.NodeHeld:
		e.Summary = "it is held down by user request"
		v.advise(e, "End the hold", "start "+id)
	case st.Phase == v1alpha1.NodeStopped && st.Reason == "":
		e.Summary = "the cluster is being shut down or deleted"
	case st.Phase == v1alpha1.NodeStopped:
		e.Summary = st.Reason
		v.advise(e, "See why it exited", "logs "+id+" -p --tail 50")
		v.advise(e, "Start it when the cause is fixed", "start "+id)
	case st.Phase == v1alpha1.NodeRestarting || st.Phase == v1alpha1.NodeCrashLoopBackOff:
		e.Summary = "its process has exited, and is restarted after a delay"
		if st.Phase == v1alpha1.NodeCrashLoopBackOff {
			e.Summary = "its process keeps exiting, so the delay before each restart grows"
		}
		v.advise(e, "See why it exited", "logs "+id+" -p --tail 50")
		v.advise(e, "Start it without the delay", "start "+id)
	case st.Reason != "":
		e.Summary = "it cannot be started: " + st.Reason
		v.advise(e, "Fix the cause; the controller then starts "+id+" by itself", "")
	default:
		e.Summary = "it has not been started yet"
	}
}

// lacksQuorum reports whether fewer nodes than a quorum have a process that responds.
func (v *View) lacksQuorum() bool {
	running, joining := 0, v.Cluster.Joining()
	for _, n := range v.Nodes {
		if n.Status.PID != 0 && n.Status.Phase != v1alpha1.NodeUnknown && !slices.Contains(joining, n.Name) {
			running++
		}
	}
	return running < plan.Quorum(v.Cluster.Voters())
}

// latest returns the last events about the cluster and its nodes for which keep is true. It leaves
// out the changes of leaders, of which a restart has dozens.
func (v *View) latest(keep func(*v1alpha1.Event) bool) []v1alpha1.Event {
	events := slices.DeleteFunc(v.events(), func(e v1alpha1.Event) bool {
		return e.InvolvedObject.Kind == v1alpha1.KindTopic || e.Reason == v1alpha1.EventLeaderChanged || !keep(&e)
	})
	return events[max(len(events)-maxEvents, 0):]
}

// since returns the time since t, rounded to seconds.
func (v *View) since(t time.Time) string { return max(v.Now.Sub(t), 0).Round(time.Second).String() }

// addCause adds a cause to e, unless its summary already says the same.
func addCause(e *v1alpha1.Explanation, node, message string) {
	if !strings.Contains(e.Summary, message) {
		e.Causes = append(e.Causes, v1alpha1.Cause{Node: node, Message: message})
	}
}

func because(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}
