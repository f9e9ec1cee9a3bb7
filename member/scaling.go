package member

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/member/internal/move"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

// movingNode implements move.Node for an engine.
type movingNode struct{ e *Engine }

func (n movingNode) Layout() (l topics.Layout) {
	n.e.groups.Catalogue().View(func(v group.View) { l = v.Catalogue.Layout() })
	return l
}

// Held returns no groups until the catalogue has recorded the last recovery, because their targets
// still have the lost nodes.
func (n movingNode) Held() []raftnode.GroupID {
	if l := n.e.layout(); l.Origin().Recovery >= n.e.survivor.ID().Number() {
		return l.Held()
	}
	return nil
}

func (n movingNode) Assignment(id raftnode.GroupID) (topics.Assignment, bool) {
	return n.e.groups.Get(id).Assignment()
}

func (n movingNode) Submit(id raftnode.GroupID, r topics.Request, done func()) {
	g := n.e.groups.Get(id)
	g.Submit(r, 0, func(result topics.Result, err error) {
		if err != nil || g.State().Role != raftnode.Leader { // a follower may get no more entries
			done()
			return
		}
		g.WhenApplied(result.Index, done)
	})
}

func (n movingNode) Connected(id uint64) bool { return id == n.e.id || n.e.host.IsLinked(id) }

func (n movingNode) Unfit(node topics.Node) string {
	e := n.e
	switch level := e.levels.ofPeer(node.RaftID); {
	case node.RaftID == e.id || node.State != topics.NodeJoining:
	case level == 0:
		return "it is not connected"
	case level < e.Level():
		return fmt.Sprintf("its program supports only feature level %d", level)
	case e.c.ClockFits != nil && !e.c.ClockFits(raftnode.NodeOf(node.RaftID)):
		return "its clock has not been read, or is more than 500 ms off"
	}
	return ""
}

// Layout returns the cluster's nodes and their states, as far as this node knows them.
func (e *Engine) Layout() nodestatus.Layout {
	l, known := movingNode{e}.Layout(), e.layout()
	if o := known.Origin(); len(l.Nodes) == 0 || o.After(&l) { // the folder knows more than the catalogue
		l = topics.Layout{Revision: o.Revision, Recovery: o.Recovery, Index: o.Index}
		for _, n := range known.All() {
			l.Nodes = append(l.Nodes, topics.Node{Name: n.Name, RaftID: n.RaftID, State: n.State})
		}
	}
	return e.describeLayout(&l)
}

func (e *Engine) describeLayout(l *topics.Layout) nodestatus.Layout {
	out := nodestatus.Layout{Revision: l.Revision, Recovery: l.Recovery, Index: l.Index, Moving: len(l.Moving)}
	for _, n := range l.Nodes {
		a := n.Address
		if known, ok := e.layout().Node(n.RaftID); ok && a.Host == "" {
			a = known.Address
		}
		out.Nodes = append(out.Nodes, nodestatus.LayoutNode{
			NodeAddress: describeAddress(n.Name, a), Number: int(raftnode.NodeOf(n.RaftID)), State: n.State.String(), Waiting: e.mover.Waiting(n.Name),
		})
	}
	return out
}

func describeAddress(name string, a topics.Address) nodestatus.NodeAddress {
	return nodestatus.NodeAddress{ID: name, Host: a.Host, Port: int(a.Port), PeerPort: int(a.PeerPort),
		HTTPPort: int(a.HTTPPort), KafkaPort: int(a.KafkaPort), KafkaInternalPort: int(a.KafkaInternalPort), KafkaAdvertise: a.KafkaAdvertise}
}

// wantedAddresses returns the nodes that clients should use. If no member stays, they include the
// leaving nodes, because the joining ones may not have started yet.
func (e *Engine) wantedAddresses() (nodes []nodestatus.NodeAddress) {
	l := e.layout()
	noMembers := len(l.Members()) == 0
	for _, n := range l.Replicas(raftnode.Catalogue) {
		standsIn := noMembers && n.State == topics.NodeLeaving && !(n.RaftID == e.id && e.HasLeft())
		if (n.State.Wanted() || standsIn) && n.Address.Host != "" {
			nodes = append(nodes, describeAddress(n.Name, n.Address))
		}
	}
	return nodes
}

