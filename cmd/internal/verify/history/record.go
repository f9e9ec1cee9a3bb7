// Package history records what the clients of "wiberctl verify" did and saw, and checks the record.
//
// It has no clients and injects no faults. A [Recorder] collects a [Record] while the workload
// runs, and [Check] turns the record into a [Result]. Check is a pure function. Offsets give the
// order of messages, so it needs no search.
//
// Start reading at [Record], and then at [Check].
package history

import (
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// Record is everything that happened to the topics and the consumer group of a run. All times
// are durations since the start of the run, from one monotonic clock.
type Record struct {
	Setup
	Clients []Client // operations name a client by its index here

	Publishes  []Publish  // in the order of their starts
	Reads      []Read     // only those that succeeded
	Deliveries []Delivery // in the order in which they arrived
	Commits    []Commit
	Lookups    []Lookup // only those that succeeded
	Logs       []Log    // read at the end
	Table      Table

	Faults  []Fault
	Leaders []Leader // in the order of time
	Exits   []Exit

	Healed time.Duration // when the last fault had ended; 0 if the run ended before that
	End    time.Duration // when the record was taken
	// Unchecked has a sentence for everything that the run left out, such as faults that the cluster
	// does not allow.
	Unchecked []string
}

// Setup describes a run.
type Setup struct {
	Seed       uint64
	Target     string // the cluster, in words for the report
	Topic      string
	Partitions int
	Nodes      []string
	// Foreign is set if the cluster is reached only through Kafka's protocol. Then there is one Log
	// for each partition, and diverged, stale and crash are not checked.
	Foreign bool
	// LeaderAcks is set if producers use acks=1, and so are not idempotent. Then duplicates and
	// reordered messages are only counted.
	LeaderAcks bool
	// WantFaults is set if the run has no verdict unless a fault took effect.
	WantFaults bool
}

// Role says what a client does, and so which guarantees it has.
type Role int

// The roles.
const (
	// Publisher publishes messages that may be stored in any order while they are in flight together.
	Publisher Role = iota
	// Producer publishes messages that each partition stores in the order of their numbers.
	Producer
	// Reader makes linearizable reads. Its deliveries may start anywhere, and may repeat.
	Reader
	// Subscriber gets each message of all partitions once and in order, from offset 0 on.
	Subscriber
	// Group is a consumer group with all its members. It starts at offset 0 and may get messages
	// again, but skips none.
	Group
	// Cleaner stands for the clients of the compacted topic. It progresses when old values are removed.
	Cleaner
)

// Client is one client of the workload.
type Client struct {
	Name string // such as "kafka-producer-1"
	Role Role
	IDs  bool // its messages have the id Key.ID
	// Batches is set for a Kafka producer, whose messages share a stamp if they share a batch.
	Batches bool
	// Padding is the number of extra bytes in each of its values, which have about 100 otherwise.
	Padding int
	// Occasional is set if the client does not run all the time, so it need not progress after the
	// faults have healed.
	Occasional bool
}

// Outcome is what a client knows about the effect of an operation.
type Outcome int

// The outcomes.
const (
	Unknown      Outcome = iota // it may take effect, even after its end, but at most once
	Acknowledged                // it has taken effect
	Refused                     // it has had no effect, and never will
)

// String returns the outcome in one word.
func (o Outcome) String() string { return [...]string{"unknown", "acknowledged", "refused"}[o] }

// Span is the time from before a request was sent until after its result was known.
type Span struct{ Start, End time.Duration }

// Publish is one attempt to publish a message. A message that is sent again has several.
type Publish struct {
	Key
	Span // End is 0 while the attempt is in flight
	// Session counts how often the client had replaced its producer. Only messages of the same
	// session are ordered by their numbers.
	Session int
	Again   bool // it is not the message's first attempt
	Outcome Outcome
	// Receipt is set if the message was acknowledged. Kafka's producers know only the partition and
	// the offset. The offset may be wire.NoOffset for a duplicate without an id.
	Receipt wire.Receipt
	Err     error // why it was not acknowledged
}

// Message is a message as a reader got it.
type Message struct {
	Key       // valid unless Damage is set
	Partition int
	Offset    uint64
	// Stamp is zero if the message was read through Kafka's protocol.
	Stamp wire.Stamp
	// Damage describes the message if no client would have sent it, and is empty otherwise.
	Damage string
}

// Read is a linearizable read of a partition up to its end.
type Read struct {
	Client int
	Span
	Node      string
	Partition int
	Next      uint64 // the offset after the partition's last message, according to the read
}

// Delivery is a message that a Reader, Subscriber or Group got.
type Delivery struct {
	Client int
	At     time.Duration
	Message
}

// Commit is an attempt to commit the group's offset in a partition.
type Commit struct {
	Client int
	Span
	Partition int
	Offset    int64
	Outcome   Outcome
}

// Lookup is a request for the group's committed offset in a partition.
type Lookup struct {
	Client int
	Span
	Partition int
	Offset    int64 // -1 if the group has none
}

// Log is what one replica of a partition contained at the end, after it had caught up.
type Log struct {
	Node      string // empty if the cluster is foreign
	Partition int
	Messages  []Message
	// Err is set if the replica could not be read to its end. The log is then not checked, and the
	// run cannot pass.
	Err error
}

// Fault is a fault that the run injected.
type Fault struct {
	Span
	Action string   // such as "Kill"
	Nodes  []string // the nodes that it acted on
	Detail string   // its other fields in words, such as "delay 300ms"; may be empty
	Play   string   // the play that it was a part of; may be empty
	// Effective is set if the fault is known to have taken effect.
	Effective bool
}

// Leader says that a node was seen to lead a partition, from At until the partition's next Leader.
type Leader struct {
	At        time.Duration
	Partition int
	Node      string // empty if the partition had no leader
}

// Exit is the end of a node's process.
type Exit struct {
	At     time.Duration
	Node   string
	Killed bool   // a fault caused it
	Detail string // the exit code or signal, and the node's last words
}
