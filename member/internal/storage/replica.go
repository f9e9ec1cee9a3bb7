package storage

import (
	"sync/atomic"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/store"
)

// Replica is this node's copy of one raft group, as far as the Keeper needs it. The Keeper calls its
// methods from any goroutine and without a lock, so each one does its own locking.
type Replica interface {
	ID() raftnode.GroupID
	// Status returns the group's status as of the last tick or leader change.
	Status() raftnode.GroupStatus
	// AppliedIndex returns the index of the last applied entry.
	AppliedIndex() uint64
	// Lost returns the index of the checkpoint whose state is damaged and must be fetched, or 0.
	Lost() uint64

	// Restore loads the state from the saved checkpoint. It is called only at startup.
	Restore(from *store.State) error
	// Restored sets the configuration of that checkpoint, and the result of Lost.
	Restored(conf *raftnode.ConfState, lost uint64)
	// Checkpoint returns the changes since the last checkpoint or, if whole is true, the whole state.
	// It returns nil if the replica has no state.
	Checkpoint(whole bool) (*store.GroupState, error)

	// Rewrite asks the raft loop to call raftnode.Host.Rewrite, and does not wait.
	Rewrite(first, segment uint64)

	Messages
	Source
	Receiver
}

// Messages is the index of a shard's messages; see topics.Broker. On the catalogue's replica, the
// Keeper calls only Removed.
type Messages interface {
	Reader() *topics.Reader
	// Seal appends the rows of a segment's index file to rows.
	Seal(segment uint64, rows []topics.StreamRecord) []topics.StreamRecord
	// Unload forgets the batches that are in the index files up to that of segment.
	Unload(segment uint64)
	// Unindexed returns the live batches of the entries first to last that are in no index file.
	Unindexed(first, last uint64) []topics.Located
	FirstLive(topics.Stream) uint64
	// FirstOffsets returns the first offset of each stream, and the applied index at that moment.
	FirstOffsets() (list []topics.StreamRecord, applied uint64)
	// Removed returns a number that changes when messages expire, are replaced by copies, or are deleted.
	Removed() uint64
	// RetryExpiry makes retention examine a stream again.
	RetryExpiry(topics.Stream)
}

// Source is the part of a Replica that serves transfers.
type Source interface {
	// Descent reports whether the replica's history includes a point.
	Descent(topics.Point) topics.Descent
	// Snapshot describes the replica at its applied index, for a transfer that begins at entry first.
	// It takes a checkpoint, unless that index equals saved.
	Snapshot(first, saved uint64) (Snapshot, error)
}

// Snapshot is what a replica had at one moment.
type Snapshot struct {
	Applied, Term uint64
	Conf          []byte            // see raftnode.EncodeConf
	Checkpoint    *store.GroupState // nil if none was taken
	Removed       uint64            // see Messages.Removed
	Unindexed     []topics.Located  // see Messages.Unindexed
}

// Receiver is the part of a Replica that takes the data of transfers.
type Receiver interface {
	// Replayed reports whether the entries that were committed when the node started are applied.
	Replayed() bool
	// SentPoint returns the point of the last applied entry, and PointAt that of any applied entry.
	// Both return the zero Point if other nodes could not check it.
	SentPoint() topics.Point
	PointAt(index uint64) topics.Point
	// CheckBatches and CheckSnapshot return an error if the data from a node contradicts the state.
	CheckBatches(from uint64, batches []topics.StreamRecord) error
	CheckSnapshot(from uint64, state State) error
	// Stage decodes the records of a snapshot, without changing the replica.
	Stage(next func() (key, value []byte, err error)) (State, error)

	// Stop and Restart ask the raft loop to stop and restart the group, and do not wait. Running is
	// false from the call of Stop until the group runs again.
	Stop()
	Restart()
	Running() bool
	Stopped() bool
	// ReleaseDedup frees the ids and producers of a stopped shard, to make room for a snapshot's.
	ReleaseDedup()
	// Install replaces the state of a stopped group, and notifies its watchers.
	Install(state State, conf *raftnode.ConfState)
}

// State is a decoded snapshot: a *topics.Catalogue or a *topics.StagedBroker.
type State interface {
	Applied() (index, term uint64)
	Level() topics.Level
	Descent(topics.Point) topics.Descent
}

// replica is a Replica with what the Keeper knows about it.
type replica struct {
	Replica
	id      raftnode.GroupID
	catchUp *catchUp // nil if the group needs no snapshot; owned by the settle loop
	lookout lookout  // owned by the settle loop
	stall   stall    // owned by the settle loop
	// dropped is set each time this node drops a raft message because its disk is full. It is the
	// index of the first entry in that message that contains a publish.
	dropped atomic.Uint64
	fetched atomic.Int64 // see Keeper.LastFetched
}

func (g *replica) isShard() bool { return g.id != raftnode.Catalogue }
