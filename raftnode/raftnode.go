// Package raftnode runs the raft groups of one node: it orders entries, makes them
// durable on a majority, and delivers them to be applied.
//
// A Host contains all groups of a node, and has one value of type core for each. Host and core are
// state machines that use no goroutines, locks, clocks, disk or network. The caller (a node's raft
// loop, or a simulation) passes inputs one at a time (Tick, Receive, Appended, Applied, Wake,
// ReadIndex, …), and then calls Next until there is no more output. The output consists of messages
// to send, one append to the log, entries to apply, and results of reads. The same inputs give the
// same outputs, except for raft's election jitter, which comes from crypto/rand.
//
// A node has at most one outstanding append, which contains the records of all groups (group
// commit). While a group has a record in the append, it takes no further Ready (raft's batch of
// pending work), but it still processes messages and ticks. The longer an append takes, the more
// work collects for the next one, so appends grow automatically when the disk is slow.
//
// Invariants, each with a test of the same name:
//
//	D1: nothing that depends on a write is sent before the write is durable. MsgApp,
//	    MsgHeartbeat and MsgPreVote depend on none and are sent at once; the other
//	    messages of a Ready wait for its append. See leavesAtOnce.
//	OneAppend: at most one append is outstanding, and each group proposes at most one
//	    entry between two appends.
//	Bounded: the size of delivered but unapplied entries is limited.
//	FreshReads: every read index is requested with a unique context, also across
//	    restarts of the node.
//
// The configuration of a group is part of its log. A change of the configuration takes effect on a
// node when its entry is committed there, which may be before the entry is applied; see
// core.changeConf.
//
// Package topics defines the content of entries, raftnode/wal handles the files, raftnode/transport
// handles the connections, and member has the loops that call the Host. Start reading at Host.Next.
package raftnode

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// GroupID identifies a raft group: 0 is the catalogue, shard s has s+1.
type GroupID uint64

// Catalogue is the group that stores the list of topics and the placement of their partitions.
const Catalogue GroupID = 0

// Shard returns the group of data shard s, counted from 0.
func Shard(s int) GroupID { return GroupID(s) + 1 }

// String returns "catalogue" or the number of the shard.
func (g GroupID) String() string {
	if g == Catalogue {
		return "catalogue"
	}
	return strconv.FormatUint(uint64(g)-1, 10)
}

// Name returns the group's name for use in error messages and other text: "catalogue" or "shard 0".
func (g GroupID) Name() string {
	if g == Catalogue {
		return "catalogue"
	}
	return "shard " + g.String()
}

// Attr returns the group's log attribute: group=catalogue or shard=0.
func (g GroupID) Attr() slog.Attr {
	if g == Catalogue {
		return slog.String("group", g.String())
	}
	return slog.String("shard", g.String())
}

// Role is a node's role in a group.
type Role uint8

// The roles. A node that is in raft's pre-vote phase counts as a Candidate.
const (
	Follower Role = iota
	Candidate
	Leader
)

// String returns the role's name in lower case.
func (r Role) String() string {
	switch r {
	case Leader:
		return "leader"
	case Candidate:
		return "candidate"
	}
	return "follower"
}

// ErrNoLeader is the result of a read if this node knows no leader.
var ErrNoLeader = errors.New("raftnode: the group has no leader")

// ErrReadDropped is the result of a read whose request or response was lost: the leader or the
// term changed, or there was no response within Config.ReadTicks.
var ErrReadDropped = errors.New("raftnode: the read index was not confirmed; try again")

// ErrBusy is the result of a read if too many reads are already waiting in the group.
var ErrBusy = errors.New("raftnode: too many reads are waiting in the group")

// ErrLost means that the log lacks entries that this node has acknowledged. The replica must
// not vote.
var ErrLost = errors.New("entries are lost")

// ErrOthersLost is an ErrLost caused by the other nodes: their logs conflict with entries that are
// committed on this node. This node may hold the last copy of those entries.
var ErrOthersLost = fmt.Errorf("%w on a majority of the nodes", ErrLost)

// ErrElected means that this node was elected although it lacks committed entries. That can happen
// if one of the nodes that voted for it had lost acknowledged entries. The elected node must
// restart.
var ErrElected = errors.New("this node was elected, but lacks committed entries")

// MaxEntryBytes is the maximum size of an entry's data. It leaves room for the headers of a
// frame between nodes and of an append.
const MaxEntryBytes = 32 << 20

