package member

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/leave"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
)

// When a node is asked to exit, it takes two steps: it waits until the cluster can spare it
// (package leave), and then it drains. The deadline of each step is a percentage of the grace
// period, which begins with the request to exit.
const (
	askUntilPercent   = 70
	drainUntilPercent = 80
	askEvery          = 50 * time.Millisecond
)

// exit tracks the steps that a node takes from the request to exit until it has drained.
type exit struct {
	requested chan struct{} // closed when the node is asked to exit
	once      sync.Once     // closes requested
	reason    string        // why the exit was requested; set before requested is closed
	since     time.Duration // when it was requested, on the monotonic clock; set together with reason

	permitted chan struct{}          // closed by permit
	permit    func()                 // ends the wait for permission to leave; may be called repeatedly
	wait      atomic.Pointer[string] // names the nodes that this node waits for; nil until they are known
	draining  atomic.Bool

	protocol *leave.Node // owned by the raft loop
}

func newExit(o Options) *exit {
	x := &exit{requested: make(chan struct{}), permitted: make(chan struct{})}
	x.permit = sync.OnceFunc(func() { close(x.permitted) })
	x.protocol = leave.New(leave.Options{Self: o.Node, RoundTimeout: o.Cluster.Spec.ElectionTimeout.Duration(), MaxLag: maxReadyLag})
	return x
}

func (x *exit) isRequested() bool {
	select {
	case <-x.requested:
		return true
	default:
		return false
	}
}

// waiting returns a text that names the nodes that this node must wait for before it drains. It
// returns "" if no such nodes are known, or if the node is already draining.
func (x *exit) waiting() string {
	if wait := x.wait.Load(); wait != nil && !x.draining.Load() {
		return *wait
	}
	return ""
}

// requestExit asks the node to exit. If force is set, the node does not wait for permission to
// leave, even if an earlier request has already started that wait. The reason may be empty if an
// HTTP request gave none.
func (n *node) requestExit(reason string, force bool) {
	x := n.exit
	if force {
		x.permit()
	}
	x.once.Do(func() {
		x.reason, x.since = cmp.Or(reason, "requested over HTTP"), n.clock.Mono()
		n.faults.heal()
		close(x.requested)
	})
}

// graceLeft returns the time that is left until the given percentage of the grace period has passed.
func (n *node) graceLeft(percent time.Duration) time.Duration {
	return n.exit.since + n.o.Cluster.Spec.TerminationGracePeriod.Duration()/100*percent - n.clock.Mono()
}

// awaitPermission asks for permission to leave until the node gets it or the time is up. The node
// serves as usual in the meantime. awaitPermission returns an error only if hard, the context for
// an immediate stop, has ended.
func (n *node) awaitPermission(hard context.Context, e *Engine) error {
	timeout := n.clock.NewTimer(n.graceLeft(askUntilPercent))
	defer timeout.Stop()
	again := n.clock.NewTicker(askEvery)
	defer again.Stop()
	for {
		n.inbox.do(func() { n.afterLeaveStep(e, n.exit.protocol.Ask(n.leaveView(e))) })
		select {
		case <-hard.Done():
			return context.Cause(hard)
		case <-n.exit.permitted:
			return nil
		case <-timeout.C():
			n.log.Warn("leaving without permission, because the grace period is ending; the cluster may lose its majority",
				"reason", cmp.Or(n.exit.waiting(), "the catalogue's leader has not answered"))
			return nil
		case <-again.C():
		}
	}
}

// drain starts to hand over the leadership of this node's groups to other nodes. From now on, the
// node is not ready and reports to the catalogue's leader that it is leaving, even if it has not
// received permission to leave.
func (n *node) drain(e *Engine) {
	n.log.Info("draining", "reason", n.exit.reason)
	n.exit.draining.Store(true)
	n.inbox.do(func() {
		n.exit.protocol.Leave()
		e.drain()
	})
}

