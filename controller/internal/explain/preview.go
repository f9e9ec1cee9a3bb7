package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wiber/wiber/controller/internal/supervise"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Change is a change of a cluster, with its preview. Old is nil for a new cluster.
type Change struct {
	Old, New *v1alpha1.Cluster
	supervise.Preview
}

// Entry returns the change as a part of a plan.
func (c *Change) Entry(result string) v1alpha1.ObjectPlan {
	entry := v1alpha1.ObjectPlan{Result: result, Actions: c.Actions, Tolerance: &c.Tolerance, Warnings: c.moves()}
	entry.Moves, entry.BytesToCopy = c.shardMoves()
	if c.Unscaled != "" {
		entry.Blocked = append(entry.Blocked, c.Unscaled)
	}
	if c.Level != 0 { // an apply never raises the level
		entry.FeatureLevel = &v1alpha1.LevelChange{Before: c.Level, After: c.Level}
	}
	if c.Fault != "" && len(entry.Actions)+len(entry.Moves) > 0 {
		entry.Warnings = append(entry.Warnings, fmt.Sprintf("restarts and scaling wait until fault %s has ended", c.Fault))
	}
	for _, id := range c.Failing {
		entry.Warnings = append(entry.Warnings, fmt.Sprintf(`the plan assumes that %s starts, but its last start has failed; see "wiberctl why %[1]s"`, id))
	}
	for _, wait := range c.Waiting {
		entry.Blocked = append(entry.Blocked, wait.Node+": "+wait.Reason)
	}
	entry.Blocked = append(entry.Blocked, c.Absent...)
	return entry
}

// Summary is what an apply prints about a change. Routine has those of the Warnings that only say what
// the change does.
type Summary struct{ Warnings, Routine []string }

func (s *Summary) warn(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

func (s *Summary) note(format string, args ...any) {
	s.warn(format, args...)
	s.Routine = append(s.Routine, s.Warnings[len(s.Warnings)-1])
}

// Summary returns the summary of the change.
func (c *Change) Summary() (s Summary) {
	if c.Old == nil {
		return s
	}
	s.Warnings = c.moves()
	c.summarizeScaling(&s)
	var stopped, restarted []string
	for _, n := range c.New.Spec.Nodes {
		if n.Stopped {
			stopped = append(stopped, n.ID)
		}
		switch was, ok := c.Old.Spec.Node(n.ID); {
		case !ok || was.Stopped == n.Stopped:
		case n.Stopped:
			s.note("stops %s", n.ID)
		default:
			s.note("starts %s, which was stopped", n.ID)
		}
	}
	if c.Old.Spec.SettingsHash() == c.New.Spec.SettingsHash() {
		return s
	}
	for _, a := range c.Actions {
		if a.Action == v1alpha1.ActionRestart && !slices.Contains(restarted, a.Node) {
			restarted = append(restarted, a.Node)
		}
	}
	switch len(restarted) {
	case 0:
	case 1:
		s.note("restarts %s to apply the new settings", restarted[0])
	default:
		s.note("restarts %s, one after the other, to apply the new settings", strings.Join(restarted, ", "))
	}
	switch {
	case len(c.Outdated) == 0:
	case len(restarted) == 0 && len(stopped) > 0 && slices.ContainsFunc(c.Outdated, func(a plan.Action) bool { return a.Quorum }):
		s.warn("the nodes keep their previous settings: with %s stopped, none can be restarted without losing the quorum", strings.Join(stopped, ", "))
	default:
		s.warn("not all nodes get the new settings: %s waits: %s", c.Outdated[0].Node, c.Outdated[0].Reason)
	}
	return s
}

// moves returns a warning for each node that gets another host.
func (c *Change) moves() (warnings []string) {
	if c.Old == nil {
		return nil
	}
	for _, n := range c.New.Spec.Nodes {
		if was, ok := c.Old.Spec.Node(n.ID); ok && was.Host != n.Host {
			warnings = append(warnings, fmt.Sprintf("moves %s from %s to %s at once; if its folder is not there, it copies the data from the other nodes", n.ID, was.Host, n.Host))
		}
	}
	return warnings
}
