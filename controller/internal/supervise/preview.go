package supervise

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/controller/internal/faults"
	"github.com/wiber/wiber/controller/internal/roster"
	"github.com/wiber/wiber/controller/plan"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

const (
	// previewPatience is how long a preview waits for the next action, in virtual time. It is longer
	// than the time limits for nodes that do not become ready.
	previewPatience = awaitReady + 10*time.Second
	// maxPreviewSteps limits the work of a preview.
	maxPreviewSteps = 20_000
)

// Preview is what would follow from a change of the Cluster object, if every effect succeeded.
type Preview struct {
	// Actions are in the order in which they begin. They include those that are due without the change.
	Actions   []v1alpha1.PlannedAction
	Tolerance v1alpha1.Tolerance
	// Waiting has the waits that would last until a user acts. Outdated has those of running nodes,
	// which keep their previous settings.
	Waiting, Outdated []plan.Action
	// Absent has the reasons why other machines may not do their part.
	Absent []string
	// Failing are the nodes that are assumed to start, although their last start has failed.
	Failing []string
	// Level is the feature level that the nodes report, or 0.
	Level int
	// Joining and Leaving are the nodes to and from which the shards move. Bytes is the size of the
	// messages that a node has, or nil if none reports it.
	Joining, Leaving []string
	Bytes            *uint64
	// Unscaled says why the cluster would not get the nodes of the spec, or is empty.
	Unscaled string
	// Fault is an active fault, or "". The preview begins when the faults have healed.
	Fault string
}

// Preview applies cl to a copy of c, and runs the copy against a model until nothing more happens.
// c may be new. locate returns the address of this machine that a host stands for, or "".
//
// The controllers of all machines make the same decisions, so the copy runs their nodes too.
func (c *Cluster) Preview(now Time, cl *v1alpha1.Cluster, locate func(host string) string) Preview {
	r := &rehearsal{Cluster: c.Clone(), now: now, changedAt: now.Mono, model: newModel(locate, newModelLayout(&c.scaling, cl))}
	before := r.tolerance()
	r.result.Tolerance = v1alpha1.Tolerance{Before: before, During: before}
	r.faults, r.result.Fault = faults.Set{}, c.activeFault()
	for _, n := range r.all() {
		// Without a quorum, a node that is not ready may only be waiting for the others.
		overdue := before >= 0 && !n.returning(&step{Cluster: c, now: now}) && n.Report.Replacement == nil && !c.Changing(n.Spec.ID)
		r.model.takeOver(n, r.key().ID(), !n.Ready() && r.result.Fault == "" && (overdue || len(n.Report.Problems) > 0))
		r.result.Level = max(r.result.Level, n.Report.Level)
		if load := n.Report.Load; load != nil && (r.result.Bytes == nil || load.MessageBytes > *r.result.Bytes) {
			r.result.Bytes = new(load.MessageBytes)
		}
	}
	r.scaling.submission = submission{}
	r.run(r.applied(cl), Begin{})
	if request := cl.LayoutRequest(); request.Revision != c.scaling.Requested.Revision {
		r.result.Joining = request.Joining
		for _, n := range request.Leaving {
			r.result.Leaving = append(r.result.Leaving, n.ID)
		}
	} else if c.scaling.Phase != roster.Differs {
		r.result.Joining, r.result.Leaving = c.scaling.Joining(), c.scaling.Leaving()
	}
	r.finish(c)
	return r.result
}

// Suppose returns the Cluster that a controller would have after it had adopted the nodes of cl. It
// is for a Preview without a controller. running has the status of each node that responds.
func Suppose(o Options, now Time, cl *v1alpha1.Cluster, running map[string]nodestatus.Status) *Cluster {
	c := New(o)
	in := c.applied(cl)
	in.Stored = map[string]Stored{}
	for id, status := range running {
		run := store.Run{Cluster: cl.Name, Node: id, Process: &proc.Identity{PID: status.Process.PID}, KeyID: o.Key.ID()}
		run.Settings, run.Revision = status.Process.Settings, status.Process.Revision
		run.StartedAt = now.Wall.Add(-time.Duration(status.Process.UptimeMillis) * time.Millisecond)
		in.Stored[id] = Stored{Record: run, Running: true}
	}
	c.Step(now, in)
	for id, status := range running {
		n := c.Nodes[id]
		n.Report = status
		n.Process.Ready = len(status.Groups) > 0 && !slices.ContainsFunc(status.Groups, func(g nodestatus.Group) bool { return g.Leader == "" })
		c.scaling.observe(&step{Cluster: c, now: now}, n)
	}
	c.Step(now, Tick{})
	return c
}

// rehearsal is a preview in progress.
type rehearsal struct {
	*Cluster
	model     *model
	now       Time
	changedAt time.Duration // when the last action began
	result    Preview
}

// applied returns the input that the owner would send after storing cl.
func (c *Cluster) applied(cl *v1alpha1.Cluster) Applied {
	in := Applied{Object: cl.Clone(), Notes: c.notes}
	if in.Object.Generation = 1; c.Object != nil {
		in.Object.UID, in.Object.Generation = c.Object.UID, c.Object.Generation+1
	}
	for _, spec := range cl.Spec.Nodes {
		obj := NodeObject(cl.Name, spec, cl.Spec.SettingsHash())
		obj.Generation = in.Object.Generation
		in.Nodes = append(in.Nodes, obj)
	}
	return in
}

