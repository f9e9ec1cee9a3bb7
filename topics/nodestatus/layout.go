package nodestatus

import "slices"

// Layout is the response of /v1/layout: the nodes of a cluster, as one node knows them.
type Layout struct {
	// Revision is that of the last accepted LayoutChange. It is 0 while the cluster has the nodes
	// with which it was formed.
	Revision uint64 `json:"revision"`
	// Recovery counts the recoveries from a lost majority, and Index is the catalogue's entry that
	// last changed the nodes or their states. See Newer.
	Recovery uint64 `json:"recovery,omitempty"`
	Index    uint64 `json:"index,omitempty"`
	// Moving is the number of groups, including the catalogue, whose voters are being changed.
	Moving int `json:"moving,omitempty"`
	// Nodes are sorted by number, and include the removed ones.
	Nodes []LayoutNode `json:"nodes"`
}

// LayoutNode is a node of a Layout.
type LayoutNode struct {
	NodeAddress
	Number int    `json:"number"` // also the Kafka broker id; a name keeps its number
	State  string `json:"state"`  // Joining, Member, Leaving or Removed
	// Waiting says what delays a node that is joining or leaving. Only the catalogue's leader knows it.
	Waiting string `json:"waiting,omitempty"`
}

// The states of a LayoutNode.
const (
	Joining = "joining" // wanted, but not yet a voter in all groups
	Member  = "member"
	Leaving = "leaving" // not wanted, but it must keep running while groups may need it
	Removed = "removed"
)

// NodeAddress is a node's name and address. The fields are those of a node in a Cluster's spec.
type NodeAddress struct {
	ID                string `json:"id"`
	Host              string `json:"host"`
	Port              int    `json:"port"`
	PeerPort          int    `json:"peerPort"`
	HTTPPort          int    `json:"httpPort"`
	KafkaPort         int    `json:"kafkaPort"`
	KafkaAdvertise    string `json:"kafkaAdvertise,omitempty"`
	KafkaInternalPort int    `json:"kafkaInternalPort,omitempty"`
}

// LayoutChange is the body of PUT /v1/layout.
type LayoutChange struct {
	// Revision must be higher than the cluster's. 0 stands for the next one.
	Revision uint64 `json:"revision,omitempty"`
	// Nodes are all nodes that the cluster should have. Their order numbers the new ones.
	Nodes []NodeAddress `json:"nodes"`
}

// Newer reports whether l describes a later state of the cluster than other.
func (l *Layout) Newer(other *Layout) bool {
	if l.Recovery != other.Recovery {
		return l.Recovery > other.Recovery
	}
	return l.Index > other.Index
}

// Node returns the node with a name, which may have been removed.
func (l *Layout) Node(id string) (LayoutNode, bool) {
	i := slices.IndexFunc(l.Nodes, func(n LayoutNode) bool { return n.ID == id })
	if i < 0 {
		return LayoutNode{}, false
	}
	return l.Nodes[i], true
}

// Wanted returns the nodes that are members or joining.
func (l *Layout) Wanted() []NodeAddress {
	var wanted []NodeAddress
	for _, n := range l.Nodes {
		if n.State == Member || n.State == Joining {
			wanted = append(wanted, n.NodeAddress)
		}
	}
	return wanted
}

// Settled reports whether no node is joining or leaving.
func (l *Layout) Settled() bool {
	return !slices.ContainsFunc(l.Nodes, func(n LayoutNode) bool { return n.State == Joining || n.State == Leaving })
}

// Join describes the progress of a node that was added to a cluster.
type Join struct {
	Percent int    `json:"percent"`           // share of the entries copied so far
	Waiting string `json:"waiting,omitempty"` // what the node is waiting for before it can begin to copy
}
