package supervise

import (
	"strings"
	"time"

	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Why is the part of a cluster's state that its objects do not show.
type Why struct {
	// Next has a step for each node with which something is to be done, in the order of the spec.
	Next []v1alpha1.NextStep
	// Probes has the last probe of each process that has had one, by node.
	Probes map[string]v1alpha1.ProbeResult
	// Problems are those that the nodes report.
	Problems []v1alpha1.Cause
	// Faults are the Fault objects.
	Faults []*v1alpha1.Fault
}

// Why describes the state after the last step. It changes nothing.
func (c *Cluster) Why(now Time) Why {
	why := Why{Probes: map[string]v1alpha1.ProbeResult{}, Faults: c.Faults()}
	for _, spec := range c.scaling.Nodes() {
		n := c.Nodes[spec.ID]
		if n == nil {
			continue
		}
		if step, ok := n.nextHealing(&step{Cluster: c, now: now}); ok {
			why.Next = append(why.Next, step)
		} else if n.Next.Kind != "" {
			why.Next = append(why.Next, n.nextStep(now, !spec.Stopped && c.end.why == ""))
		}
		if p := n.Process; p != nil && !p.ProbedAt.IsZero() {
			why.Probes[spec.ID] = v1alpha1.ProbeResult{At: v1alpha1.MicroTime{Time: p.ProbedAt}, Answered: p.Misses == 0, Ready: p.Ready,
				Message: strings.TrimPrefix(p.NotReady, "it is not responding: "), Misses: p.Misses}
		}
		for _, p := range n.Report.Problems {
			why.Problems = append(why.Problems, v1alpha1.Cause{Node: spec.ID, Message: problemText(p)})
		}
	}
	return why
}

// nextStep translates Next for users. A wait with a time limit becomes the action at its end. wanted
// says whether the node should run.
func (n *Node) nextStep(now Time, wanted bool) v1alpha1.NextStep {
	a := n.Next
	at := func(action string, at time.Duration, reason string) v1alpha1.NextStep {
		return v1alpha1.NextStep{Action: action, Node: a.Node, Reason: reason, At: v1alpha1.MicroTime{Time: now.Wall.Add(at - now.Mono)}}
	}
	step := v1alpha1.NextStep{Action: string(a.Kind), Node: a.Node, Reason: a.Reason}
	switch {
	case a.Kind == plan.Stop && wanted:
		step.Action = v1alpha1.ActionRestart
	case a.Kind != plan.Wait || a.At == 0 || n.place.elsewhere:
	case n.draining():
		return at(v1alpha1.ActionKill, a.At, "unless it has exited by the end of its grace period")
	case n.Process != nil || n.Record.Halted != "":
	case n.Impact.Until > max(n.heldUntil, n.backoff.until):
		return at(v1alpha1.ActionStart, n.Impact.Until, "fault "+n.Impact.KilledBy+" ends")
	case n.heldUntil > n.backoff.until:
		return at(v1alpha1.ActionStart, n.heldUntil, "its hold ends")
	default:
		return at(v1alpha1.ActionStart, n.backoff.until, "its back-off ends")
	}
	return step
}

// nextHealing returns what heal will do with a process that hangs or does not respond. ok is false
// for other nodes, and for one that is stopped anyway.
func (n *Node) nextHealing(s *step) (next v1alpha1.NextStep, ok bool) {
	p, timeout := n.Process, s.Object.Spec.Liveness().Duration()
	if p == nil || n.place.elsewhere || n.draining() || n.Next.Kind == plan.Stop || n.hang() == "" && (p.Misses == 0 || !p.everReady && !p.adopted) {
		return next, false
	}
	next = v1alpha1.NextStep{Action: v1alpha1.ActionWait, Node: n.Spec.ID}
	switch l := p.liveness; {
	case l.why != "":
		next.Action, next.Reason = v1alpha1.ActionKill, "it hangs, and has not exited after SIGQUIT"
		next.At.Time = s.now.Wall.Add(max(l.killAt-s.now.Mono, 0))
	case n.Impact.Target != "":
		next.Reason = "it does not count as hung during fault " + n.Impact.Target
	case n.spared():
		next.Reason = "it does not count as hung while it is paused or under a debugger"
	case timeout == 0:
		next.Reason = "it is not restarted, because livenessTimeout is 0s"
	case l.Hang == "" && l.silence < timeout:
		next.Action, next.Reason = v1alpha1.ActionRestart, "unless it responds within livenessTimeout"
		next.At.Time = s.now.Wall.Add(timeout - l.silence)
	default:
		next.Reason = "nodes that hang are restarted one at a time, and " + s.healing.node + " is not back yet"
	}
	return next, true
}
