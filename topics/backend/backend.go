// Package backend has the interfaces between a node's clients and the node: Publisher,
// Reader, Topics and Node. Package member implements them, package server uses them, and
// backendtest.Fake implements them in memory for tests.
//
// All methods may be called concurrently. Methods without a context answer from the state that this
// node has applied; they never wait for the log or for another node.
//
// Errors that are or wrap a *wire.Error are sent to the client as they are. A context's error
// becomes NO_QUORUM for a read and TIMEOUT for a change. Any other error is logged, and the
// client gets INTERNAL.
package backend

import (
	"context"
	"errors"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc/latency"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/wire"
)

var (
	// ErrTopicGone means that no topic has the given uid any more: the topic was deleted, and
	// possibly created again with a new uid. Nothing was written. The caller should look up the
	// topic's name again.
	ErrTopicGone = errors.New("backend: the topic was deleted")

	// ErrPartitions means that the topic's partition count has changed since the caller chose the
	// partition. Nothing was written. The caller should look up the topic's name again.
	ErrPartitions = errors.New("backend: the topic has another number of partitions")
	// ErrNoGroup means that the consumer group does not exist.
	ErrNoGroup = errors.New("backend: the consumer group does not exist")
	// ErrGroupInUse means that the change is not possible while the consumer group has members.
	ErrGroupInUse = errors.New("backend: the consumer group has members")
	// ErrNotCoordinator means that this node submitted a topics.GroupChange as the coordinator of the
	// consumer group, but the raft term in which it was the coordinator has ended. Nothing was
	// changed.
	ErrNotCoordinator = errors.New("backend: this node no longer coordinates the consumer group")
	// ErrNotLeader means that the raft term in Publish.Term has ended. Nothing was written.
	ErrNotLeader = errors.New("backend: this node no longer leads the partition")
)

// RefusedError says why a topic cannot be changed as requested, and what to do.
type RefusedError struct{ Reason string }

// Error returns the reason.
func (e *RefusedError) Error() string { return e.Reason }

// Catalogue is the id of the raft group that stores the list of topics. Data shard s is group s+1.
const Catalogue uint64 = 0

// Publisher writes messages.
type Publisher interface {
	// Publish submits one batch and returns at once. Publishes of one session to one
	// partition get their offsets in the order of the calls. p.Done.Complete is called
	// exactly once, from any goroutine, possibly before Publish returns.
	//
	// When p.Timeout passes, the publish fails. The error is NO_QUORUM (not written) if the publish
	// was never sent to a leader, and TIMEOUT (outcome unknown) otherwise. The caller must not use p
	// again until Complete is called. If p.ID is set, the caller must not change the bytes of p.Batch
	// until then either. If p.ID is not set, Publish copies those bytes.
	Publish(p *Publish)

	// BeginEpoch begins a new epoch of a producer in a partition. It returns the epoch and the
	// producer's next sequence number. From then on, messages of older epochs are refused.
	//
	// Errors and the timeout are the same as for Publish. If the request has not been sent to a
	// leader when the timeout passes, it is withdrawn. If it stayed in the queue, it could begin a
	// new epoch later, and the messages that the caller sends in its current epoch would then be
	// refused.
	BeginEpoch(ctx context.Context, s topics.Stream, producer string, timeout time.Duration) (epoch, next uint64, err error)
}