// awaitDrained waits until accepted requests are answered and leadership is transferred, or the
// time is up.
func (n *node) awaitDrained(hard context.Context, served, drained <-chan struct{}) error {
	grace := n.clock.NewTimer(n.graceLeft(drainUntilPercent))
	defer grace.Stop()
	for served != nil || drained != nil {
		select {
		case <-hard.Done():
			return context.Cause(hard)
		case <-grace.C():
			n.log.Warn("draining timed out", "leading", drained != nil, "sessions", served != nil)
			return nil
		case <-served:
			served = nil
		case <-drained:
			drained = nil
		}
	}
	n.log.Info("drained")
	return nil
}

// receiveLeave processes a message of package leave. Only the raft loop may call it.
func (n *node) receiveLeave(e *Engine, from uint64, body []byte) {
	var m leave.Message
	if err := json.Unmarshal(body, &m); err != nil {
		e.refuse(from, raftnode.Catalogue, err)
		return
	}
	n.afterLeaveStep(e, n.exit.protocol.Receive(n.leaveView(e), e.nodeName(from), m))
}

// afterLeaveStep sends the protocol's messages, and makes the protocol's state visible to other
// goroutines. Only the raft loop may call it.
func (n *node) afterLeaveStep(e *Engine, out []leave.Message) {
	for _, m := range out {
		body, _ := json.Marshal(m) // cannot fail for this type
		if to, ok := e.layout().ByName(m.To); ok {
			n.links.Send(to.RaftID, transport.Message{Kind: transport.KindLeave, Body: body})
		}
	}
	x := n.exit
	switch state, wait := x.protocol.State(); {
	case state == leave.Leaving:
		x.permit()
	case wait != "":
		if before := x.wait.Swap(&wait); before == nil || *before != wait {
			n.log.Info("not leaving yet, because the cluster would lose its majority", "reason", wait)
		}
	}
}

// unreachable returns the names of the nodes to which this node cannot send. Only the raft loop may
// call it.
func (e *Engine) unreachable() (names []string) {
	for _, n := range e.layout().Nodes() {
		if n.Number() != raftnode.NodeOf(e.id) && !e.host.IsLinked(n.RaftID) {
			names = append(names, n.Name)
		}
	}
	return names
}

// leaveView returns the node's current view of the cluster, as input for package leave. Only the
// raft loop may call it.
func (n *node) leaveView(e *Engine) leave.View {
	status := e.host.Status()
	cat := status[0] // the catalogue comes first
	v := leave.View{Now: n.clock.Mono(), Term: cat.Term, Unreachable: e.unreachable()}
	if cat.Leader != 0 {
		v.Leader = e.nodeName(cat.Leader)
	} else {
		v.Leaderless = e.groups.Sender(raftnode.Catalogue).HeadlessTicks() >= group.LeaderlessTicks
	}
	v.Nodes, v.Removing = e.layout().Nodes().Names(), !e.self().State.Wanted()
	for _, l := range n.linkStates(e) {
		if l.Up {
			v.Connected = append(v.Connected, l.Node)
		}
	}
	whole := n.identity().Replacement == nil
	v.Joined = whole
	for _, g := range status {
		// Peers report their commit index when they connect. Once this node has applied the highest
		// reported index, it has caught up on the entries that it missed while it was down.
		replica := e.groups.Get(g.Group)
		ready := whole && g.Leader != 0 && g.NeedsSnapshot == 0 && g.Applied >= replica.Committed()
		conf := replica.Conf()
		v.Joined = v.Joined && ready && g.IsFullVoter(e.id)
		v.Replicas = append(v.Replicas, leave.Replica{Voters: e.nodeNames(conf.Voters), Outgoing: e.nodeNames(conf.VotersOutgoing),
			Ready: ready && (slices.Contains(conf.Voters, e.id) || slices.Contains(conf.VotersOutgoing, e.id))})
		v.Groups = append(v.Groups, leave.Group{Commit: g.Commit, Applied: g.Applied})
	}
	return v
}

func (e *Engine) nodeNames(ids []uint64) (names []string) {
	for _, id := range ids {
		names = append(names, e.nodeName(id))
	}
	return names
}
