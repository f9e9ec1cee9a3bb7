// Package plan decides what to do with the nodes of a cluster. It consists of pure functions: they
// get the spec and the observed state, and return actions with reasons. There is no clock; times
// are durations on a clock of the caller.
//
// Starting a node is always safe. Stopping one while the others keep running is a disruption, which
// lasts until the node is ready again. At most one node is disrupted at a time. The cluster keeps
// its quorum, unless the user forces the stop or an exception applies. The comment of the function
// Cluster lists the exceptions.
//
// Invariants, each with a test of the same name:
//
//	KeepsQuorum:   if the spec says that at least a quorum of nodes should run, an
//	               action that was not forced never makes the cluster lose its quorum.
//	OneDisruption: at most one node is disrupted at a time, including one that is
//	               starting again, except for forced stops.
//	StopsAtOneNode: a revision with which no node can run takes down one node, unless
//	               no node is ready anyway.
//	Converges:     repeated actions lead to the state of the spec, and then there are
//	               no more actions.
//	Deterministic: the same arguments give the same actions in the same order.
//	Idempotent:    an action that was decided is not decided again before the state
//	               has changed.
//
// The controller observes the state and carries out the actions. Start reading at Cluster. If a
// cluster spans several machines, the controller of each machine has a copy of the Cluster object,
// and Merge decides which copy wins.
package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Kind is the kind of an action.
type Kind string

// The kinds of actions, in the order in which Cluster returns them.
const (
	// Start starts the node's process.
	Start Kind = "start"
	// Kill ends a process whose grace period is over.
	Kill Kind = "kill"
	// Stop asks the process to drain and exit. Its grace period begins.
	Stop Kind = "stop"
	// Wait does nothing until At, or until something changes if At is 0.
	Wait Kind = "wait"
)

var kinds = []Kind{Start, Kill, Stop, Wait}

// Action is what to do with a node, and why.
type Action struct {
	Kind   Kind
	Node   string
	Reason string
	// Disruptive is set if the action makes a node unavailable while others keep running.
	Disruptive bool
	// At is the time at which a Wait ends, or 0 if it has no time limit.
	At time.Duration
	// Quorum is set if the Wait protects the quorum. Such a Wait ends when more nodes are ready, or
	// when the user forces the stop.
	Quorum bool
	// Force is set if the user accepts the loss of the quorum. The node must then exit without
	// asking for permission to leave. Only a Stop, or the Wait for a draining node, can have Force
	// set.
	Force bool
	// Awaits is set if the Wait lasts until this other node has shown that it can run with the
	// current revision; see Unproven.
	Awaits string
}

// Request is a one-time action that a user has requested. It is not part of the spec.
type Request int

// The requests.
const (
	None Request = iota
	// Restart stops the node if a quorum remains. Afterwards the node is started like any other
	// that should run.
	Restart
	// Force stops the node even if the quorum is lost.
	Force
)