// Reader reads messages and follows partitions.
//
// Key compaction leaves gaps: offsets from a partition's first to its next that have no message. They
// may be between batches, inside a batch, and at either end of the partition. So only the first
// offset, as Bounds returns it after a read, tells whether messages have expired.
type Reader interface {
	// Barrier waits until this node may answer a read of the given groups. For a linearizable read,
	// it waits until the node has applied everything that was acknowledged before the call. For a
	// session read, it waits until each group is applied up to the given index. For a local read, it
	// does not wait. The parameter indexes lists the shards to be read. For a linearizable read, it
	// also lists the catalogue.
	//
	// The result asOf is a timestamp in microseconds, up to which this node's data is complete. For a
	// linearizable read, asOf is the cluster's time at the call. Otherwise it is the minimum of the
	// groups' last timestamps.
	Barrier(ctx context.Context, consistency wire.Consistency, indexes []MinIndex) (asOf uint64, err error)

	// Group returns the group that stores a partition.
	Group(s topics.Stream) uint64
	// Bounds returns the first offset that a partition still has, and the offset that its
	// next message gets.
	Bounds(s topics.Stream) (first, next uint64, err error)
	// Extent is like Bounds, but also returns the size of the messages and the timestamp of the
	// oldest one.
	Extent(s topics.Stream) (topics.Extent, error)
	// Seek returns the offset of the first record with a timestamp of at least ts, or the
	// next offset if there is none, or an offset in the gap before that. It may read from disk.
	Seek(s topics.Stream, ts uint64) (offset uint64, err error)
	// Read returns applied batches in offset order. The first batch has the first message at or
	// after offset from, and more follow up to a total size of about maxBytes. The result is empty if
	// there is no such message. Read may access the disk.
	Read(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error)
	// ReadBack is like Read, but in descending order. The first batch is the last that begins
	// below offset until.
	ReadBack(s topics.Stream, until uint64, maxBytes int) ([]topics.StoredBatch, error)

	// Watch calls wake whenever new batches become readable in the partition, and when its topic is
	// deleted. Spurious calls are possible. wake must not block, and is not called after stop has
	// returned.
	Watch(s topics.Stream, wake func()) (stop func())

	// LastTS returns the timestamp of the last entry of the group that this node has applied,
	// in microseconds. Messages in later entries have greater timestamps.
	LastTS(group uint64) uint64
	// Closed returns the group's closed timestamp in microseconds. No further message will get a
	// timestamp at or below it, as far as this node knows from its log and from the leader. Watchers
	// have already been notified of all messages up to the closed timestamp.
	Closed(group uint64) uint64
	// AwaitClosed asks the group's leader for its closed timestamp, and calls wake one time, as soon
	// as the result of Closed has reached ts. The request may be lost, or the leader's answer may
	// still be below ts, so the caller must retry after a while. wake must not block, and may be
	// called before AwaitClosed returns, but not after stop has returned.
	AwaitClosed(group, ts uint64, wake func()) (stop func())
}

// Topics looks up and changes topics. Returned topics are shared and must not be changed.
type Topics interface {
	// Topic returns the topic with this name from the node's copy of the catalogue.
	Topic(name string) (*topics.Topic, bool)
	// Topics returns up to limit topics whose names are greater than after, sorted by name.
	Topics(after string, limit int) []*topics.Topic
	// TopicObject returns a topic as an object of the API, without its status.
	TopicObject(name string) (*v1alpha1.Topic, bool)
	// TopicChanges returns the topics that were created, changed or deleted since a version of the
	// catalogue, and the current version. If since is 0, it returns all topics.
	TopicChanges(since uint64) (changes []TopicChange, version uint64)
	// CatalogueVersion returns the current version.
	CatalogueVersion() uint64
	// WatchTopics calls wake when a topic is created, changed or deleted, provided that wants returns
	// true for the topic's name. If wants is nil, WatchTopics calls wake after every change of the
	// catalogue. As with Reader.Watch, wake must not block, and is not called after stop has
	// returned. Spurious calls are possible, but rare.
	WatchTopics(wants func(name string) bool, wake func()) (stop func())

	// FindTopic returns the cluster's current topic with this name, or a NO_TOPIC error. Once a
	// publish has failed with ErrTopicGone, FindTopic never returns the deleted topic again. Once a
	// publish has failed with ErrPartitions, FindTopic waits until the topic has its new number of
	// partitions.
	FindTopic(ctx context.Context, name string) (*topics.Topic, error)
	// EnsureTopic is like FindTopic, but creates a missing topic unless autoCreateTopics is disabled.
	//
	// EnsureTopic, PutTopic, CreateTopic and DeleteTopic return when the change is committed
	// and this node's copy of the catalogue has it.
	EnsureTopic(ctx context.Context, name string) (*topics.Topic, error)
	// PutTopic creates the topic t, or changes the existing topic to t's spec. It returns the topic
	// as it is afterwards. t must be valid. If t's annotations are nil, the topic keeps its current
	// annotations. The error is a *RefusedError if the topic cannot be changed in this way.
	PutTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error)
	// CreateTopic creates the topic. If the topic already exists, CreateTopic returns the existing
	// topic, with the effect topics.Unchanged.
	CreateTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error)
	// DeleteTopic deletes a topic with its messages. If the topic's deletion policy is Retain and
	// allowDataLoss is not set, the error is a *RefusedError. If the topic does not exist, the error
	// is NO_TOPIC.
	DeleteTopic(ctx context.Context, name string, allowDataLoss bool) error
}

