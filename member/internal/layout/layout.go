// Package layout describes the nodes and the raft groups of a cluster, and which nodes have a
// replica of which group.
//
// A Layout is a plain value: this package stores nothing, sends nothing and decides no move. The
// engine holds the current Layout, and gives its parts a function that returns it. They call that
// function whenever they need an answer, and keep neither the Layout nor a count from it.
//
// Node numbers may have gaps, so a number is not an index. To count the copies of a group, ask for
// its Replicas, not for the Nodes.
package layout

import (
	"encoding/hex"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// Node is one node of a cluster.
type Node struct {
	Name    string
	RaftID  uint64 // changes when the node's folder is replaced
	UID     string // of the node's folder, in hex; empty if it is not known yet
	State   topics.NodeState
	Address topics.Address // zero if it is not known
}

// Number returns the node's number, which does not change when its folder is replaced.
func (n Node) Number() uint64 { return raftnode.NodeOf(n.RaftID) }

// Nodes is a list of nodes.
type Nodes []Node

// Names returns the names of the nodes.
func (nodes Nodes) Names() []string {
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	return names
}

// Layout is one node's view of its cluster. It is immutable, so any goroutine may use it. The
// slices that its methods return must not be modified.
type Layout struct {
	all      Nodes // including the removed ones
	nodes    Nodes
	replicas Nodes
	origin   Origin
	founders []uint64
	shards   int
	groups   []raftnode.GroupID
	held     []raftnode.GroupID
}

// Origin identifies the topics.Layout that a Layout is a copy of. It is zero if the cluster's nodes
// have never changed.
type Origin struct {
	Founders                  int
	Revision, Recovery, Index uint64
}

// After reports whether o is a later state of the catalogue than l.
func (o Origin) After(l *topics.Layout) bool {
	return o.Recovery > l.Recovery || o.Recovery == l.Recovery && o.Index > l.Index
}

// New returns the layout of a cluster that was formed from the nodes, which it takes over.
func New(nodes []Node, shards int) *Layout { return From(Origin{}, nodes, shards) }

// From returns the layout of a cluster whose nodes may have changed. nodes includes the removed ones.
func From(origin Origin, nodes []Node, shards int) *Layout {
	l := &Layout{origin: origin, shards: shards, groups: []raftnode.GroupID{raftnode.Catalogue}}
	l.setNodes(nodes)
	if origin.Founders > 0 && planted.Bug != planted.WrongFounders {
		nodes = nodes[:min(origin.Founders, len(nodes))]
	}
	for _, n := range nodes {
		l.founders = append(l.founders, n.Number()) // the first raft id of a node equals its number
	}
	for s := range shards {
		l.groups = append(l.groups, raftnode.Shard(s))
	}
	l.held = l.groups
	return l
}

func (l *Layout) setNodes(all Nodes) {
	l.all = all
	l.nodes = slices.DeleteFunc(slices.Clone(all), func(n Node) bool { return n.State == topics.NodeRemoved })
	l.replicas = slices.DeleteFunc(slices.Clone(l.nodes), func(n Node) bool { return n.State != topics.NodeMember && n.UID == "" })
}

// With returns the layout with what is newer in the catalogue. It returns l itself if nothing is.
// The catalogue's addresses count only if its revision is higher, so those that l began with stay
// until the next change of the layout.
func (l *Layout) With(catalogue topics.Layout) *Layout {
	if o := l.origin; o.After(&catalogue) || o.Index > 0 && o.Index == catalogue.Index && o.Recovery == catalogue.Recovery {
		return l
	}
	all := slices.Clone(l.all)
	for _, c := range catalogue.Nodes {
		i := slices.IndexFunc(all, func(have Node) bool { return have.Name == c.Name })
		if i < 0 {
			i, all = len(all), append(all, Node{Name: c.Name})
		}
		n, hasFolder := &all[i], c.UID != [16]byte{}
		if c.RaftID > n.RaftID {
			n.RaftID, n.UID = c.RaftID, ""
		}
		if c.RaftID == n.RaftID && hasFolder {
			n.UID = hex.EncodeToString(c.UID[:])
		}
		if n.State = c.State; catalogue.Revision > l.origin.Revision && c.Address.Host != "" {
			n.Address = c.Address
		}
	}
	if catalogue.Revision == 0 && slices.Equal(all, l.all) {
		return l
	}
	next := *l
	if next.setNodes(all); catalogue.Revision > 0 {
		next.origin = Origin{Founders: int(catalogue.Founders), Revision: catalogue.Revision, Recovery: catalogue.Recovery, Index: catalogue.Index}
	}
	return &next
}

// Origin returns which state of the catalogue the layout describes.
func (l *Layout) Origin() Origin { return l.origin }

// Holding returns the layout of a node that has replicas of only these groups, in ascending order.
func (l *Layout) Holding(groups ...raftnode.GroupID) *Layout {
	next := *l
	next.held = groups
	return &next
}

// Nodes returns the nodes that have not been removed, in the order of their numbers.
func (l *Layout) Nodes() Nodes { return l.nodes }

// Members returns the nodes that are neither joining nor leaving.
func (l *Layout) Members() Nodes {
	return slices.DeleteFunc(slices.Clone(l.nodes), func(n Node) bool { return n.State != topics.NodeMember })
}

// All is like Nodes, but includes the removed ones. Node, ByName and Name find those too.
func (l *Layout) All() Nodes { return l.all }

// Node returns the node that id belongs to. id is the node's number or any of its raft ids.
func (l *Layout) Node(id uint64) (Node, bool) {
	return l.find(func(n Node) bool { return n.Number() == raftnode.NodeOf(id) })
}

// ByName returns the node with a name.
func (l *Layout) ByName(name string) (Node, bool) {
	return l.find(func(n Node) bool { return n.Name == name })
}

// Name returns the name of the node that id belongs to, or "" if the node is unknown.
func (l *Layout) Name(id uint64) string {
	n, _ := l.Node(id)
	return n.Name
}

// Founders returns the voters that a group had before the first entry of its log.
func (l *Layout) Founders(raftnode.GroupID) []uint64 { return l.founders }

// Shards returns the number of data shards in the cluster.
func (l *Layout) Shards() int { return l.shards }

// GroupOf returns the group that stores a stream.
func (l *Layout) GroupOf(s topics.Stream) raftnode.GroupID {
	return raftnode.Shard(int(topics.Shard(s, uint32(l.shards))))
}

// GroupOfConsumers returns the raft group that stores a consumer group.
func (l *Layout) GroupOfConsumers(name string) raftnode.GroupID {
	return raftnode.Shard(topics.GroupShard(name, l.shards))
}

// Replicas returns the nodes that have a replica of a group, which may still be incomplete. Every
// node has every group, unless it is being added and has not started.
func (l *Layout) Replicas(raftnode.GroupID) Nodes { return l.replicas }

// Groups returns all groups of the cluster, in ascending order.
func (l *Layout) Groups() []raftnode.GroupID { return l.groups }

// Held returns the groups of which this node has a replica, in ascending order.
func (l *Layout) Held() []raftnode.GroupID { return l.held }

func (l *Layout) find(match func(Node) bool) (Node, bool) {
	if i := slices.IndexFunc(l.all, match); i >= 0 {
		return l.all[i], true
	}
	return Node{}, false
}