// Proposer provides the entries that a group's leader proposes.
type Proposer interface {
	// NextEntry returns the data of the next entry, or nil if there is none. It is called only if
	// this node leads the group in this term, has applied all entries of earlier terms, and has no
	// outstanding append for the group. At most one entry is proposed per append, so the entry should
	// combine all waiting requests, up to MaxEntryBytes.
	//
	// The Host owns the result, and proposes it at most once in this term. If the term ends first,
	// the entry is dropped, and the senders of its requests have to retry with the next leader.
	NextEntry(term uint64) []byte
}

// Config configures a Host. Fields without a default are required.
type Config struct {
	// ID is this node's raft id. If the id is not in a group's configuration, or is only a learner in
	// it, this node receives the group's entries, but does not campaign.
	ID uint64
	// Conf returns the configuration in a group's checkpoint, or the initial configuration if there
	// is no checkpoint. It must be the configuration that was in effect at the index that Applied
	// returns. The configuration also determines which voter should lead. If the n voters are sorted
	// by node number, group g prefers the voter at position g % n, counted from 0. The group's second
	// choice is the next voter in that order, and so on.
	Conf func(GroupID) *ConfState
	// Groups are the groups of this node, without duplicates.
	Groups []GroupID
	// Log is the node's recovered log.
	Log *wal.WAL
	// Proposer returns the Proposer of a group, or nil if it has none.
	Proposer func(GroupID) Proposer
	// Applied returns the index up to which a group's state was restored from its checkpoint. The
	// Host delivers only the entries after that index. Default: 0 for all groups. If the index is
	// higher than the log's commit index, the Host raises the commit index to it. If the index is
	// beyond the end of the log, entries are missing and New fails.
	Applied func(GroupID) uint64
	// Stateless reports whether this node has lost a group's applied state. If so, the node still
	// votes and stores the group's entries, but it neither applies them nor campaigns. Default:
	// false.
	Stateless func(GroupID) bool
	// CommitAll makes every entry in the log count as committed. It is for reading the log of a node
	// whose cluster is lost: the Host must not write, and must not exchange messages.
	CommitAll bool
	// Incarnation must be unique for each start of the node, and not 0. It is part of the context
	// that identifies a read index request, so that a late answer to a request from before a restart
	// is not used for a new request.
	Incarnation uint64
	// Committed returns an index up to which other nodes have reported a group's log as committed, or
	// 0 if none is known. The result may increase at any time. Every valid leader has the entry at
	// that index. So this node does not campaign while it lacks that entry, and does not vote for
	// candidates that lack it.
	Committed func(GroupID) uint64
	// Damaged is called when a follower needs an entry that is damaged in this node's log. It may
	// be nil.
	Damaged func(error)
	// Full reports whether this node's disk is full. If so, the node transfers the leadership of each
	// of its groups to an up-to-date voter that has disk space, if there is one. Default: false.
	Full func() bool
	// Logger receives raft's own log messages. Default: none. The Host does not log.
	Logger *slog.Logger

	// ElectionTicks is the election timeout. A follower campaigns if it has not heard from its leader
	// for that many ticks, and a leader steps down if it has not heard from a majority. Default: 10.
	// HeartbeatTicks is the number of ticks between heartbeats. Default: 1.
	ElectionTicks, HeartbeatTicks int
	// ReadTicks is how long a ReadIndex waits for the leader's response. Default: ElectionTicks.
	ReadTicks int
	// MaxApplyBytes limits the total size of a group's entries that were delivered in Output.Apply
	// but are not applied yet. Default: 8 MiB. Entries beyond the limit are read from the log again
	// later, so a smaller value saves memory, and a larger one saves reads.
	MaxApplyBytes uint64

	// Only tests set the following fields.

	// spreadTicks is how long the preferred voter (see Conf) must have been ready to lead before the
	// current leader transfers the leadership to it. Default: 3 x ElectionTicks.
	spreadTicks int

	// maxMessageBytes limits the total size of the entries in one message, and of the committed
	// entries in one Ready. A single entry may be larger. Default: 1 MiB.
	maxMessageBytes uint64
	// maxInflightBytes limits the total size of the unacknowledged entries that one group has sent to
	// one follower. Default: 4 MiB.
	maxInflightBytes uint64
	// maxUncommittedBytes limits the total size of a leader's uncommitted entries. Default: 64 MiB.
	maxUncommittedBytes uint64
}