// ChangeLayout gives the cluster other nodes, and returns the layout once this node's catalogue has
// the change. The moves follow. With dryRun, it only checks the change. The error is a
// *backend.RefusedError if the feature level is too low, the revision is outdated, or the remaining
// nodes would lack a majority.
func (e *Engine) ChangeLayout(ctx context.Context, to nodestatus.LayoutChange, dryRun bool) (nodestatus.Layout, error) {
	if e.HasLeft() {
		return nodestatus.Layout{}, wire.Errorf(wire.Busy, "%s is leaving the cluster: nothing was written; ask another node", e.nodeName(e.id))
	}
	if e.cat.Barrier(ctx) != nil || !e.cat.IsFormed() {
		return nodestatus.Layout{}, wire.Errorf(wire.NoQuorum,
			"the nodes cannot change without a majority of the current ones: nothing was written; start more of them, or see wiberctl recover if they are lost for good")
	}
	l, change := movingNode{e}.Layout(), topics.LayoutChange{Revision: to.Revision}
	for _, n := range to.Nodes {
		change.Nodes = append(change.Nodes, topics.WantedNode{Name: n.ID, Address: topics.Address{Host: n.Host, Port: uint16(n.Port),
			PeerPort: uint16(n.PeerPort), HTTPPort: uint16(n.HTTPPort), KafkaPort: uint16(n.KafkaPort), KafkaInternalPort: uint16(n.KafkaInternalPort), KafkaAdvertise: n.KafkaAdvertise}})
	}
	if change.Revision <= l.Revision && e.hasNodes(&l, change) {
		return e.describeLayout(&l), nil
	}
	if change.Revision == 0 {
		change.Revision = l.Revision + 1
	}
	if reason := e.refuseLayout(&l, change); reason != "" {
		return nodestatus.Layout{}, &backend.RefusedError{Reason: reason}
	}
	if dryRun {
		l.Revision, l.Nodes = change.Revision, l.With(change)
		return e.describeLayout(&l), nil
	}
	r, err := group.Await(ctx, func(done func(topics.Result, error)) {
		e.groups.Catalogue().SubmitAndApply(topics.NewLayout(change), done)
	})
	switch failed, _ := errors.AsType[*wire.Error](err); {
	case r.Code == topics.Conflict:
		err = &backend.RefusedError{Reason: outdatedRevision(change.Revision, r.Offset)}
	case r.Code == topics.Busy:
		err = &backend.RefusedError{Reason: "a cluster can have 1,024 node names in its lifetime; use the name of a removed node"}
	case failed != nil && failed.Code == wire.Timeout, err != nil && err == ctx.Err():
		err = wire.Errorf(wire.Timeout, "timed out waiting for the catalogue: the nodes may have been changed; try again")
	}
	return e.Layout(), err
}

// hasNodes reports whether the cluster already wants exactly the nodes of a change.
func (e *Engine) hasNodes(l *topics.Layout, change topics.LayoutChange) bool {
	return slices.EqualFunc(l.With(change), l.Nodes, func(after, now topics.Node) bool {
		if known, _ := e.layout().Node(now.RaftID); l.Revision == 0 && after.Address == known.Address {
			now.Address = known.Address
		}
		return after == now
	})
}

// refuseLayout returns why a change must not be submitted, or "".
func (e *Engine) refuseLayout(l *topics.Layout, change topics.LayoutChange) string {
	switch level := e.Level(); {
	case level < topics.LayoutLevel:
		return fmt.Sprintf(`changing the nodes needs feature level %d, but the cluster is at level %d: upgrade all nodes, then run "wiberctl rollout finish"`, topics.LayoutLevel, level)
	case change.Revision <= l.Revision:
		return outdatedRevision(change.Revision, l.Revision)
	}
	return move.Check(l, change, func(id uint64) bool { return id == e.id || e.levels.ofPeer(id) > 0 })
}

func outdatedRevision(got, have uint64) string {
	return fmt.Sprintf("the layout has revision %d, but the cluster's nodes were changed in revision %d; check them, and apply again", got, have)
}

// self returns this node as the layout has it.
func (e *Engine) self() layout.Node {
	n, _ := e.layout().Node(e.id)
	return n
}

// HasLeft reports whether this node is leaving the cluster, and is no longer a voter of some shard.
// It may get no more entries, so it must not serve clients.
func (e *Engine) HasLeft() bool {
	return !e.self().State.Wanted() &&
		slices.ContainsFunc(e.groups.All(), func(g *group.Replica) bool { return !slices.Contains(g.Conf().Voters, e.id) })
}