// Node is the observed state of a node.
type Node struct {
	ID string
	// Elsewhere is set if the node runs on another machine. It is never started or killed, and is
	// stopped only for a Request.
	Elsewhere bool
	// Moved is set if the node has a process on this machine, but the node's host no longer resolves
	// to the address on which that process listens.
	Moved bool
	// Alive is set if the node has a process, and Ready if it serves requests.
	Alive, Ready bool
	// AwaitedUntil is the deadline for a newly started node to become ready. No other node is
	// disrupted until this one is ready or the deadline passes. The field is 0 once the process has
	// been ready. If a node on another machine is not alive, the field is the deadline for that
	// node to return.
	AwaitedUntil time.Duration
	// Draining is set if the process was asked to exit. KillAt is the end of its grace period.
	Draining bool
	KillAt   time.Duration
	// Request is the user's request that is not completed yet.
	Request Request
	// Outdated is set if the settings or the restart token of the process differ from the cluster's.
	Outdated bool
	// Change replaces "the settings changed" as the reason for restarting an outdated node.
	Change string
	// Behind is set if the node has not caught up with the others. Crashed is set if its process has
	// replaced one that failed with the current revision, and has not run for long yet. Missing is set
	// if a node on another machine is down, and the current revision may be the cause.
	Behind, Crashed, Missing bool
	// OtherKey is set if the key of the process differs from the one that the controller passes to
	// the nodes it starts.
	OtherKey bool
	// Held is set if the node is held down by a user or a fault. HeldUntil is the end of the hold, or 0
	// if it has no time limit.
	Held      bool
	HeldUntil time.Duration
	// Halted is empty unless the node must stay down until the user acts. In that case it gives the
	// reason.
	Halted string
	// NotBefore is the end of the node's back-off, and Why is the reason for the back-off.
	NotBefore time.Duration
	Why       string
	// Joining is set if the node does not count for the quorum now, and Leaving if it will not count
	// when the current moves are complete. A leaving node is Ready while it responds.
	Joining, Leaving bool
	// Removed is set if neither the spec nor the cluster has the node. It is stopped at once.
	Removed bool
}

// State is the observed state of a cluster.
type State struct {
	// Now is the current time.
	Now time.Duration
	// Down is empty unless all nodes must be stopped regardless of the spec. In that case it gives
	// the reason.
	Down string
	// Paused is set if no node is to be restarted for being outdated.
	Paused bool
	// Moving is set while nodes join or leave. No node that is ready is then restarted for being outdated.
	Moving bool
	// Fault is the name of an active fault, or "". No node is restarted for being outdated during it.
	Fault string
	// Nodes are the nodes of the spec, and others that still have a process. A node that is not
	// listed has no process.
	Nodes []Node
}

// Quorum returns the size of a majority of n nodes.
func Quorum(n int) int { return n/2 + 1 }

// ToleranceWarnings returns a warning if a cluster survives fewer failures after the number of its nodes
// has changed, and otherwise nil.
func ToleranceWarnings(before, after int) []string {
	was, is, nodes := before-Quorum(before), after-Quorum(after), "nodes"
	if is >= was {
		return nil
	}
	if after == 1 {
		nodes = "node"
	}
	return []string{fmt.Sprintf("lowers the number of node failures that the cluster survives from %d to %d: it will have %d %s instead of %d", was, is, after, nodes, before)}
}

// OtherKey returns the nodes whose key differs from the controller's, and whether they form a
// quorum. If they do, no node is restarted for new settings, because it would get the controller's
// key and could not connect to them. A cluster of one node has no such problem.
func OtherKey(spec *v1alpha1.ClusterSpec, state State) (others []string, quorum bool) {
	if len(spec.Nodes) == 1 {
		return nil, false
	}
	voters, otherVoters := len(spec.Nodes), 0
	for _, n := range state.Nodes {
		if _, ok := spec.Node(n.ID); !ok {
			continue
		}
		if n.Alive && n.OtherKey {
			others = append(others, n.ID)
		}
		if n.Joining {
			voters--
		} else if n.Alive && n.OtherKey {
			otherVoters++
		}
	}
	return others, otherVoters >= Quorum(voters)
}