// RaftMessage is raft's message type, for packages that only forward messages.
type RaftMessage = raftpb.Message

// Message is a raft message to another node.
type Message struct {
	To    uint64
	Group GroupID
	Raft  *RaftMessage
}

// Entry is a committed entry. Data must not be modified; it is nil for the empty entry at the
// start of a term. Pos is the position of the data in the log.
//
// If the entry changes the configuration, Conf is the new configuration, encoded by EncodeConf, and
// Data is nil. Otherwise Conf is nil. The caller must store the latest Conf in its checkpoints; see
// Config.Conf.
type Entry struct {
	Index, Term uint64
	Data        []byte
	Pos         wal.Pos
	Conf        []byte
}

// Apply is a run of committed entries of one group, to be applied in order. Call Host.Applied
// afterwards.
type Apply struct {
	Group   GroupID
	Entries []Entry
	// Replicas is the number of voters. Synced is the number of voters that are known to have the
	// last of Entries on disk. Both are 0 if this node is not the leader.
	Synced, Replicas int
}

// Read is the result of a ReadIndex. If Err is nil, the read may be served as soon as the node
// has applied Index. Otherwise, retry when the group has a leader.
type Read struct {
	Group GroupID
	Ctx   uint64
	Index uint64
	Err   error
}

// State is this node's state in a group.
type State struct {
	Group  GroupID
	Role   Role
	Leader uint64 // 0: unknown
	Term   uint64
	Commit uint64 // the commit index when the state was reported
	// Proposing is set if this node is the leader, has applied all entries of earlier terms, and
	// takes entries from its Proposer.
	Proposing bool
}

// Output is what the caller of a Host has to do.
type Output struct {
	// Send lists the messages to send now. Raft tolerates loss and reordering.
	Send []Message
	// Append lists the records to write in a single append. Call Appended when they are durable. At
	// most one append is outstanding. If an append fails, the process must exit.
	Append []wal.Record
	// Apply lists the entries to apply, in order within each group.
	Apply []Apply
	// Reads are the results of ReadIndex.
	Reads []Read
	// States are the new states of groups whose Role, Leader, Term or Proposing field changed.
	States []State
	// Elections are the changes in States that are elections whose cause this node knows.
	Elections []Election
	// Stopped are the groups for which Host.Stop is complete.
	Stopped []GroupID
	// Held is set if the Host is delaying messages that carry only a new commit index. It delays them
	// because a message with entries often follows and makes them unnecessary. If Held is set, call
	// Release 1 ms later. A delayed message is sent by the second call of Release at the latest, so
	// it waits at most 2 ms. Tick sends all delayed messages.
	Held bool
	// Drained is set when TransferAll is complete: this node has handed over the leadership of all
	// its groups. A group is ignored if too few of its other voters are available to elect a
	// leader.
	Drained bool
}

// GroupStatus is the status of a group for display.
type GroupStatus struct {
	Group   GroupID
	Role    Role
	Leader  uint64 // 0: unknown
	Term    uint64
	Commit  uint64
	Applied uint64 // last applied index
	Last    uint64 // last index in this node's log
	Synced  uint64 // last index known to be on this node's disk; 0 unless this node is the leader
	// Released is the last index that this node has applied and that raft also counts as applied.
	// The node no longer needs the entries up to this index for itself, only to send them to
	// followers.
	Released uint64
	// NeedsSnapshot is 0 unless this replica needs a snapshot to continue. In that case it is the
	// lowest index that the snapshot may have.
	NeedsSnapshot uint64
	// NoSpace is set if the leader reports that the group is short of disk space. That is the case if
	// at least one voter's disk is full, and the available voters with space do not form a majority.
	// The group's Proposer should then return only small entries.
	NoSpace bool
	// Voters and Learners are the configuration that this node knows. They must not be modified.
	Voters, Learners []uint64
	// Outgoing are the previous voters while the configuration is joint. It must not be modified.
	Outgoing []uint64
	// ConfIndex is the entry that made this configuration, or 0 if the group started with it.
	ConfIndex uint64
	// Peers are the other members, sorted by id. It is empty unless this node is the leader.
	Peers []PeerStatus
}

// PeerStatus is the leader's view of another member of the group.
type PeerStatus struct {
	ID      uint64
	Match   uint64 // last index known to be on the member's disk
	Active  bool   // the member has sent a message recently
	Full    bool   // the member's disk is full
	Learner bool   // the member receives the entries, but does not vote
}
