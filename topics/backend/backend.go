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
	// ErrTopicGone means that no topic has this uid any more: the topic was deleted, and
	// possibly created again. Nothing was written. The caller resolves the name again.
	ErrTopicGone = errors.New("backend: the topic was deleted")

	// ErrPartitions means that the partition was chosen for a number of partitions that the
	// topic no longer has. Nothing was written. The caller resolves the name again.
	ErrPartitions = errors.New("backend: the topic has another number of partitions")
	// ErrNoGroup means that the consumer group does not exist.
	ErrNoGroup = errors.New("backend: the consumer group does not exist")
	// ErrGroupInUse means that the change is not possible while the consumer group has members.
	ErrGroupInUse = errors.New("backend: the consumer group has members")
	// ErrNotCoordinator means that a topics.GroupChange was submitted by the coordinator in a raft
	// term that has since ended. Nothing was changed.
	ErrNotCoordinator = errors.New("backend: this node no longer coordinates the consumer group")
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
	// When p.Timeout passes, the publish fails. The error is NO_QUORUM (not written) if it was never
	// sent to a leader, and TIMEOUT (outcome unknown) if it was. p belongs to the backend until
	// Complete is called. If p.ID is set, the same holds for the bytes of p.Batch. If it is not set,
	// Publish copies those bytes.
	Publish(p *Publish)

	// BeginEpoch begins a new epoch of a producer in a partition. It returns the epoch and the
	// producer's next sequence number. From then on, messages of older epochs are refused.
	//
	// Errors and the timeout are the same as for Publish. A request that has not been sent by the
	// timeout is withdrawn. Otherwise it could begin a new epoch later, and the messages that the
	// caller sends in its current epoch would then be refused.
	BeginEpoch(ctx context.Context, s topics.Stream, producer string, timeout time.Duration) (epoch, next uint64, err error)
}

// Reader reads messages and follows partitions.
type Reader interface {
	// Barrier waits until this node may answer a read of the given groups. For a linearizable read,
	// it waits until the node has applied everything that was acknowledged before the call. For a
	// session read, it waits until each group is applied up to the given index. For a local read, it
	// does not wait. indexes lists the shards to be read and, for a linearizable read, the catalogue.
	//
	// The data is complete up to asOf, in microseconds. For a linearizable read, asOf is the
	// cluster's time at the call. Otherwise it is the minimum of the groups' last timestamps.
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
	// next offset if there is none. It may read from disk.
	Seek(s topics.Stream, ts uint64) (offset uint64, err error)
	// Read returns applied batches in offset order. The first batch contains offset from, and more
	// follow up to a total size of about maxBytes. The result is empty if from is at or past the end.
	// Read may access the disk.
	Read(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error)
	// ReadBack is like Read, but in descending order. The first batch contains offset until-1.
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
	// have already been notified of all messages up to it.
	Closed(group uint64) uint64
	// AwaitClosed asks the group's leader for its closed timestamp, and calls wake once when Closed
	// has reached ts. The request may be lost, or the leader's answer may still be below ts, so the
	// caller must retry after a while. wake must not block, and may be called before AwaitClosed
	// returns, but not after stop has returned.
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
	// WatchTopics calls wake when a topic is created, changed or deleted, if wants returns true for
	// its name. If wants is nil, it calls wake after every change of the catalogue. The rules of
	// Reader.Watch apply, but spurious calls are rare.
	WatchTopics(wants func(name string) bool, wake func()) (stop func())

	// FindTopic returns the cluster's current topic with this name, or a NO_TOPIC error. After
	// ErrTopicGone, it never returns the deleted topic again. After ErrPartitions, it waits until the
	// topic has its new number of partitions.
	FindTopic(ctx context.Context, name string) (*topics.Topic, error)
	// EnsureTopic is like FindTopic, but creates a missing topic unless autoCreateTopics is disabled.
	//
	// EnsureTopic, PutTopic, CreateTopic and DeleteTopic return when the change is committed
	// and this node's copy of the catalogue has it.
	EnsureTopic(ctx context.Context, name string) (*topics.Topic, error)
	// PutTopic creates the topic or changes it to this spec, and returns the result. The object must
	// be valid. If its annotations are nil, the topic keeps its current annotations. The error is a
	// *RefusedError if the topic cannot be changed in this way.
	PutTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error)
	// CreateTopic creates the topic. If it exists, CreateTopic returns it and
	// topics.Unchanged.
	CreateTopic(ctx context.Context, t *v1alpha1.Topic) (*v1alpha1.Topic, topics.Effect, error)
	// DeleteTopic deletes a topic with its messages. If the topic's deletion policy is Retain,
	// allowDataLoss must be set, or the error is a *RefusedError. If the topic does not exist, the
	// error is NO_TOPIC.
	DeleteTopic(ctx context.Context, name string, allowDataLoss bool) error
}

