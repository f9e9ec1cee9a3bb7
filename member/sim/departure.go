package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// This file has what a node's process does when the layout changes, as in member/departure.go.

// state returns the node's state in the newest layout, which the node itself may not know.
func (n *node) state() topics.NodeState { return n.w.moves.node(n).State }

// superseded reports whether the cluster has given up the node's raft id, or never had the node.
func (n *node) superseded() bool {
	l := n.w.moves.node(n)
	return l.State == topics.NodeRemoved || l.RaftID > n.id
}

// layoutChanged schedules the next step of the layout loop.
func (n *node) layoutChanged() {
	if !n.following {
		n.following = true
		n.after(time.Millisecond, n.followLayout)
	}
}

// followLayout passes the layout on to the links, the clients and node.json.
func (n *node) followLayout() {
	n.following = false
	m, before := n.engine.Membership(), n.peers
	n.peers = m.Present()
	for _, o := range n.w.nodes {
		was, now := listed(before, o), listed(n.peers, o)
		// Drop also makes the two nodes connect, if either dials the other.
		if o != n && o.link != nil && (was != 0 && was <= o.id && (now == 0 || now > o.id) || was == 0 && now != 0 && !o.dials(n)) {
			n.link.Drop(o.id)
		}
	}
	if n.engine.Level() >= topics.LayoutLevel {
		delay := n.w.diskDelay()
		if n.forgetful {
			delay = 5 * time.Second
		}
		n.after(delay, func() { _ = n.folder.Remember(n.engine.Membership()) }) // a real node only logs the error
	}
	switch {
	case !n.left && n.engine.HasLeft():
		n.left = true
		n.w.work.lost(n)
	case n.left && n.wantsItself():
		nemesis{n.w}.crash(n, n.kill)
	}
}

// wantsItself reports whether the node is wanted according to its own copy of the layout.
func (n *node) wantsItself() bool {
	return slices.ContainsFunc(n.engine.Membership().Nodes, func(o member.NodeIdentity) bool { return o.Name == n.name && o.State.Wanted() })
}

// listed returns the raft id that a list has for a node, or 0.
func listed(nodes []member.NodeIdentity, n *node) uint64 {
	if i := slices.IndexFunc(nodes, func(o member.NodeIdentity) bool { return o.Name == n.name }); i >= 0 {
		return nodes[i].RaftID
	}
	return 0
}

// dials reports whether a node has a link to another one.
func (n *node) dials(o *node) bool { return n.engine != nil && listed(n.peers, o) != 0 }

var errNotDialled = errors.New("neither node knows the other")

// acceptDialled returns r for a network in which two nodes meet only if one of them lists the other.
func (n *node) acceptDialled(r transport.Receiver) transport.Receiver {
	accept := r.Accept
	r.Accept = func(peer uint64, h transport.Hello) error {
		i := slices.IndexFunc(n.w.nodes, func(o *node) bool { return o.id == peer })
		if i >= 0 && !n.dials(n.w.nodes[i]) && !n.w.nodes[i].dials(n) {
			return errNotDialled
		}
		return accept(peer, h)
	}
	return r
}

// retire ends a process that has learned that its raft id was given up. The next one waits until
// it can rejoin as a new replica.
func (n *node) retire(reason error) {
	wanted := n.wantsItself()
	n.engine = nil
	if err := n.folder.Retire(reason.Error(), time.UnixMicro(truth(n.w.now))); err != nil && !n.noSpace(err) {
		n.fatal("retire", err)
		return
	}
	n.w.count("retired folders")
	if n.kill(); wanted || n.state().Wanted() {
		nemesis{n.w}.restart(n)
	}
}

// endReplacement removes the old data of a node that has rejoined with a retired folder.
func (n *node) endReplacement() {
	if n.identity().Replacement == nil || !n.engine.ConfirmReplacement() {
		return
	}
	err := n.folder.EndReplacement()
	if err == nil {
		n.w.count("new replicas in retired folders")
		_, err = n.folder.RemoveReplaced()
	}
	if err != nil && !n.noSpace(err) {
		n.fatal("end the replacement", err)
	}
}