// Cluster returns the current actions for a cluster. Carrying out an action twice does no harm, so
// Cluster may be called at any time.
//
// The caller adds the nodes that are leaving to the spec, because they must run. A quorum is a
// majority of the voters: all nodes of that spec, including stopped ones, that are not Joining.
// Normally a node is stopped only if a quorum of nodes remains ready, now and after the current
// moves. The exceptions are that
//
//   - the whole cluster is to be stopped,
//   - the node has moved to another address,
//   - the spec itself has fewer running nodes than a quorum,
//   - the node is not ready and there is no quorum anyway, or
//   - the node's settings changed and the cluster has fewer than three nodes, so no restart can
//     preserve the quorum.
//
// The controllers of all machines call Cluster with the same spec. They therefore agree on whose
// turn it is to restart with new settings, and each restarts only its own nodes.
func Cluster(spec *v1alpha1.ClusterSpec, state State) []Action {
	v := newView(spec, state)
	var actions []Action
	for _, n := range v.inTurn() {
		if a, ok := v.node(n); ok {
			if n.Elsewhere && n.Request == None && a.Kind == Stop {
				a = v.leaveToOwner(n, a)
			}
			if a.Disruptive {
				v.down = append(v.down, n.ID)
			}
			actions = append(actions, a)
		}
	}
	slices.SortStableFunc(actions, func(a, b Action) int {
		return cmp.Compare(slices.Index(kinds, a.Kind), slices.Index(kinds, b.Kind))
	})
	return actions
}

// RefuseRestart checks whether node id could be restarted right now. If so, it returns the zero
// Action. Otherwise it returns a Wait that gives the reason.
func RefuseRestart(spec *v1alpha1.ClusterSpec, state State, id string) Action {
	v := newView(spec, state)
	n := v.observed[id]
	if !n.Alive || n.Draining {
		return Action{}
	}
	n.Request, n.ID = Restart, id
	if a, _ := v.node(n); a.Kind == Wait {
		return a
	}
	return Action{}
}

// RefuseStop checks whether node id could be stopped right now. If so, it returns the zero Action.
// Otherwise it returns a Wait that gives the reason. The caller passes the spec as it is before the
// node is marked as stopped. The stop is always allowed if the spec would then ask for fewer
// running nodes than a quorum, because the user is giving up the quorum on purpose.
func RefuseStop(spec *v1alpha1.ClusterSpec, state State, id string) Action {
	v := newView(spec, state)
	if !v.shouldRun(id) || !v.observed[id].Joining && v.wanted-1 < Quorum(v.voters) {
		return Action{}
	}
	return RefuseRestart(spec, state, id)
}

// view indexes a spec and the observed state for lookups.
type view struct {
	spec     *v1alpha1.ClusterSpec
	state    State
	observed map[string]Node
	nodes    []Node // the spec's nodes in their order, then any other observed nodes by id
	toRun    int    // number of nodes that should run
	alive    int    // number of the spec's nodes that are running
	// voters is the number of nodes that count for the quorum. wanted counts those of them that should
	// run, and ready those that are ready.
	voters, wanted, ready int
	// otherKey is set if a quorum of nodes uses a key other than the controller's.
	otherKey bool
	// down has the ids of the nodes that are being stopped, and up has the ids of those that are
	// being started.
	down, up []string
	// turn has the id of the node that is next to restart with new settings, if that node runs on
	// another machine. Otherwise turn is empty.
	turn []string
}