// Groups reads and changes the replicated state of consumer groups. Every node has all of them.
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
	// in the order of the calls. done is called exactly once, from any goroutine and possibly before
	// ChangeGroup returns, when this node has applied the change or when it has failed. Besides the
	// errors of Publish, there are ErrNoGroup, ErrGroupInUse and ErrNotCoordinator.
	ChangeGroup(c topics.GroupChange, done func(error))
}

// Leadership is what a node knows about the leader of a raft group.
type Leadership struct {
	Node int // the leader's number, from 1 in the order of Node.Nodes; 0 if there is no leader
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
	// Drain starts to shut the node down: it waits until the cluster can spare it, unless force is
	// set, then hands over leadership, completes the requests that it has accepted, and exits. Drain
	// returns before that.
	Drain(ctx context.Context, reason string, force bool) error
}

// Publish is one batch for one partition.
type Publish struct {
	Topic     string
	UID       uint64 // the uid that the topic had when its name was resolved; see ErrTopicGone
	Partition uint32
	// Partitions, if not 0, is the partition count that was used to compute Partition as Hash %
	// Partitions; see ErrPartitions.
	Partitions uint32
	Hash       uint32 // of the message's key or id
	Session    uint64 // only publishes of the same session must keep their order

	// Batch is a version 2 record batch. If there is an ID or a Producer, it has one record, which
	// carries the ID in the header wiber.id. If its header has a producer id, it is deduplicated by
	// Kafka's rules.
	Batch []byte
	// ClientTime and Follows are described in topics.Publish.
	ClientTime, Follows bool

	ID       string // "": none
	Producer string // "": none
	Seq      uint64 // number of the message, counted by the producer from 1
	Epoch    uint64 // the producer's epoch, or 0 for none; 0 is unsafe if the producer name is reused
	Lamport  uint64 // the client's Lamport time, or 0
	// Restored is the original offset and stamp of a message from a backup, nil for a new message. If
	// Restored.TS is 0, there is no Batch: the publish only advances the partition to that offset
	// (see topics.NewSkip).
	Restored *wire.Restored

	Timeout time.Duration
	Done    Completer
}

// Completer receives the outcome of a publish.
type Completer interface {
	// Complete must not block. If err is nil, r has Partition and Ack set, but not the fields that
	// describe the topic. For a duplicate id, Partition is where the original is stored, which may
	// differ from the requested one if the topic has grown since.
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
	Topic *topics.Topic // nil: deleted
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
}

// Counters are the node's counters since its start, and its current queues.
type Counters struct {
	LogFrames, LogBytes uint64           // written to the log
	LogSyncs            latency.Snapshot // durations of the log's fdatasyncs

	ScrubbedBytes uint64 // bytes that the scrub has read in its search for damaged files

	LeaderChanges map[string]uint64 // by group, as seen by this node

	// ForwardsSent is the number of requests that were sent to a leader and are still unanswered.
	// ForwardsWaiting is the number of requests that were not sent yet.
	ForwardsSent, ForwardsWaiting int

	// MessagesDropped counts raft messages that were not sent, because a queue was full or
	// the peer was not connected.
	MessagesDropped uint64

	// These count the UDP packets on the peer port. Three of them count dropped packets:
	// PacketsUntaken if no handler was registered for the packet's kind at that time, PacketsStrange
	// if its kind is unknown, and PacketsNoRoom if the gossip queue was full.
	PacketsSent, PacketsReceived                  uint64
	PacketsUntaken, PacketsStrange, PacketsNoRoom uint64

	// ProbesAsked and ProbesAnswered count requests for clock readings that this node sent
	// and answered.
	ProbesAsked, ProbesAnswered uint64
}
