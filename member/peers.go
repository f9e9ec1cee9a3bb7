package member

import (
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// This file tells the links, gossip, the clock and the resolver which nodes the cluster has.

// layout returns the layout of a node that has joined a cluster. Until the engine has started, it
// is that of the folder.
func (n *node) layout() *layout.Layout {
	if e := n.engine.Load(); e != nil {
		return e.layout()
	}
	return n.identity().Member.layout(n.o.Cluster.Spec.Nodes...)
}

// peers returns the other nodes by their numbers. It leaves out those without a known address,
// which have to dial this node.
func (n *node) peers(l *layout.Layout) map[uint64]v1alpha1.NodeSpec {
	peers := make(map[uint64]v1alpha1.NodeSpec)
	for _, m := range l.Nodes() {
		if m.Name != n.o.Node && m.Address.Host != "" {
			peers[m.Number()] = specOf(m.Name, m.Address)
		}
	}
	return peers
}

// followPeers passes the engine's current nodes on. Only the layout loop may call it.
func (n *node) followPeers(e *Engine) {
	l := e.layout()
	peers := n.peers(l)
	n.resolver.set(peers)
	n.time.setNodes(l, e.clockVoters(l))
	limits := e.limits()
	n.links.setPeers(peers, limits.link)
	e.groups.SetWindowBytes(limits.window)
	if g := n.gossip.Load(); g != nil {
		g.SetPeers(gossipPeers(peers))
	}
	for _, m := range l.Nodes() { // a peer may have connected before it was known, or before gossip ran
		if start := e.starts.met(m.RaftID); start != 0 {
			n.peerTakesPart(m, uint64(start))
		}
	}
}

// peerTakesPart tells the clock and gossip which start of a peer is connected.
func (n *node) peerTakesPart(peer layout.Node, start uint64) {
	n.time.ref.Connected(peer.Number(), start)
	if g := n.gossip.Load(); g != nil {
		g.Connected(peer.Name, start)
	}
}

func linkPeers(peers map[uint64]v1alpha1.NodeSpec) map[uint64]transport.Peer {
	out := make(map[uint64]transport.Peer)
	for number, s := range peers {
		out[number] = transport.Peer{Name: s.ID, Addr: peerAddr(s)}
	}
	return out
}

func gossipPeers(peers map[uint64]v1alpha1.NodeSpec) map[string]string {
	out := make(map[string]string)
	for _, s := range peers {
		out[s.ID] = peerAddr(s)
	}
	return out
}

// clockVoters returns the numbers of the nodes whose clocks make the cluster's time: the voters of
// the catalogue.
func (e *Engine) clockVoters(l *layout.Layout) []uint64 {
	if l.Origin().After(new(movingNode{e}.Layout())) { // the catalogue still has earlier voters
		return likelyVoters(l)
	}
	var voters []uint64
	conf := e.groups.Catalogue().Conf()
	for _, m := range l.Nodes() {
		if slices.ContainsFunc(conf.Voters, func(id uint64) bool { return raftnode.NodeOf(id) == m.Number() }) {
			voters = append(voters, m.Number())
		}
	}
	if len(voters) == 0 {
		return likelyVoters(l)
	}
	return voters
}

// likelyVoters is clockVoters for a node whose catalogue cannot tell yet.
func likelyVoters(l *layout.Layout) (voters []uint64) {
	for _, state := range []topics.NodeState{topics.NodeMember, topics.NodeLeaving, topics.NodeJoining} {
		for _, m := range l.Nodes() {
			if m.State == state {
				voters = append(voters, m.Number())
			}
		}
		if len(voters) > 0 {
			break
		}
	}
	return voters
}
