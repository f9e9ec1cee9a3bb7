package v1alpha1

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Topic is a named set of partitions, which are ordered streams of messages. Topics are stored
// in the cluster's catalogue; the controller only shows them as objects.
type Topic struct {
	TypeMeta   `json:",inline"`
	ObjectMeta `json:"metadata"`
	Spec       TopicSpec   `json:"spec"`
	Status     TopicStatus `json:"status,omitzero"`
}

// TopicSpec is the desired state of a topic.
//
// It is also the body of the request PUT /v1/topics/{t} of a node's HTTP API.
type TopicSpec struct {
	// Partitions is the number of partitions. It can only increase.
	Partitions int `json:"partitions"`
	// DedupWindow is the minimum time for which message ids are remembered. They are remembered
	// longer while the shard has room (see the cluster's dedupIds). 0 turns deduplication off.
	DedupWindow Duration `json:"dedupWindow"`
	// MaxMessageBytes is the maximum size of a message, counting its payload, key and headers.
	MaxMessageBytes int `json:"maxMessageBytes" unit:"optional"`
	// DeletionPolicy determines whether the topic is protected from deletion.
	DeletionPolicy DeletionPolicy `json:"deletionPolicy"`
	// Retention limits how long messages are kept. Limits that are not set default to the
	// cluster's.
	Retention Retention `json:"retention,omitzero"`
	// Compaction makes the topic keep only the newest message of each key. It needs feature level 6.
	Compaction Compaction `json:"compaction,omitzero"`
}

// Retention limits how long the messages of a partition are kept. The oldest messages are removed
// in steps, not one by one, so a partition can exceed the limits by about 7 %. -1 turns a limit off.
//
// In this struct, a limit of 0 means "not set". A manifest must omit such a limit: the decoder
// rejects an explicit 0, unless all three limits are written as 0. Forever and NoLimit turn a limit
// off, whatever the cluster's default is. A manifest has -1 for both.
type Retention struct {
	// Age is the time for which messages are kept. Time in which the cluster is off does not
	// count.
	Age Duration `json:"age,omitempty" written:"positive"`
	// Bytes limits the total size of the messages in each partition. The newest messages are kept.
	// A manifest may give the limit as a plain number or with a unit, as in 512MB. On output it is
	// always a plain number.
	Bytes int64 `json:"bytes,omitempty" written:"positive" unit:"optional"`
	// Messages limits the number of messages in each partition. The newest are kept.
	Messages int64 `json:"messages,omitempty" written:"positive"`
}

const (
	// Forever is the Age of a Retention that never removes messages for their age. It is the largest
	// number of hours, and not negative, so that programs of earlier releases can decode it.
	Forever = Duration(2562047 * time.Hour)
	// NoLimit is the value of Bytes or Messages that turns this limit off.
	NoLimit = -1
)

// Finite returns a copy of r in which the limits that are turned off are not set.
func (r Retention) Finite() Retention {
	if r.Age == Forever {
		r.Age = 0
	}
	if r.Bytes == NoLimit {
		r.Bytes = 0
	}
	if r.Messages == NoLimit {
		r.Messages = 0
	}
	return r
}

// Limits returns a text for each limit that is set and not turned off, such as "7d", "10GB" or
// "1000 messages". It never rounds.
func (r Retention) Limits() (all []string) {
	r = r.Finite()
	if r.Age > 0 {
		all = append(all, r.Age.inDays())
	}
	if r.Bytes > 0 {
		all = append(all, Size(r.Bytes).inWords())
	}
	if r.Messages > 0 {
		all = append(all, fmt.Sprintf("%d messages", r.Messages))
	}
	return all
}

// Or returns a copy of r in which each limit that is not set is taken from defaults.
func (r Retention) Or(defaults Retention) Retention {
	return Retention{Age: cmp.Or(r.Age, defaults.Age), Bytes: cmp.Or(r.Bytes, defaults.Bytes), Messages: cmp.Or(r.Messages, defaults.Messages)}
}

