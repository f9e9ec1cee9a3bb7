package topics

import "strconv"

// Code is the result code of a command. Codes are part of the replicated state and of the
// entry format, so their meaning must not change.
type Code uint8

// With any code except OK, the command had no effect.
const (
	// OK: the command took effect, or a duplicate was recognised.
	OK Code = 0
	// NoTopic: the topic was deleted. The sender must look up the topic's name again, because the
	// name may now belong to a new topic.
	NoTopic Code = 1
	// OutOfRange: the topic has no such partition.
	OutOfRange Code = 2
	// Gap: the producer did not send the sequence number that comes next. Result.Expected has that
	// number.
	Gap Code = 3
	// Busy: the shard already remembers the maximum number of message ids, and cannot forget any
	// because their dedupWindow has not ended. If the catalogue returns Busy, it means that
	// partitions were already added to the topic MaxEarlier times within the topic's dedupWindow.
	Busy Code = 4
	// BadTopic: the topic's name is not valid.
	BadTopic Code = 5
	// Shrink: the number of partitions cannot be reduced.
	Shrink Code = 6
	// Conflict: the command contradicts the group's current state. For example, it names an unknown
	// node, or carries outdated settings of a topic.
	Conflict Code = 7
	// Malformed: the command or its record batch cannot be decoded.
	Malformed Code = 8
	// NotFormed: the cluster is not formed yet.
	NotFormed Code = 9
	// Disorder: the command's timestamp is not above the last one in the log.
	Disorder Code = 10
	// Repartitioned: the topic has a different number of partitions now. The sender must look up
	// the topic again and repeat the choice of partition.
	Repartitioned Code = 11
	// Fenced: a later epoch of the producer has begun, because another program publishes under the
	// same producer name.
	Fenced Code = 12
	// NoProducer: the producer is unknown in the partition, or was forgotten.
	NoProducer Code = 13
	// NotNext: a message from a backup does not follow the last message of its partition, or the
	// partition has messages that did not come from a backup. Result.Expected is the partition's
	// next offset.
	NotNext Code = 14
	// NoSpace: fewer than a majority of the shard's replicas have disk space.
	NoSpace Code = 15
	// Unreadable: the id or sequence number is known, but the leader cannot read the stored message
	// to compare it with the new one. This code is only sent to the requesting node, and is not part
	// of the replicated state.
	Unreadable Code = 16
	// NotCoordinator: a node requested a change to a consumer group, but that node no longer leads
	// the shard that stores the consumer group.
	NotCoordinator Code = 17
	// NoGroup: the consumer group does not exist.
	NoGroup Code = 18
	// GroupInUse: the consumer group has members.
	GroupInUse Code = 19
	// GroupsFull: the consumer groups of the shard have reached their size limit.
	GroupsFull Code = 20
)

// Word returns the name of the error in the text protocol, such as "NO_TOPIC". It returns "" for
// OK.
func (c Code) Word() string {
	switch c {
	case OK:
		return ""
	case NoTopic:
		return "NO_TOPIC"
	case OutOfRange, Shrink, NotNext:
		return "RANGE"
	case Gap:
		return "GAP"
	case Busy, NotFormed, NoSpace, GroupsFull:
		return "BUSY"
	case BadTopic:
		return "BAD_TOPIC"
	case Malformed, Conflict:
		return "SYNTAX"
	case Repartitioned:
		return "PARTITIONS"
	case Fenced:
		return "FENCED"
	case NoProducer:
		return "NO_PRODUCER"
	}
	return "INTERNAL"
}

// Text returns the error text. expected is Result.Expected.
func (c Code) Text(expected uint64) string {
	switch c {
	case OK:
		return "ok"
	case NoTopic:
		return "the topic does not exist"
	case OutOfRange:
		return "the topic has no such partition"
	case Gap:
		return "expected=" + strconv.FormatUint(expected, 10)
	case Busy:
		return "the shard already remembers the maximum number of ids (dedupIds) within their dedupWindow: use p= and seq=, a shorter dedupWindow, or a larger dedupIds"
	case BadTopic:
		return "a topic's name is 1 to 249 of A-Z a-z 0-9 . _ -"
	case Shrink:
		return "the number of partitions cannot be reduced"
	case Conflict:
		return "contradicts the catalogue"
	case Malformed:
		return "the command is malformed"
	case NotFormed:
		return "the cluster is not formed yet: try again"
	case Disorder:
		return "the stamp is not above the last one in the log"
	case Repartitioned:
		return "the topic has another number of partitions now"
	case Fenced:
		return "a later epoch has begun: another program publishes with the producer's name"
	case NoProducer:
		return "the producer is unknown in this partition, or has expired: get an epoch with PRODUCER"
	case Unreadable:
		return "a message with this id or number is stored, but the leader's copy is damaged and cannot be compared: try again when it is repaired"
	case NoSpace:
		return "disk full: fewer than a majority of the shard's replicas have space; delete a topic, lower its retention, or free disk space"
	case GroupsFull:
		return "the consumer groups of the shard have reached their limit of 32 MiB: delete unused groups"
	case NotNext:
		return "messages can only be restored in order, and into a partition without other messages: its next offset is " + strconv.FormatUint(expected, 10)
	}
	return "code " + strconv.Itoa(int(c))
}
