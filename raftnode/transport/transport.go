// Package transport sends messages between the nodes of a cluster: raft's own messages, and
// requests and results of the upper layer, which it does not interpret.
//
// Delivery is not guaranteed: a message arrives complete or not at all. Nothing is retransmitted,
// so raft and the Forwarder in package topics resend lost messages. Send never blocks: a message is
// dropped if the queue is full. The virtual network of package transporttest can also delay,
// reorder and duplicate messages.
//
// TCP is the production transport, with one connection per direction and peer, dialled by the
// sender.
//
// The listener of the peer port belongs to package member. The format is described in
// docs/format/peer.md. Start reading at Transport and TCP.Send.
package transport

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// Kind is the type of a message.
type Kind uint8

// The kinds of messages. This package interprets only KindRaft.
const (
	// KindRaft is a message of a raft group, in Message.Raft.
	KindRaft Kind = 1
	// KindRequests are a node's numbered requests to a group's leader.
	KindRequests Kind = 2
	// KindResults are results of applied requests, sent to the node that has sent the requests.
	KindResults Kind = 3
	// KindNack is the sequence number of the request that the group's leader expects next.
	KindNack Kind = 4
	// KindClosedRequest requests a closed timestamp from a group's leader.
	KindClosedRequest Kind = 5
	// KindClosed is the leader's closed timestamp.
	KindClosed Kind = 6
	// KindChain is a replica's chain hash, which the others compare with theirs.
	KindChain Kind = 7
	// KindFetch asks a replica for stored messages, or for a snapshot.
	KindFetch Kind = 8
	// KindChunk is the response to a KindFetch.
	KindChunk Kind = 9
	// KindLeave is a message about nodes that want to exit.
	KindLeave Kind = 10
)

var kinds = [...]string{
	KindRaft:          "raft",
	KindRequests:      "requests",
	KindResults:       "results",
	KindNack:          "nack",
	KindClosedRequest: "closed timestamp request",
	KindClosed:        "closed timestamp",
	KindChain:         "chain",
	KindFetch:         "fetch",
	KindChunk:         "chunk",
	KindLeave:         "leave",
}

func (k Kind) valid() bool { return k >= KindRaft && int(k) < len(kinds) }

// String returns the name used in logs.
func (k Kind) String() string {
	if k.valid() {
		return kinds[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// Message is a message to another node about one group.
//
// The caller must not modify a message, its entries or its body after passing it to Send. A
// received message belongs to the callback, unless the node sent it to itself. Such a message
// shares the sender's memory and must not be modified.
type Message struct {
	Kind  Kind
	Group uint64
	// Raft is set only for KindRaft.
	Raft *raftpb.Message
	// Body is the payload of all other kinds.
	Body []byte
}

// nodeOf returns the number of the node that a raft id belongs to. It duplicates raftnode.NodeOf,
// which this package cannot import because raftnode's tests use it.
func nodeOf(id uint64) uint64 { return id & 0xffff }

// Transport sends messages to nodes by their raft ids.
type Transport interface {
	// Send queues a message for a node and never blocks. The message is dropped if the node is
	// unknown or not connected, if its queue is full, or if it has a different raft id because its
	// folder was replaced. Messages to the node itself are delivered without the network. Send may be
	// called concurrently. After Close it does nothing.
	Send(to uint64, m Message)
	// Close closes all connections and waits for all goroutines. No callback is called after
	// it has returned.
	Close()
}

// Receiver has the callbacks of a node. All but OnMessage may be nil. In each callback, the
// argument peer is the raft id of a connected node.
type Receiver struct {
	// OnMessage is called for every message, with the raft id of its sender.
	OnMessage func(from uint64, m Message)
	// OnUp is called when a connection with a peer is established.
	OnUp func(peer uint64)
	// OnDown is called when the connections with a peer have closed, which means that its
	// process has probably ended.
	OnDown func(peer uint64)

	// OnLink is called when this node becomes able, or unable, to send to a peer. If only the
	// peer can connect to this node, OnUp is called without OnLink.
	OnLink func(peer uint64, up bool)
	// OnFirst is called before the first message of a connection is delivered. Only a message proves
	// that the peer takes part in the cluster, because a peer may exit right after the greeting.
	OnFirst func(peer, incarnation uint64)

	// Hello returns the information that this node sends to a peer when a connection starts,
	// whichever of the two has dialled. The argument peer always belongs to the right node, but it
	// may be an older raft id of that node: when this node dials, it learns the current id only
	// from the peer's answer. The transport fills in Hello.Incarnation.
	Hello func(peer uint64) Hello
	// Accept checks the greeting of a peer. If it returns an error, the connection is refused.
	// It is also called when the peer has refused the connection because this node's folder was
	// replaced.
	Accept func(peer uint64, h Hello) error
}

// WithDefaults returns a copy in which nil callbacks, except OnMessage, are replaced by no-ops.
func (r Receiver) WithDefaults() Receiver {
	if r.OnUp == nil {
		r.OnUp = func(uint64) {}
	}
	if r.OnDown == nil {
		r.OnDown = func(uint64) {}
	}
	if r.OnLink == nil {
		r.OnLink = func(uint64, bool) {}
	}
	if r.OnFirst == nil {
		r.OnFirst = func(_, _ uint64) {}
	}
	if r.Hello == nil {
		r.Hello = func(uint64) Hello { return Hello{} }
	}
	if r.Accept == nil {
		r.Accept = func(uint64, Hello) error { return nil }
	}
	return r
}

// weight estimates a message's encoded size, for the limits of a queue.
func (m *Message) weight() int {
	n := 64 + len(m.Body)
	if m.Raft != nil {
		n += len(m.Raft.GetContext())
		for _, e := range m.Raft.GetEntries() {
			n += 24 + len(e.GetData())
		}
	}
	return n
}