// StricterThan returns a copy of r with only those limits that are stricter than in other. A limit
// is stricter if it is lower, or if other does not set it or turns it off.
func (r Retention) StricterThan(other Retention) Retention {
	r, other = r.Finite(), other.Finite()
	return Retention{Age: ifStricter(r.Age, other.Age), Bytes: ifStricter(r.Bytes, other.Bytes), Messages: ifStricter(r.Messages, other.Messages)}
}

func ifStricter[T ~int64](limit, other T) T {
	if other == 0 || limit < other {
		return limit
	}
	return 0
}

// DeletionPolicy determines whether deleting a topic, and with it its messages, needs explicit
// confirmation.
type DeletionPolicy string

// The deletion policies.
const (
	// DeletionRetain rejects the deletion of a topic unless data loss is allowed explicitly.
	DeletionRetain DeletionPolicy = "Retain"
	// DeletionDelete deletes the messages with the topic.
	DeletionDelete DeletionPolicy = "Delete"
)

// TopicStatus is the state of a topic, as seen by the node that answered the request.
type TopicStatus struct {
	// Retention holds the limits that are in effect. Each one comes from the topic's spec if it is
	// set there, and otherwise from the cluster's spec. Limits that are turned off are not set. A
	// compacted topic has none of the cluster's, and with the policy Compact none at all.
	Retention Retention `json:"retention,omitzero"`
	// Partitions are sorted by number.
	Partitions []PartitionStatus `json:"partitions,omitempty"`

	// Deprecated: ObservedGeneration is never set. A change is complete when its request returns.
	ObservedGeneration int64 `json:"observedGeneration,omitempty" deprecated:"true"`
	// Deprecated: Conditions is never set. Use Partitions.
	Conditions []Condition `json:"conditions,omitempty" deprecated:"true"`
}

// PartitionStatus is a partition's state on a node.
type PartitionStatus struct {
	// Partition is the number of the partition, from 0.
	Partition int `json:"partition"`
	// Shard is the number of the shard that stores the partition.
	Shard int `json:"shard"`
	// Leader is the node that leads the shard, or empty.
	Leader string `json:"leader"`
	// First is the first available offset, Next the offset of the next message.
	First uint64 `json:"first"`
	Next  uint64 `json:"next"`
	// Bytes is how much space the partition's messages take in the log of each node. Oldest is the
	// timestamp of the first message.
	Bytes  uint64    `json:"bytes"`
	Oldest MicroTime `json:"oldest,omitzero"`
	// Gaps is set if the partition may have fewer messages than offsets, because its topic is or was
	// compacted.
	Gaps bool `json:"gaps,omitempty"`
	// Cleaning is set only if the topic is compacted.
	Cleaning PartitionCleaning `json:"cleaning,omitzero"`
}

// PartitionCleaning says how far a partition of a compacted topic is cleaned.
type PartitionCleaning struct {
	// UncleanedBytes is the part of Bytes that no pass has cleaned yet.
	UncleanedBytes uint64 `json:"uncleanedBytes,omitempty"`
	// LastPass is when a pass last made progress.
	LastPass MicroTime `json:"lastPass,omitzero"`
	// Problem is the reason why cleaning has stopped, such as an unreadable batch. It is reliable only
	// in a response of the partition's leader, or of the controller about a single topic.
	Problem string `json:"problem,omitempty"`
}

// NewTopic returns a topic with all defaults. Decode a document into it, so that fields that are
// missing from the document keep their defaults.
func NewTopic() *Topic {
	return &Topic{
		TypeMeta: TypeMeta{APIVersion: APIVersion, Kind: KindTopic},
		Spec:     DefaultTopicSpec(),
	}
}

// DefaultTopicSpec returns the default spec. It is also the spec of a topic that is created
// automatically by a publish.
func DefaultTopicSpec() TopicSpec {
	return TopicSpec{
		Partitions:      DefaultPartitions,
		DedupWindow:     DefaultDedupWindow,
		MaxMessageBytes: DefaultMaxMessageBytes,
		DeletionPolicy:  DeletionRetain,
	}
}

// Clone returns a deep copy.
func (t *Topic) Clone() *Topic {
	d := *t
	d.ObjectMeta = t.ObjectMeta.clone()
	d.Status.Partitions = slices.Clone(t.Status.Partitions)
	d.Status.Conditions = slices.Clone(t.Status.Conditions)
	return &d
}
