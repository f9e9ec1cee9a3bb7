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
// Permissions are not stored, and need not be. A node with a permission first reports that it is
// leaving, and later stops responding. So no leader counts it as available until it has restarted
// and caught up. A node ignores a permission that arrives after it has answered the poll of a later
// round, because that round may have counted the node as available.
//
// Invariants, each with a test of the same name:
//
//	MajorityRemains: as long as at least one connected node wants to stay, the nodes without a
//	                 permission are a majority of each group's voters, and of its outgoing voters.
//	                 This holds even if messages are lost or delayed, or the leader changes. One or
//	                 two voters are an exception: they delay only a node that is being removed.
//
// This package neither drains the node nor limits how long it waits for a permission; package
// member does both. docs/internals/decisions.md has the reasons for the design. Start reading at Node.Ask.
package leave

import (
	"slices"
	"time"
)

// View is what a node currently knows about itself and its cluster.
type View struct {
	Now time.Duration
	// Connected lists the other nodes to which this one has a connection. A listed node may be
	// hung, so it does not necessarily respond.
	Connected []string
	// Unreachable lists the nodes to which this one cannot send. Each direction has its own
	// connection, so a node may be in both lists.
	Unreachable []string
	// Leader is the node that leads the catalogue in the raft term Term, or "" if it is unknown.
	Leader string
	Term   uint64
	// Leaderless is set if the catalogue has had no leader for longer than an election takes.
	Leaderless bool
	Progress
	// Nodes replaces Options.Nodes, unless it is empty.
	Nodes []string
	Role
}

// Role says in which groups a node is needed.
type Role struct {
	// Replicas has an entry for each of Progress.Groups. If it is empty, all nodes vote in all groups.
	Replicas []Replica `json:"replicas,omitempty"`
	// Removing is set if the node is being removed from the cluster, so it may never come back.
	Removing bool `json:"removing,omitempty"`
}

// Replica is what a node knows about the voters of one group.
type Replica struct {
	Voters []string `json:"voters,omitempty"`
	// Outgoing are the previous voters during a change, when the group needs a majority of both.
	Outgoing []string `json:"outgoing,omitempty"`
	// Ready is like Progress.Joined, but for this group alone.
	Ready bool `json:"ready,omitempty"`
}

// Progress describes how far a node's replicas have caught up.
type Progress struct {
	// Joined is set if the node is not being replaced, votes in all groups, knows their leaders, and
	// has applied what it missed while it was down.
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

// Message is a message to a node, possibly to the sender itself. A message is sent as JSON
// (docs/internals/formats/leave.md), and may be lost, delayed or duplicated.
type Message struct {
	To   string `json:"-"`
	Kind Kind   `json:"kind"`
	RoundID
	// State, Progress and Role are those of the sender of a report.
	State State `json:"state,omitempty"`
	Progress
	Role
	// Unreachable lists the nodes to which the sender of a report cannot send.
	Unreachable []string `json:"unreachable,omitempty"`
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
	// MaxLag is the number of committed entries by which a node may be behind in applying a group's
	// log, and still count as available.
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

// Ask asks for permission to leave. Call it repeatedly until the state is Leaving. The node leaves
// without a permission if waiting for one would be pointless: if no group needs it, or if those
// that do have already lost their majority.
func (n *Node) Ask(v View) []Message {
	if n.state == Leaving {
		return nil
	}
	running := append([]string{n.o.Self}, v.Connected...)
	needed := slices.ContainsFunc(n.quorums(v, nil), func(q quorum) bool {
		return q.needs(n.o.Self, v.Removing) && q.count(running) >= q.majority()
	})
	if !needed || v.Leaderless {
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
		return []Message{{To: from, Kind: report, RoundID: m.RoundID, State: n.state, Progress: v.Progress, Role: v.Role, Unreachable: v.Unreachable}}
	case m.Kind == report && m.RoundID == n.round.id && n.isOpen(v) && slices.Contains(n.nodes(v), from):
		return n.receiveReport(v, from, m)
	case m.Kind == verdict && m.RoundID == n.answered && n.state == Asking:
		if n.wait = m.Wait; m.Wait == "" {
			n.state = Leaving
		}
	}
	return nil
}

// nodes returns all nodes of the cluster.
func (n *Node) nodes(v View) []string {
	if len(v.Nodes) > 0 {
		return v.Nodes
	}
	return n.o.Nodes
}