// Groups reads and changes the replicated state of consumer groups. Every node has the state of all
// consumer groups.
type Groups interface {
	// ConsumerGroup returns the consumer group with this name.
	ConsumerGroup(name string) (topics.ConsumerGroup, bool)
	// ConsumerGroups returns the consumer groups of a shard, sorted by name; see topics.GroupShard.
	ConsumerGroups(shard int) []topics.ConsumerGroup
	// Committed returns the offsets of a consumer group. They may include offsets of deleted topics.
	Committed(name string) []topics.Committed
	// TopicByUID returns a topic from the node's copy of the catalogue.
	TopicByUID(uid uint64) (*topics.Topic, bool)
	// ChangeGroup submits a change and returns at once. The changes of a consumer group are applied
	// in the order of the calls. done is called exactly once, when this node has applied the change
	// or when the change has failed. The call may come from any goroutine, even before ChangeGroup
	// returns. The possible errors are those of Publish, and also ErrNoGroup, ErrGroupInUse and
	// ErrNotCoordinator.
	ChangeGroup(c topics.GroupChange, done func(error))
}

// Leadership is what a node knows about the leader of a raft group.
type Leadership struct {
	// Node is the leader's position in the list that the method Nodes returns, counted from 1. It is
	// 0 if there is no leader.
	Node int
	Term uint64
	// Serving is set if this node is the leader and has applied all entries of earlier terms.
	Serving bool
}

// Node is the node itself: its identity, its state, and what it knows about the others.
type Node interface {
	Info() Info
	Status() nodestatus.Status
	Identity() nodestatus.Identity
	Counters() Counters
	// NotReady returns the reasons why the node is not ready, none if it is.
	NotReady() []string
	// Now returns the cluster's time in microseconds, and its maximum error.
	Now() (us uint64, eps int64)
	// Leader returns the node that leads a group as far as this node knows, or "".
	Leader(group uint64) string
	// Nodes returns the configured nodes in the order of the cluster's file.
	Nodes() []NodeInfo
	// Clocks returns the clocks of the nodes, in the same order as Nodes.
	Clocks() []wire.ClockLine
	// Drain starts to shut the node down, and returns without waiting. Unless force is set, the node
	// first waits until the cluster can keep working without it. The node then hands over its
	// leadership, completes the requests that it has accepted, and exits.
	Drain(ctx context.Context, reason string, force bool) error
}

