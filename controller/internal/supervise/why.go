package supervise

import (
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
}

// Why describes the state after the last step. It changes nothing.
func (c *Cluster) Why(now Time) Why {
	why := Why{Probes: map[string]v1alpha1.ProbeResult{}}
	for _, spec := range c.Object.Spec.Nodes {
		n := c.Nodes[spec.ID]
		if n == nil {
			continue
		}
		if n.Next.Kind != "" {
			why.Next = append(why.Next, n.nextStep(now, !spec.Stopped && c.end.why == ""))
		}
		if p := n.Process; p != nil && !p.ProbedAt.IsZero() {
			why.Probes[spec.ID] = v1alpha1.ProbeResult{At: v1alpha1.MicroTime{Time: p.ProbedAt}, Answered: p.Misses == 0, Ready: p.Ready, Message: p.NotReady, Misses: p.Misses}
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
	case n.heldUntil > n.backoff.until:
		return at(v1alpha1.ActionStart, n.heldUntil, "its hold ends")
	default:
		return at(v1alpha1.ActionStart, n.backoff.until, "its back-off ends")
	}
	return step
}
