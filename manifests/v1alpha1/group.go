package v1alpha1

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxGroupNameBytes limits the name that clients give a consumer group.
const MaxGroupNameBytes = 255

// ConsumerGroup is an object of the kind Group. It has no spec, because users do not declare
// consumer groups: a group is created when a client first uses it.
//
// The name of the object is the group's name as escaped by EscapeGroupName.
type ConsumerGroup struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	Status     GroupStatus `json:"status"`
}

// GroupList is a list of consumer groups.
type GroupList = List[ConsumerGroup]

// GroupStatus is the state of a consumer group after its last completed rebalance.
type GroupStatus struct {
	// Coordinator is the node that leads the shard in which the group is stored. It is empty if
	// that shard has no leader.
	Coordinator string `json:"coordinator"`
	// Generation is incremented with every rebalance.
	Generation uint32 `json:"generation"`
	// Strategy names the method by which the members divide the partitions, for example "range".
	Strategy string `json:"strategy,omitempty"`
	// Lag is the number of unread messages in all partitions together.
	Lag uint64 `json:"lag"`
	// LagUnknown is set if there may be more unread messages than Lag.
	LagUnknown bool `json:"lagUnknown,omitempty"`
	// LagSeconds is the highest LagSeconds of all partitions. It is nil if LagUnknown is set, or if
	// any partition has unread messages whose age is unknown.
	LagSeconds *float64      `json:"lagSeconds,omitempty"`
	Members    []GroupMember `json:"members"`
	// Partitions lists all partitions of the topics that a member reads or in which the group has
	// committed an offset, sorted by topic and partition number.
	Partitions []GroupPartition `json:"partitions"`
}

// GroupMember is a client in a consumer group.
type GroupMember struct {
	// ID is the id that the coordinator has given the member.
	ID string `json:"id"`
	// InstanceID is set for a static member, which keeps its place in the group when it restarts.
	// It is the client's Kafka setting group.instance.id.
	InstanceID string `json:"instanceId,omitempty"`
	// ClientID is the client's Kafka setting client.id.
	ClientID string `json:"clientId"`
	// Host is the address from which the client has connected.
	Host string `json:"host"`
}

// GroupPartition is the progress of a consumer group in a partition.
type GroupPartition struct {
	// Topic and Partition identify the partition.
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	// Member is the id of the member that reads the partition, if any.
	Member string `json:"member,omitempty"`
	// Committed is the offset of the next message to read. If the group has not committed an offset
	// for this partition, then Committed is nil, and all messages count as unread.
	Committed *uint64 `json:"committed,omitempty"`
	// First is the first available offset, Next the offset of the next message.
	First uint64 `json:"first"`
	Next  uint64 `json:"next"`
	// Expired is the number of messages that were removed before the group read them.
	Expired uint64 `json:"expired,omitempty"`
	// PastEnd is set if Committed is greater than Next. The lag is unknown then.
	PastEnd bool `json:"pastEnd,omitempty"`
	// Lag is the number of unread messages that the partition still has, or nil if it is unknown. Unless
	// it is 0, it includes the unread messages that compaction has removed.
	Lag *uint64 `json:"lag,omitempty"`
	// LagSeconds is the age of the oldest unread message, or nil if that age is unknown.
	LagSeconds *float64 `json:"lagSeconds,omitempty"`
}

// GroupReset is the result of resetting the offsets of a consumer group.
type GroupReset struct {
	// Created is set if the group did not exist before.
	Created bool          `json:"created"`
	Offsets []OffsetReset `json:"offsets"`
}

// OffsetReset is the change of one committed offset. Old is nil if no offset was committed before.
type OffsetReset struct {
	Topic     string  `json:"topic"`
	Partition int     `json:"partition"`
	Old       *uint64 `json:"old,omitempty"`
	New       uint64  `json:"new"`
	Lag       uint64  `json:"lag"` // the number of unread messages after the reset
}

// EscapeGroupName converts the name that clients use for a group to the name of the group's API
// object. Clients may use any bytes in a name, so each byte that is not safe in JSON, paths or
// tables is written as %XX. The empty name is written as %empty.
func EscapeGroupName(raw string) string {
	if raw == "" {
		return emptyGroupName
	}
	if raw == "." || raw == ".." {
		return strings.Repeat("%2E", len(raw))
	}
	var b strings.Builder
	for raw != "" {
		r, size := utf8.DecodeRuneInString(raw)
		if unicode.IsPrint(r) && !strings.ContainsRune("%/ \uFFFD", r) {
			b.WriteRune(r)
		} else {
			for _, c := range []byte(raw[:size]) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		}
		raw = raw[size:]
	}
	return b.String()
}

// emptyGroupName is not the escaped form of any other name, in which two hex digits follow each %.
const emptyGroupName = "%empty"

var escapedByte = regexp.MustCompile(`%[[:xdigit:]]{2}`)

// UnescapeGroupName reverses EscapeGroupName. If name contains a byte that EscapeGroupName would
// have escaped, that byte is kept as it is.
func UnescapeGroupName(name string) string {
	if name == emptyGroupName {
		return ""
	}
	return escapedByte.ReplaceAllStringFunc(name, func(escaped string) string {
		c, _ := strconv.ParseUint(escaped[1:], 16, 8) // cannot fail: escapedByte matched two hex digits
		return string([]byte{byte(c)})
	})
}

// GroupName converts a group name that a user has typed, with or without escapes, to the name of
// the group's object. An empty string stays empty, which is not a valid name.
func GroupName(typed string) string {
	if typed == "" {
		return ""
	}
	return EscapeGroupName(UnescapeGroupName(typed))
}

func checkGroupName(name string) error {
	if name == "" || len(UnescapeGroupName(name)) > MaxGroupNameBytes {
		return fmt.Errorf("%q is not a valid group name: use 1 to %d bytes", name, MaxGroupNameBytes)
	}
	return nil
}
