// Package transport sends messages between the nodes of a cluster. It carries raft's own messages,
// and also messages of the layers above raft, such as requests and their results. It does not
// interpret the latter.
//
// Delivery is not guaranteed: a message arrives complete or not at all. The transport never sends a
// message again; raft and the Forwarder in package topics resend their own lost messages. Send
// never blocks: a message is dropped if the queue is full. The virtual network of package
// transporttest can also delay, reorder and duplicate messages.
//
// The type TCP is the transport used in production. It has two connections with each peer, one for
// each direction. Each connection is dialled by the node that sends on it. The peers can change
// while it runs; see TCP.SetPeers.
//
// Each peer has a goroutine that sends its queue, and one that detects the end of that connection.
// runSelf delivers the node's messages to itself, and each accepted connection is read in Serve.
// The receiver is called from these goroutines, possibly under peer.mu.
//
// This package does not listen on the peer port: package member accepts the connections and passes
// them to TCP.Serve. The wire format is described in docs/internals/formats/peer.md. Start reading at
// Transport and TCP.Send.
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
	// KindResults are the results of applied requests. They go to the node that made the requests.
	KindResults Kind = 3
	// KindNack carries the sequence number of the request that the group's leader expects next.
	KindNack Kind = 4
	// KindClosedRequest requests a closed timestamp from a group's leader.
	KindClosedRequest Kind = 5
	// KindClosed is the leader's closed timestamp.
	KindClosed Kind = 6
	// KindChain carries a replica's chain hash, which the other replicas compare with their own.
	KindChain Kind = 7
	// KindFetch asks a replica for stored messages, or for a snapshot.
	KindFetch Kind = 8
	// KindChunk is the response to a KindFetch.
	KindChunk Kind = 9
	// KindLeave is used to decide whether a node that wants to exit gets the permission to leave.
	KindLeave Kind = 10
	// KindConfirm asks a peer whether a new replica has taken the place of its old one, or says yes.
	KindConfirm Kind = 11
	// KindLineage asks a replica whether its history includes an entry, or answers that question.
	KindLineage Kind = 12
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
	KindConfirm:       "confirm",
	KindLineage:       "lineage",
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
// The caller must not modify a message, its entries or its body after passing it to Send.
// Receiver.OnMessage may keep and modify the messages that it gets. The exception is a message that
// the node sent to itself: it shares the sender's memory and must not be modified.
type Message struct {
	Kind  Kind
	Group uint64
	// Raft is set only for KindRaft.
	Raft *raftpb.Message
	// Body is the payload of all other kinds.
	Body []byte
}

// nodeOf returns the number of the node that a raft id belongs to. It duplicates raftnode.NodeOf.
// Importing raftnode here would cause an import cycle, because raftnode's tests import this
// package.
func nodeOf(id uint64) uint64 { return id & 0xffff }

// Transport sends messages to nodes by their raft ids.
type Transport interface {
	// Send queues a message for a node and never blocks. The message is dropped if that node is
	// unknown or not connected, or if the queue for it is full. It is also dropped if the node's
	// folder was replaced, so that the node no longer has the given raft id. Messages that this
	// node sends to itself are delivered without the network. Send may be called concurrently.
	// After Close it does nothing.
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

	// OnLink is called when this node becomes able, or unable, to send to a peer. If the peer can
	// connect to this node but this node cannot connect to the peer, OnUp is called and OnLink is
	// not.
	OnLink func(peer uint64, up bool)
	// OnFirst is called before the first message of a connection is delivered. That message proves
	// that the peer takes part in the cluster. The connection alone does not, because a peer may
	// exit right after the greeting that opens the connection.
	OnFirst func(peer, incarnation uint64)

	// Hello returns the information that this node sends to a peer at the start of a connection, no
	// matter which of the two has dialled. The argument peer identifies the right node, but may be
	// an outdated raft id of that node: when this node dials, it learns the current id only from
	// the peer's answer. The transport fills in Hello.Incarnation.
	Hello func(peer uint64) Hello
	// Accept checks the Hello that a peer has sent. If Accept returns an error, the connection is
	// refused. Accept is called even if the peer has already refused the connection because this
	// node's folder was replaced, so that this node learns of the replacement.
	Accept func(peer uint64, h Hello) error
	// OnRecovery is called instead of Accept, on both sides, if the two nodes have different values
	// of Hello.Recovery. The connection is refused.
	OnRecovery func(peer, theirs uint64)
}

// WithDefaults returns a copy of r in which each nil callback is replaced by a function that does
// nothing. OnMessage is left as it is.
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
	if r.OnRecovery == nil {
		r.OnRecovery = func(_, _ uint64) {}
	}
	if r.Hello == nil {
		r.Hello = func(uint64) Hello { return Hello{} }
	}
	if r.Accept == nil {
		r.Accept = func(uint64, Hello) error { return nil }
	}
	return r
}

// weight estimates a message's encoded size. A queue uses it to enforce its size limit.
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
