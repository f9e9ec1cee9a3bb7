// Package leave decides when a node that was asked to exit may do so without costing any group its
// majority. It has no clock, goroutine or network: the caller passes in what the node knows, and
// sends the messages that it gets back. There are four kinds of messages:
//
//	ask      from a node to the catalogue's leader, repeated until the node may leave
//	poll     from the leader to all connected nodes; it starts a round
//	report   from each node to the leader; it says whether the node wants to leave, and how far
//	         its groups have caught up
//	verdict  from the leader to a node that wants to leave; it is either a permission or a list
//	         of the nodes to wait for
//
// Permissions are not stored. A node that has one reports that it is leaving, and then stops
// responding, so no leader counts it as available until it has restarted and caught up. A
// permission is valid only until the node answers the next poll. Otherwise a delayed permission
// could reach a node that a later round has counted as available.
//
// Invariants, each with a test of the same name:
//
//	MajorityRemains: while one connected node wants to stay, the nodes without a permission
//	                 are a majority, whatever is lost or delayed and whichever node leads.
//
// This package does not drain the node or limit the wait (member does). docs/adr/047.md has the
// reasons. Start reading at Node.Ask.
package leave

import (
	"slices"
	"time"
)

// View is what a node currently knows about itself and its cluster.
type View struct {
	Now time.Duration
	// Connected are the other nodes to which this one has a connection. They may hang.
	Connected []string
	// Leader is the catalogue's leader in Term, or "" if it is unknown.
	Leader string
	Term   uint64
	// Leaderless is set if the catalogue has had no leader for longer than an election takes.
	Leaderless bool
	Progress
}

// Progress describes how far a node's replicas have caught up.
type Progress struct {
	// Joined is set if the node votes in all groups, knows their leaders, and has applied what it
	// missed while it was down.
	Joined bool    `json:"joined,omitempty"`
	Groups []Group `json:"groups,omitempty"`
}

// Group is the progress of one replica.
type Group struct {
	Commit  uint64 `json:"commit"`
	Applied uint64 `json:"applied"`
}

// State says whether a node wants to leave.
type State string

// The states of a node, in the order in which it passes through them.
const (
	Staying State = ""
	Asking  State = "asking"
	Leaving State = "leaving"
)

// Kind is the kind of a message. The package comment explains them.
type Kind string

const (
	ask     Kind = "ask"
	poll    Kind = "poll"
	report  Kind = "report"
	verdict Kind = "verdict"
)

// Message is a message to a node, which may be the sender itself. It is sent as JSON
// (docs/format/leave.md), and may be lost, delayed or duplicated.
type Message struct {
	To   string `json:"-"`
	Kind Kind   `json:"kind"`
	RoundID
	// State and Progress are those of the sender of a report.
	State State `json:"state,omitempty"`
	Progress
	// Wait is set in a verdict that is not a permission. It names the unavailable nodes.
	Wait string `json:"wait,omitempty"`
}

// RoundID identifies a round: the catalogue's term, and a number that the leader increases.
type RoundID struct {
	Term  uint64 `json:"term,omitempty"`
	Round uint64 `json:"round,omitempty"`
}

// Options configure a Node. All fields are required.
type Options struct {
	// Self is this node, and Nodes are all nodes of the cluster, including stopped ones.
	Self  string
	Nodes []string
	// RoundTimeout is how long the leader waits for reports.
	RoundTimeout time.Duration
	// MaxLag is how many committed entries of a group an available node may have left to apply.
	MaxLag uint64
}

// Node is one node's part of the protocol. It is not safe for concurrent use.
type Node struct {
	o        Options
	state    State
	wait     string  // which nodes this node is waiting for, according to the last verdict
	answered RoundID // the last poll that this node has answered
	round    round   // the last round that this node has started as the leader
}

// New returns a node that wants to stay.
func New(o Options) *Node { return &Node{o: o} }

// State returns the node's state. While it is Asking, wait names the nodes that it is waiting for,
// or is empty if the leader has not answered yet.
func (n *Node) State() (s State, wait string) { return n.state, n.wait }

// Ask asks for permission to leave. Call it repeatedly until the state is Leaving. A node needs no
// permission if waiting could not keep a majority running. That is the case if the other nodes are
// too few to form a majority, or if the cluster has already lost its majority.
func (n *Node) Ask(v View) []Message {
	switch majority := n.majority(); {
	case n.state == Leaving:
		return nil
	case len(n.o.Nodes)-1 < majority, len(v.Connected)+1 < majority, v.Leaderless:
		n.Leave()
		return nil
	}
	n.state = Asking
	if v.Leader == "" {
		return nil
	}
	return []Message{{To: v.Leader, Kind: ask}}
}

// Leave records that the node leaves, with or without a permission.
func (n *Node) Leave() { n.state, n.wait = Leaving, "" }

// Receive processes a message, and returns the messages to send.
func (n *Node) Receive(v View, from string, m Message) []Message {
	switch {
	case m.Kind == ask && v.Leader == n.o.Self:
		return n.receiveAsk(v)
	case m.Kind == poll && m.Term == v.Term && (m.Term > n.answered.Term || m.Round >= n.answered.Round):
		n.answered = m.RoundID
		return []Message{{To: from, Kind: report, RoundID: m.RoundID, State: n.state, Progress: v.Progress}}
	case m.Kind == report && m.RoundID == n.round.id && n.isOpen(v) && slices.Contains(n.o.Nodes, from):
		return n.receiveReport(v, from, m)
	case m.Kind == verdict && m.RoundID == n.answered && n.state == Asking:
		if n.wait = m.Wait; m.Wait == "" {
			n.state = Leaving
		}
	}
	return nil
}

func (n *Node) majority() int { return len(n.o.Nodes)/2 + 1 }
