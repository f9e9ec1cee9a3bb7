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

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
)

// Node is one node of a cluster.
type Node struct {
	Name   string
	RaftID uint64 // changes when the node's folder is replaced
	UID    string // of the node's folder, in hex; empty if it is not known yet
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
	nodes    Nodes
	founders []uint64
	shards   int
	groups   []raftnode.GroupID
	held     []raftnode.GroupID
}

// New returns the layout of a cluster that was formed from the nodes, which it takes over.
func New(nodes []Node, shards int) *Layout {
	l := &Layout{nodes: nodes, shards: shards, groups: []raftnode.GroupID{raftnode.Catalogue}}
	for _, n := range nodes {
		l.founders = append(l.founders, n.Number()) // the first raft id of a node equals its number
	}
	for s := range shards {
		l.groups = append(l.groups, raftnode.Shard(s))
	}
	l.held = l.groups
	return l
}

// With returns the layout with the newer uids and raft ids of the catalogue's nodes. It returns l
// itself if there are none.
func (l *Layout) With(catalogue []topics.Node) *Layout {
	next := l
	for _, c := range catalogue {
		n := Node{Name: c.Name, RaftID: c.RaftID, UID: hex.EncodeToString(c.UID[:])}
		i := slices.IndexFunc(l.nodes, func(have Node) bool { return have.Name == n.Name })
		if i < 0 || c.UID == [16]byte{} || l.nodes[i] == n || l.nodes[i].RaftID > n.RaftID {
			continue
		}
		if next == l {
			next = new(*l)
			next.nodes = slices.Clone(l.nodes)
		}
		next.nodes[i] = n
	}
	return next
}

// Holding returns the layout of a node that has replicas of only these groups, in ascending order.
func (l *Layout) Holding(groups ...raftnode.GroupID) *Layout {
	next := *l
	next.held = groups
	return &next
}

// Nodes returns all nodes, in the order of the cluster file.
func (l *Layout) Nodes() Nodes { return l.nodes }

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

// Replicas returns the nodes that have a replica of a group. Every node has every group.
func (l *Layout) Replicas(raftnode.GroupID) Nodes { return l.nodes }

// Groups returns all groups of the cluster, in ascending order.
func (l *Layout) Groups() []raftnode.GroupID { return l.groups }

// Held returns the groups of which this node has a replica, in ascending order.
func (l *Layout) Held() []raftnode.GroupID { return l.held }

func (l *Layout) find(match func(Node) bool) (Node, bool) {
	if i := slices.IndexFunc(l.nodes, match); i >= 0 {
		return l.nodes[i], true
	}
	return Node{}, false
}