// run feeds the results of effects back, and advances the clock when there are none.
func (r *rehearsal) run(inputs ...Input) {
	inputs = append(inputs, r.model.exits()...)
	var wake time.Duration
	for range maxPreviewSteps {
		if len(inputs) == 0 {
			if !r.advance(wake) {
				return
			}
			inputs = append(inputs, Tick{})
		}
		effects := r.Step(r.now, inputs[0])
		inputs = inputs[1:]
		for _, e := range effects {
			if w, ok := e.(WakeAt); ok {
				wake = w.At
			}
			r.note(e)
			inputs = append(inputs, r.model.carryOut(e)...)
		}
		r.result.Tolerance.During = min(r.result.Tolerance.During, r.tolerance())
	}
}

// advance sets the clock to the next time at which something may happen. It returns false if there
// is none.
func (r *rehearsal) advance(wake time.Duration) bool {
	settled, patience, timer := true, previewPatience, time.Duration(0)
	for _, n := range r.all() {
		settled = settled && n.Next.Kind == "" && (n.Process == nil || n.Ready() && n.hang() == "")
		if n.hang() != "" {
			patience = previewPatience + r.Object.Spec.Liveness().Duration()
		}
		if at := n.Next.At; at > r.now.Mono && (timer == 0 || at < timer) {
			timer = at
		}
	}
	switch {
	case settled && !r.scales() || r.stage != running:
		return false
	case r.now.Mono-r.changedAt < patience:
	case timer == 0:
		return false
	default:
		wake = timer // a long hold or back-off
	}
	r.now = Time{Wall: r.now.Wall.Add(wake - r.now.Mono), Mono: wake}
	return true
}

// scales reports whether the model may still change the cluster's nodes.
func (r *rehearsal) scales() bool {
	working, needed := r.quorum()
	unfinished := r.scaling.Phase == roster.Pending || r.scaling.Phase == roster.Moving || len(r.Nodes) > len(r.scaling.Entries)
	return unfinished && working >= needed && r.now.Mono-r.changedAt < 2*probeEvery
}

// note adds the action that an effect begins to the result.
func (r *rehearsal) note(e Effect) {
	switch e := e.(type) {
	case Start:
		r.changedAt = r.now.Mono
		n, all := r.Nodes[e.Record.Node], r.result.Actions
		start := v1alpha1.PlannedAction{Action: v1alpha1.ActionStart, Node: n.Spec.ID, Host: r.model.otherMachine(n.place.address)}
		if i := slices.IndexFunc(all, func(a v1alpha1.PlannedAction) bool {
			return a.Action == v1alpha1.ActionStop && a.Node == start.Node && a.Host == start.Host
		}); i >= 0 {
			all[i].Action = v1alpha1.ActionRestart
		} else {
			r.result.Actions = append(all, start)
		}
	case Signal:
		r.changedAt = r.now.Mono
		if n := r.Nodes[e.Node]; r.model.runs(e.Node) {
			stop := v1alpha1.PlannedAction{Action: v1alpha1.ActionStop, Node: e.Node, Host: r.model.otherMachine(n.Record.Address)}
			if stop.Reason = cmp.Or(n.Process.stop.reason, n.Next.Reason); n.Process.liveness.why != "" {
				stop.Reason = "it hangs: " + n.Process.liveness.why
			}
			r.result.Actions = append(r.result.Actions, stop)
		}
	}
}

// finish completes the result. before is the original Cluster.
func (r *rehearsal) finish(before *Cluster) {
	p := &r.result
	p.Tolerance.After = r.tolerance()
	for i := range p.Actions {
		if a := &p.Actions[i]; a.Action == v1alpha1.ActionStart {
			n := before.Nodes[a.Node]
			if a.Reason = n.whyStart(); n != nil && (n.Record.Failures > 1 || n.Record.Halted != "" || n.attempts.failure != "") {
				p.Failing = append(p.Failing, a.Node)
			}
		}
	}
	for _, spec := range r.Object.Spec.Nodes {
		switch n := r.Nodes[spec.ID]; {
		case n.Next.Kind == plan.Wait:
			if p.Waiting = append(p.Waiting, n.Next); n.Process != nil && !spec.Stopped {
				p.Outdated = append(p.Outdated, n.Next)
			}
		case n.Process != nil && (n.Process.Misses > 0 || n.hang() != "" || !n.Ready() && p.Tolerance.After >= 0):
			p.Waiting = append(p.Waiting, plan.Action{Kind: plan.Wait, Node: spec.ID, Reason: n.unknownReason()})
		case n.place.elsewhere && !spec.Stopped:
			_, why := n.absentPhase()
			p.Waiting = append(p.Waiting, plan.Action{Kind: plan.Wait, Node: spec.ID, Reason: why})
		}
	}
	p.Unscaled = r.scaling.condition(&step{Cluster: r.Cluster, now: r.now}).Message
	remote := slices.ContainsFunc(p.Actions, func(a v1alpha1.PlannedAction) bool { return a.Host != "" })
	if synced := r.notes.Synced; remote && synced != nil && synced.Status == v1alpha1.ConditionFalse {
		p.Absent = append(p.Absent, synced.Message)
	}
}

// whyStart returns the reason for starting a node, given its state before the change. n is nil for a
// new node.
func (n *Node) whyStart() string {
	switch {
	case n == nil:
		return "it is new"
	case n.Spec.Stopped:
		return "it is no longer stopped in the cluster's spec"
	case n.Process != nil:
		return "after its process has exited"
	case n.Hold != nil:
		return fmt.Sprintf("when its hold ends; it is %s", describeHold(n.Hold))
	case n.Impact.KilledBy != "":
		return "when fault " + n.Impact.KilledBy + " ends"
	case n.Record.Halted != "":
		return "the new spec may have fixed the cause of its exit"
	}
	return "it is not running"
}

// tolerance returns how many more nodes may fail, or -1 if there is no quorum.
func (c *Cluster) tolerance() int {
	if c.Object == nil {
		return -1
	}
	working, needed := c.quorum()
	return max(working-needed, -1)
}