func newView(spec *v1alpha1.ClusterSpec, state State) *view {
	v := &view{spec: spec, state: state, observed: make(map[string]Node, len(state.Nodes))}
	_, v.otherKey = OtherKey(spec, state)
	for _, n := range state.Nodes {
		v.observed[n.ID] = n
	}
	for _, want := range spec.Nodes {
		n := v.observed[want.ID]
		n.ID = want.ID
		v.nodes = append(v.nodes, n)
		v.count(n)
	}
	rest := len(v.nodes)
	for _, n := range state.Nodes {
		if _, ok := spec.Node(n.ID); !ok {
			v.nodes = append(v.nodes, n)
		}
	}
	slices.SortFunc(v.nodes[rest:], func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	for _, n := range v.nodes {
		switch {
		case n.Removed:
		case n.Alive && (n.Draining || n.Request == Force):
			v.down = append(v.down, n.ID)
		case v.awaited(n), !n.Alive && v.starts(n):
			v.up = append(v.up, n.ID)
		}
	}
	return v
}

func (v *view) count(n Node) {
	add := func(count *int, is bool) {
		if is {
			*count++
		}
	}
	add(&v.toRun, v.shouldRun(n.ID))
	add(&v.alive, n.Alive)
	add(&v.voters, !n.Joining)
	add(&v.wanted, !n.Joining && v.shouldRun(n.ID))
	add(&v.ready, !n.Joining && n.Alive && n.Ready)
}

// awaited reports whether a node is expected to become ready soon.
func (v *view) awaited(n Node) bool {
	return (n.Alive || n.Elsewhere && v.shouldRun(n.ID)) && !n.Ready && v.state.Now < n.AwaitedUntil
}

// leaveToOwner turns the Stop of a node on another machine into a Wait. It is up to that machine to
// stop the node.
func (v *view) leaveToOwner(n Node, stop Action) Action {
	if n.Outdated && v.shouldRun(n.ID) {
		v.turn = []string{n.ID}
	}
	spec, _ := v.spec.Node(n.ID)
	return Action{Kind: Wait, Node: n.ID, Reason: fmt.Sprintf("%s; waiting for its machine %s to act", stop.Reason, spec.Host)}
}

// shouldRun reports whether a node should run.
func (v *view) shouldRun(id string) bool {
	n, ok := v.spec.Node(id)
	return ok && !n.Stopped && v.state.Down == ""
}

// waitFor returns a Wait for n if nodes contains any node other than n. The caller passes the nodes
// that are being stopped, or those that are being started.
func waitFor(nodes []string, n Node) (Action, bool) {
	i := slices.IndexFunc(nodes, func(id string) bool { return id != n.ID })
	if i < 0 {
		return Action{}, false
	}
	return Action{Kind: Wait, Node: n.ID, Reason: fmt.Sprintf("one node at a time: %s is being stopped or started", nodes[i])}, true
}

// node returns the action for a node, if any.
func (v *view) node(n Node) (Action, bool) {
	switch {
	case n.Alive && n.Draining && !n.Elsewhere && v.state.Now >= n.KillAt:
		return Action{Kind: Kill, Node: n.ID, Reason: "still running after its grace period"}, true
	case n.Alive && n.Draining:
		return Action{Kind: Wait, Node: n.ID, Reason: "it is draining", At: n.KillAt, Force: v.forced(n)}, true
	case n.Alive:
		return v.running(n)
	}
	return v.stopped(n)
}

// starts reports whether a node without a process is started now.
func (v *view) starts(n Node) bool {
	a, _ := v.stopped(n)
	return a.Kind == Start
}

// stopped returns the action for a node without a process.
func (v *view) stopped(n Node) (Action, bool) {
	switch {
	case !v.shouldRun(n.ID), n.Elsewhere:
		return Action{}, false
	case n.Held && (n.HeldUntil == 0 || v.state.Now < n.HeldUntil):
		return Action{Kind: Wait, Node: n.ID, Reason: "it is held down", At: n.HeldUntil}, true
	case n.Halted != "":
		return Action{Kind: Wait, Node: n.ID, Reason: n.Halted}, true
	case n.NotBefore > v.state.Now:
		return Action{Kind: Wait, Node: n.ID, Reason: n.Why, At: n.NotBefore}, true
	}
	return Action{Kind: Start, Node: n.ID, Reason: v.startReason(n)}, true
}

func (v *view) startReason(n Node) string {
	running := fmt.Sprintf("%d of %d nodes running", v.alive, v.toRun)
	if n.Why != "" {
		return running + "; previous run: " + n.Why
	}
	return running
}

// running returns the action for a node that is running and was not asked to exit.
func (v *view) running(n Node) (Action, bool) {
	quorum := Quorum(v.voters)
	stop := Action{Kind: Stop, Node: n.ID, Disruptive: true, Force: v.forced(n)}
	// Stopping loses nothing if the node is not ready and there is no quorum anyway, or if the spec
	// itself runs fewer nodes than a quorum.
	lossless := !n.Ready && v.ready < quorum || v.wanted < quorum
	_, inSpec := v.spec.Node(n.ID)
	switch {
	case n.Removed:
		return Action{Kind: Stop, Node: n.ID, Reason: "the cluster has removed it"}, true
	case v.toRun == 0:
		stop.Disruptive = false // no other node remains
		stop.Reason = cmp.Or(v.state.Down, "the cluster is being stopped")
		return stop, true
	case n.Request == Force:
		stop.Reason = "forced by user request"
		return stop, true
	case n.Moved:
		stop.Reason = "its address changed"
		return stop, true
	case !inSpec:
		stop.Reason = "removed from the cluster's spec"
	case !v.shouldRun(n.ID):
		stop.Reason = "stopped in the cluster's spec"
	case n.Request == Restart:
		stop.Reason = "restart by user request"
	case n.Outdated && v.state.Paused:
		return Action{Kind: Wait, Node: n.ID, Reason: "the rollout is paused"}, true
	case n.Outdated && v.state.Fault != "":
		return Action{Kind: Wait, Node: n.ID, Reason: "the rollout continues when fault " + v.state.Fault + " has ended"}, true
	case n.Outdated && v.state.Moving && n.Ready:
		return Action{Kind: Wait, Node: n.ID, Reason: "the rollout continues when no node is joining or leaving"}, true
	case n.Outdated && v.otherKey:
		return Action{Kind: Wait, Node: n.ID, Reason: "the settings changed, but with the controller's key it could not connect to the other nodes"}, true
	case n.Outdated:
		if wait, ok := waitFor(v.turn, n); ok {
			wait.Reason = fmt.Sprintf("one node at a time: %s is the next to get the new settings", v.turn[0])
			return wait, true
		}
		if wait, ok := v.awaitUpdated(n); ok {
			return wait, true
		}
		stop.Reason = cmp.Or(n.Change, "the settings changed")
		if v.voters < 3 {
			quorum = 0
		}
	default:
		return Action{}, false
	}
	if wait, ok := waitFor(v.down, n); ok {
		return wait, true
	}
	if lossless {
		return stop, true
	}
	if left := v.remaining(n); left < quorum {
		return keepQuorum(n.ID, left, v.voters), true
	}
	if left, voters := v.afterMoves(n); quorum > 0 && !n.Joining && !n.Leaving && left == Quorum(voters)-1 {
		return keepQuorum(n.ID, left, voters), true
	}
	if wait, ok := waitFor(v.up, n); ok {
		return wait, true
	}
	return stop, true
}

// forced reports whether the user wants a node to stop even if the quorum is lost.
func (v *view) forced(n Node) bool {
	return n.Request == Force || v.wanted < Quorum(v.voters)
}

// keepQuorum returns the Wait for a node that cannot be stopped without losing the quorum. left is
// how many of the nodes would remain ready.
func keepQuorum(id string, left, nodes int) Action {
	return Action{Kind: Wait, Node: id, Quorum: true, Reason: fmt.Sprintf(
		"the quorum would be lost: without %s only %d of %d nodes would be ready, and a quorum is %d", id, left, nodes, Quorum(nodes))}
}

// remaining returns how many other voters are ready and should continue to run.
func (v *view) remaining(n Node) (count int) {
	for _, o := range v.nodes {
		if o.ID != n.ID && !o.Joining && o.Alive && o.Ready && v.shouldRun(o.ID) {
			count++
		}
	}
	return count
}

// afterMoves is like remaining for the voters after the current moves, and also returns their number.
func (v *view) afterMoves(n Node) (left, voters int) {
	for _, o := range v.nodes[:len(v.spec.Nodes)] {
		if o.Leaving {
			continue
		}
		if voters++; o.ID != n.ID && o.Alive && (o.Ready || o.Joining) && v.shouldRun(o.ID) {
			left++
		}
	}
	return left, voters
}
