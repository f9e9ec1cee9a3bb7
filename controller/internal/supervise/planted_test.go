package supervise_test

import (
	"slices"
	"syscall"
	"testing"

	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/internal/supervise"
)

// plantedBug changes the inputs or effects of Step as a bug in it would.
type plantedBug struct {
	name     string
	scenario string
	breaks   invariant
	input    func(*supervise.Cluster, supervise.Input) supervise.Input
	effects  func(*supervise.Cluster, supervise.Input, []supervise.Effect) []supervise.Effect
}

// step calls Step with the bug, or without one if b is nil.
func (b *plantedBug) step(c *supervise.Cluster, now supervise.Time, in supervise.Input) []supervise.Effect {
	if b != nil && b.input != nil {
		in = b.input(c, in)
	}
	effects := c.Step(now, in)
	if b != nil && b.effects != nil {
		effects = b.effects(c, in, effects)
	}
	return effects
}

func isEffect[E supervise.Effect](e supervise.Effect) bool { _, ok := e.(E); return ok }

var plantedBugs = []plantedBug{
	{name: "start_before_save", scenario: "start", breaks: oneProcess, effects: startBeforeSave},
	{name: "stale_result", scenario: "restart after adoption", breaks: recordedOnly, effects: staleResult},
	{name: "stop_on_old_probe", scenario: "restart while another node hangs", breaks: keepsQuorum, input: oldProbe},
	{name: "hold_not_saved", scenario: "hold", breaks: sameEnd, effects: holdNotSaved},
	{name: "stop_unlisted", scenario: "remove two nodes", breaks: keepsVoters, effects: stopUnlisted},
	{name: "restamp_copy", scenario: "nodes changed by hand", breaks: newestLayout, effects: restampCopy},
}

func startBeforeSave(_ *supervise.Cluster, _ supervise.Input, effects []supervise.Effect) []supervise.Effect {
	if i := slices.IndexFunc(effects, isEffect[supervise.Start]); i > 0 {
		return slices.Concat(effects[i:i+1], effects[:i], effects[i+1:])
	}
	return effects
}

// staleResult sends the SIGTERM that follows a Drain even if the process is no longer the node's.
func staleResult(c *supervise.Cluster, in supervise.Input, effects []supervise.Effect) []supervise.Effect {
	if in, ok := in.(supervise.Drained); ok {
		if p := c.Nodes[in.Node].Process; p == nil || p.ID != in.Process {
			return append(effects, supervise.Signal{Node: in.Node, Process: in.Process, Signal: syscall.SIGTERM})
		}
	}
	return effects
}

// oldProbe repeats the previous answer of a ready node in place of a new one.
func oldProbe(c *supervise.Cluster, in supervise.Input) supervise.Input {
	if probed, ok := in.(supervise.Probed); ok && c.Nodes[probed.Node].Ready() {
		probed.Answer = supervise.Answer{Status: c.Nodes[probed.Node].Report}
		return probed
	}
	return in
}

func holdNotSaved(_ *supervise.Cluster, _ supervise.Input, effects []supervise.Effect) []supervise.Effect {
	return slices.DeleteFunc(effects, isEffect[supervise.SaveHold])
}

// stopUnlisted stops a node as soon as the spec does not list it.
func stopUnlisted(c *supervise.Cluster, _ supervise.Input, effects []supervise.Effect) []supervise.Effect {
	for _, spec := range c.Object.Leaving() {
		if n := c.Nodes[spec.ID]; n != nil && n.Process != nil {
			return append(effects, supervise.Signal{Node: spec.ID, Process: n.Process.ID, Signal: syscall.SIGTERM})
		}
	}
	return effects
}

// restampCopy submits the controller's copy with the next revision whenever the layout differs from it.
func restampCopy(c *supervise.Cluster, _ supervise.Input, effects []supervise.Effect) []supervise.Effect {
	if r, _ := c.Facts(false); r.Phase == roster.Differs && len(c.ReadyNodes()) > 0 {
		return append(effects, supervise.PutLayout{Spec: c.ReadyNodes()[0], Change: roster.Change(&c.Object.Spec, r.Revision+1)})
	}
	return effects
}

func TestPlantedBugsAreFound(t *testing.T) {
	t.Parallel()
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == bug.scenario })
			w, runs := scenarios[i].explore(&bug)
			if w == nil {
				t.Fatalf("not found in %d runs", runs)
			}
			if w.broken.invariant != bug.breaks {
				t.Fatalf("want a violation of %q, but %s", bug.breaks, w.report())
			}
			t.Logf("found after %d faults: %s", runs, w.broken.detail)
		})
	}
}