// Publish is one batch for one partition.
type Publish struct {
	Topic     string
	UID       uint64 // the uid that the topic had when its name was resolved; see ErrTopicGone
	Partition uint32
	// Partitions is the partition count that the caller used to compute Partition from Hash
	// (Partition = Hash % Partitions); see ErrPartitions. It is 0 if Partition was not computed in
	// this way.
	Partitions uint32
	Hash       uint32 // the hash of the message's key or id
	Session    uint64 // identifies the client's session; order is kept only within a session

	// Batch is a version 2 record batch. If ID or Producer is set, the batch has exactly one record.
	// That record carries the ID, if any, in its header wiber.id. If the batch's own header has a
	// Kafka producer id, the batch is deduplicated by Kafka's rules.
	Batch []byte
	// ClientTime, Follows and Recreated are described in topics.Publish.
	ClientTime, Follows, Recreated bool
	// Term and WhileLed are described in topics.Request.
	Term     uint64
	WhileLed bool

	ID       string // "": none
	Producer string // "": none
	Seq      uint64 // number of the message, counted by the producer from 1
	// Epoch is the producer's epoch, or 0 if the producer has not called BeginEpoch. Without an epoch
	// it is unsafe to reuse a producer name, because a message of the new producer can be mistaken
	// for a duplicate of a message of the old producer.
	Epoch   uint64
	Lamport uint64 // the client's Lamport time, or 0
	// Restored holds the original offset and stamp of a message from a backup. It is nil for a new
	// message. If Restored.TS is 0, there is no Batch: the publish only advances the partition to
	// Restored.Offset (see topics.NewSkip).
	Restored *wire.Restored
	// Gap is the number of offsets directly before Restored.Offset that compaction has removed, at most
	// wire.MaxGap. Without a Batch, only the gap is restored. A restored Batch may have gaps too.
	Gap uint64

	Timeout time.Duration
	Done    Completer
}

// Completer receives the outcome of a publish.
type Completer interface {
	// Complete must not block. If err is nil, r has Partition and Ack set, but not the fields that
	// describe the topic. If the message is a duplicate of an earlier one with the same id,
	// r.Partition is the partition of the earlier message. That partition can differ from the
	// requested one if partitions were added to the topic in between.
	Complete(r wire.Receipt, err error)
}

// MinIndex is the raft index that a group must have applied before a read.
type MinIndex struct {
	Group uint64
	Index uint64
}

// TopicChange is a change of the catalogue.
type TopicChange struct {
	Name  string
	Topic *topics.Topic // the topic after the change, or nil if it was deleted
}

// Info identifies a node.
type Info struct {
	Node    string
	Cluster string
	Version string
	Shards  int // data shards of the cluster
	// MaxMessageBytes is the size of the largest message that any topic accepts. It is never below
	// the default limit of a topic.
	MaxMessageBytes int
	HTTPPort        int
}

// NodeInfo is a node in the answer to INFO.
type NodeInfo struct {
	ID       string
	Role     string   // leader if it leads any group, else follower
	Term     uint64   // the catalogue's raft term, as this node knows it
	LeaderOf []string // the groups that the node leads: "catalogue", or shards "0", "1", …
	Gossip   string   // alive, suspect, dead, left or unknown, as this node sees it

	Kafka      string // host:port of the node's Kafka port
	Advertised string // the address that Kafka clients are given instead; by default the same
}

// Counters holds what the node has counted since it started, and the current lengths of its queues.
type Counters struct {
	LogFrames, LogBytes uint64           // the numbers of frames and bytes written to the log
	LogSyncs            latency.Snapshot // durations of the log's fdatasyncs

	ScrubbedBytes uint64 // bytes that the scrub has read in its search for damaged files

	LeaderChanges map[string]uint64 // for each group, the number of leader changes that this node has seen

	// ForwardsSent is the number of requests that were sent to a leader and are still unanswered.
	// ForwardsWaiting is the number of requests that were not sent yet.
	ForwardsSent, ForwardsWaiting int

	// MessagesDropped counts raft messages that were not sent, because a queue was full or
	// the peer was not connected.
	MessagesDropped uint64

	// These fields count the UDP packets on the peer port. The last three count packets that were
	// dropped. PacketsUntaken counts those whose kind had no handler at the time. PacketsStrange
	// counts those of an unknown kind. PacketsNoRoom counts those that did not fit into the gossip
	// queue.
	PacketsSent, PacketsReceived                  uint64
	PacketsUntaken, PacketsStrange, PacketsNoRoom uint64

	// ProbesAsked counts the clock probes that this node has sent. ProbesAnswered counts the probes
	// of other nodes that this node has answered.
	ProbesAsked, ProbesAnswered uint64

	// These fields count what this node has read and copied to clean compacted topics. CleanerOverdue is
	// for how long its oldest unfinished pass has been due.
	CleanerReadBytes, CleanerCopiedBytes uint64
	CleanerOverdue                       time.Duration
}
