package topics

import (
	"cmp"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics/wire"
)

// ForwardingSession identifies one run of a node, from its start to its exit. The requests that the
// node sends during that run are numbered from 1. RaftID is 0 for a leader's own commands.
type ForwardingSession struct {
	RaftID uint64
	Start  uint64 // the start number; it increases with each start
}

// Request is a command that is sent to a group's leader. It has no timestamp yet.
type Request struct {
	// Sequence is the request's number in its forwarding session. The Forwarder sets it when it first
	// sends the request.
	Sequence uint64
	// Catalogue is the index that the sender's copy of the catalogue had applied when the request
	// was made. The leader waits until its own copy has reached this index, so that it knows at
	// least as much about the topic as the sender did. Catalogue is 0 in requests to the catalogue.
	Catalogue uint64
	Lamport   uint64 // the client's Lamport time, 0 for none
	// Kind and Body are the command. Body must not be changed.
	Kind Kind
	Body []byte

	// The last two fields limit when the request may take effect. They stay on the sending node,
	// which cancels the request when the limit is reached (see Forwarder.Cancel).

	// Term, unless 0, is a raft term in which the sending node leads the group. The request takes
	// effect in that term or never.
	Term uint64
	// WhileLed is set if the request follows a handover or a quick election, but is cancelled if the
	// sending node loses the leader for an election timeout.
	WhileLed bool
}

// Effect is the effect of an accepted command.
type Effect uint8

const (
	Unchanged  Effect = 0
	Created    Effect = 1
	Configured Effect = 2
	Deleted    Effect = 3
	Confirmed  Effect = 4 // the topic's shards have applied its last change
)

// String returns the effect in lower case, as used in HTTP responses.
func (e Effect) String() string {
	switch e {
	case Created:
		return "created"
	case Configured:
		return "configured"
	case Deleted:
		return "deleted"
	case Confirmed:
		return "confirmed"
	}
	return "unchanged"
}

// Result is the result of a Request, as decided by Apply.
type Result struct {
	Sequence uint64
	Code     Code
	Effect   Effect
	// NoOffset is set for a duplicate that is so old that its offset is unknown.
	NoOffset bool
	// ByID is set if a duplicate was recognised by its id, and not only by its sequence number.
	ByID      bool
	Partition uint32
	Count     uint32 // records in the batch
	UID       uint64 // the topic's uid
	// The meaning of Expected depends on the result. If Code is Gap, or if the request was a
	// KindProducer command, Expected is the producer's next sequence number. If Code is NotNext,
	// Expected is the partition's next offset.
	Expected uint64
	// Content is set only for a duplicate. It is batch.ContentHash of the stored message, or 0 if
	// that message cannot be read. Apply does not set Content, Synced or Replicas; the leader fills
	// them in when it answers.
	Content uint64
	// Ack holds the fields of the client's receipt. Its Offset is normally the offset of the batch's
	// first record. For a KindProducer command, Offset holds the producer's new epoch instead. For a
	// duplicate, Offset is the offset of the original message. If that offset is known, the leader
	// also reads the original message's stamp, term and index from the log.
	wire.Ack
}

// Outcome is the result of a request, together with the forwarding session that sent the request.
type Outcome struct {
	Session ForwardingSession
	Result
}

// Nack is a leader's answer to requests that it has not accepted.
type Nack struct {
	Expect uint64 // the sequence number that the leader accepts next
	Busy   bool   // the leader cannot accept requests now: retry at the next tick
}

// These are aliases for types of the replicated log.
type (
	// Entry is a committed raft entry.
	Entry = raftnode.Entry
	// Pos is a position in the node's log.
	Pos = wal.Pos
	// Stream names one partition of one topic.
	Stream = wal.Stream
	// StreamRecord is the position of a stretch: one or more batches of a partition whose commands
	// are adjacent in one entry. Offset and Len are the position and the size of these commands in
	// the segment file, and TS is the timestamp of the last batch.
	StreamRecord = wal.StreamRecord
	// Located is a StreamRecord with its segment.
	Located = wal.Located
)

func stream(uid uint64, partition uint32) Stream { return Stream{UID: uid, Partition: partition} }

// Spec has the settings of a topic.
type Spec struct {
	Partitions uint32
	Retention
	DedupWindowUS   uint64
	MaxMessageBytes uint32 // limit for the total size of a message's payload, key and headers
	DeleteData      bool   // set if the topic's deletionPolicy is Delete rather than Retain
	Compaction      Compaction
}

// Retention limits how long the messages of a partition are kept. Messages are removed in whole
// batches, oldest first. A limit of 0 in a topic's Spec means that the cluster's default applies. A
// limit of 0 in the cluster's defaults means that there is no limit.
type Retention struct {
	// AgeUS is how long messages are kept, in microseconds.
	AgeUS uint64
	// Bytes and Messages limit the total size and the number of messages that are kept.
	Bytes, Messages uint64
}

// Or returns r with each limit that is 0 replaced by its default.
func (r Retention) Or(defaults Retention) Retention {
	return Retention{cmp.Or(r.AgeUS, defaults.AgeUS), cmp.Or(r.Bytes, defaults.Bytes), cmp.Or(r.Messages, defaults.Messages)}
}

// DefaultSpec is the spec of a topic that is created by its first publish.
var DefaultSpec = Spec{Partitions: 1, DedupWindowUS: 600e6, MaxMessageBytes: 1 << 20}

// Annotation is an annotation of a topic.
type Annotation struct{ Key, Value string }

// Topic is a topic of the catalogue. Its slices must not be changed.
type Topic struct {
	UID         uint64
	Name        string
	Generation  uint64 // starts at 1, and is incremented with every change of Spec
	CreatedTS   uint64 // in microseconds
	Spec        Spec
	Annotations []Annotation // sorted by key
	// Partitions is the number of partitions in use. After partitions are added, it stays lower than
	// Spec.Partitions until all shards of the topic have applied that change.
	Partitions uint32
	// Earlier lists the partition counts that the topic had within the last dedupWindow, oldest
	// first. The partition of a message id depends on the partition count. So the check for
	// duplicates must also look in the partitions that the id had under the earlier counts.
	Earlier []uint32
	// Recreated is set if the catalogue remembers that an earlier topic of this name was deleted.
	Recreated bool
}

// Stream returns one of the topic's partitions.
func (t *Topic) Stream(partition uint32) Stream { return stream(t.UID, partition) }

// Node is a node of the cluster. UID is zero if the node has never run, or was removed.
type Node struct {
	Name   string
	RaftID uint64
	UID    [16]byte
	// State and Address are not part of a Form command.
	State   NodeState
	Address Address
}

// ClusterInfo has the properties of a cluster that never change.
type ClusterInfo struct {
	ID     [16]byte
	Shards uint32
}
