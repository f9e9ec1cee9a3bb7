// Package storage looks after the files of a node. It writes index files and checkpoints, frees and
// compacts segments, copies data to and from other nodes, finds and repairs damage, and keeps a
// reserve of disk space.
//
// It does not apply entries, decide what expires, or run raft, and it has no goroutine. It sees a
// group only through the interface Replica, and works with any subset of the cluster's groups.
//
// The package keeps these invariants (docs/internals/architecture.md). Their tests run a whole
// engine, in package member:
//
//	D2  A checkpoint is saved only after the log on disk records that all entries in the
//	    checkpoint are committed. The state files are written first, then the manifest of all
//	    groups. Old files are removed last.
//	D7  A node's files contain every live batch of its checkpoint and of all later states. See
//	    outlook.go for the exception.
//
// Start reading at Keeper, then Keeper.settle.
package storage

import (
	"log/slog"
	"slices"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/store"
)

// Keeper does the storage work of one node. This table shows which goroutine calls which methods:
//
//	at startup     Restore, SetAside
//	settle loop    Settle, Waiting, Reclaim, Scrub, ScrubFiles, Checkpointed
//	append loop    Append
//	any goroutine  all others
//
// Its mutexes are leaves: it calls no Replica while it holds one.
type Keeper struct {
	c   Config
	log *wal.WAL

	// These three are set by Restore, and never change afterwards.
	groups []*replica // in ascending order
	shards []*replica // groups without the catalogue
	byID   map[uint64]*replica

	settling  settling   // owned by the settle loop
	scrub     scrubbing  // owned by the settle loop, except for scrub.damages and scrub.read
	reclaim   reclaiming // owned by the settle loop
	transfers transfers  // owned by the settle loop, except for transfers.inbox
	counters  counters
	space     space
}

// Config configures a Keeper.
type Config struct {
	ID     uint64 // this node's raft id
	Start  uint64 // the number of this start of the node
	Layout func() *layout.Layout

	FS   *vfs.Reserve
	Dir  string      // the node's folder
	Meta *store.Meta // its node.json
	Log  *wal.WAL

	// Send sends a message to another node. It must not block.
	Send func(to uint64, m transport.Message)
	// Mono is the clock for timeouts.
	Mono func() time.Duration
	// WakeSettle tells the settle loop to call Settle. It must not block.
	WakeSettle func()
	// Level returns the cluster's feature level.
	Level func() topics.Level
	// AllowLevel must succeed before a state of a level is stored.
	AllowLevel func(topics.Level) error
	// QueueBytes returns how many bytes of requests the leader of one group may queue.
	QueueBytes func() int
	// FullByFault reports whether an injected fault makes FS appear full. It may be nil.
	FullByFault func() bool

	Logger  *slog.Logger
	Limited *slog.Logger // a rate-limited logger, for log lines that peers and clients can trigger

	MemoryBytes   int64         // the cluster's spec.memory
	ScrubInterval time.Duration // how long Scrub takes to read all files once; 0 disables it
	ReadOnly      bool          // Log is read-only, so nothing is repaired
}

// LostError means that the folder lacks entries that the node has acknowledged.
type LostError struct{ Reason string }

func (e *LostError) Error() string { return e.Reason }

// These are the Keeper's keys in node.json. The file also has keys for the checkpoints.
const (
	// indexedKey stores the number of the newest segment that had an index file when the last
	// checkpoint was saved.
	indexedKey = "indexed"
	// snapshotsKey stores, for each group, which snapshot last replaced the group's log.
	snapshotsKey = "snapshots"
	// scrubKey stores the position of the scrub and the list of damaged segments.
	scrubKey = "scrub"
)

// New returns a Keeper. Call Restore next.
func New(c Config) (*Keeper, error) {
	k := &Keeper{c: c, log: c.Log}
	k.settling.damaged = make(map[raftnode.GroupID]string)
	k.transfers.lastID = c.Start << 32
	if err := k.startScrub(); err != nil {
		return nil, err
	}
	return k, nil
}

// Indexed returns the number of the newest segment that had an index file when the last checkpoint
// was saved. It returns 0 if there was none.
func Indexed(meta *store.Meta) (segment uint64, err error) {
	_, err = meta.Get(indexedKey, &segment)
	return segment, err
}

// Snapshots returns the snapshots that have replaced the logs of groups; see wal.Options.
func Snapshots(meta *store.Meta) (list []wal.Snapshot, err error) {
	_, err = meta.Get(snapshotsKey, &list)
	return list, err
}

// hold makes the Keeper look after these replicas.
func (k *Keeper) hold(replicas []Replica) {
	k.groups, k.shards, k.byID = nil, nil, make(map[uint64]*replica)
	for _, r := range replicas {
		g := &replica{Replica: r, id: r.ID()}
		k.groups, k.byID[uint64(g.id)] = append(k.groups, g), g
		if g.isShard() {
			k.shards = append(k.shards, g)
		}
	}
}

// shard returns the replica that stores a stream, or nil if it is not on this node.
func (k *Keeper) shard(s topics.Stream) *replica { return k.byID[uint64(k.c.Layout().GroupOf(s))] }

// copies returns how many replicas a group has in the cluster, including that of this node.
func (k *Keeper) copies(id raftnode.GroupID) int { return len(k.c.Layout().Replicas(id)) }

// alone reports whether no other node has a copy of the data on this one.
func (k *Keeper) alone() bool {
	return !slices.ContainsFunc(k.groups, func(g *replica) bool { return k.copies(g.id) > 1 })
}

func (k *Keeper) nodeName(id uint64) string { return k.c.Layout().Name(id) }

func (k *Keeper) send(to uint64, g *replica, kind transport.Kind, body []byte) {
	k.c.Send(to, transport.Message{Kind: kind, Group: uint64(g.id), Body: body})
}

func (k *Keeper) refuse(from uint64, g raftnode.GroupID, err error) {
	k.c.Limited.Warn("a message was refused", "peer", k.nodeName(from), g.Attr(), "err", err)
}
