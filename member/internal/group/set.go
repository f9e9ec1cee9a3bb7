package group

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/member/internal/layout"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// ElectionTicks is the number of ticks in an election timeout.
	ElectionTicks = 10
	// RequestTimeout is the default timeout of a request.
	RequestTimeout = 10 * time.Second
)

// Options is what the groups of a node share. All functions must be set.
type Options struct {
	ID      uint64                   // this node's raft id
	Session topics.ForwardingSession // identifies this start of the node
	// Layout returns the current layout. It is called with a group's lock held.
	Layout func() *layout.Layout
	// FoundingLevel is the feature level with which the cluster was formed.
	FoundingLevel topics.Level
	Log           *wal.WAL
	Transport     transport.Transport

	// Reference and Raw are the clocks of topics.LeaderOptions. Mono is the clock for timeouts.
	Reference func() (us, eps int64)
	Raw       func() (elapsed time.Duration, epoch uint32)
	Mono      func() time.Duration
	// Wake tells the raft loop to call Set.Flush. WakeSettle is called when a replica has stopped,
	// and at each tick while it needs a snapshot. Neither may block.
	Wake, WakeSettle func()
	Logger           *slog.Logger
	// Limited is a rate-limited logger, for log lines that peers and clients can trigger.
	Limited *slog.Logger

	DedupIDs uint64
	// Retention applies to topics that set no limits of their own.
	Retention topics.Retention
	// These limits are in bytes, for each group. WindowBytes is for the requests that this node has
	// sent to the leader, RequestBytes for all its unanswered requests, and QueueBytes for the
	// requests that it has to propose.
	WindowBytes, RequestBytes, QueueBytes int

	// Met returns the start number of a peer's latest connection, or 0. It is called with a group's
	// lock held.
	Met func(peer uint64) uint64
	// CheckSession returns an error if a peer must not send requests of a session.
	CheckSession func(peer uint64, s topics.ForwardingSession) error
	// MayRaise is topics.LeaderOptions.MayRaise.
	MayRaise func(topics.Raise) bool
	// CheckRead returns an error if Set.Barrier would wait in vain for a group.
	CheckRead func(id raftnode.GroupID, c wire.Consistency, index uint64) error
	// ReadFailed gets the error of a read from the log, and returns the error to report.
	ReadFailed func(raftnode.GroupID, error) error
	// LastFetched returns when a replica last made progress in fetching a snapshot, or 0 if it needs
	// none.
	LastFetched func(raftnode.GroupID) time.Duration
	// ConfChanged is called with a group's lock held when its configuration has changed. It may be nil.
	ConfChanged func()
	// CatalogueChangedLocked is called when the catalogue's state has changed, before its group is
	// unlocked.
	CatalogueChangedLocked func(*topics.Catalogue)
	// CatalogueApplied is called when the catalogue has applied entries, before their requests are
	// answered. No lock is held.
	CatalogueApplied func([]topics.Outcome)
	// CatalogueReplaced is called instead when the catalogue has installed a snapshot.
	CatalogueReplaced func()
	// PartitionChanged is topics.Expiry.Checked for all shards. It may be nil.
	PartitionChanged func(topics.Stream)
}

// Set has the groups of a node. Any goroutine may call its methods, unless they say otherwise. The
// slices that they return must not be modified.
type Set struct {
	o        Options
	senders  []*Sender                              // indexed by raftnode.GroupID
	replicas []*Replica                             // sorted by id. Invariant: the first one is the catalogue
	status   atomic.Pointer[[]raftnode.GroupStatus] // in the order of replicas
	// diverged is set if this node's data differs from that of a majority.
	diverged atomic.Pointer[topics.DivergedError]
	// forked is set if a majority has lost entries that are committed on this node.
	forked atomic.Pointer[error]
}

// NewSet creates a Sender for each group of the layout, and a Replica with an empty state for each
// group that this node holds. Restore the checkpoints next, then call Start and SetStatus.
func NewSet(o Options) (*Set, error) {
	s, l := &Set{o: o}, o.Layout()
	for _, id := range l.Groups() {
		s.senders = append(s.senders, newSender(s, id))
	}
	for _, id := range l.Held() {
		g, err := newReplica(s.senders[id], len(s.replicas), &raftnode.ConfState{Voters: slices.Clone(l.Founders(id))})
		if err != nil {
			return nil, err
		}
		s.replicas = append(s.replicas, g)
	}
	return s, nil
}

// Start prepares the restored replicas for use. It calls saw for the session of each command that it
// finds among the entries that are not applied yet.
func (s *Set) Start(saw func(topics.ForwardingSession)) error {
	s.o.CatalogueChangedLocked(s.Catalogue().catalogue)
	for _, g := range s.replicas {
		g.closed.announced = g.sm.LastStamp().TS // no need to notify watchers: there are none yet
		if err := g.readAhead(saw); err != nil {
			return err
		}
	}
	return nil
}

// Get returns this node's replica of a group, or nil if it has none.
func (s *Set) Get(id raftnode.GroupID) *Replica {
	if g := s.Sender(id); g != nil {
		return g.replica
	}
	return nil
}

// All returns this node's replicas, sorted by id.
func (s *Set) All() []*Replica { return s.replicas }

// Of returns this node's replica of the shard that stores a stream, or nil if it has none.
func (s *Set) Of(stream topics.Stream) *Replica { return s.SenderOf(stream).replica }

// Catalogue returns the replica of the catalogue, which every node has.
func (s *Set) Catalogue() *Replica { return s.replicas[0] }

// Shards returns all replicas except that of the catalogue.
func (s *Set) Shards() []*Replica { return s.replicas[1:] }

// Sender returns the Sender of a group, or nil if the cluster has no such group.
func (s *Set) Sender(id raftnode.GroupID) *Sender {
	if id >= raftnode.GroupID(len(s.senders)) {
		return nil
	}
	return s.senders[id]
}

// SenderOf returns the Sender of the shard that stores a stream.
func (s *Set) SenderOf(stream topics.Stream) *Sender { return s.senders[s.o.Layout().GroupOf(stream)] }

// Senders returns the Senders of all groups of the cluster, sorted by id.
func (s *Set) Senders() []*Sender { return s.senders }

// SetStatus publishes the status of the replicas, which must be in the order of All.
func (s *Set) SetStatus(status []raftnode.GroupStatus) { s.status.Store(&status) }

// Status returns what was last passed to SetStatus.
func (s *Set) Status() []raftnode.GroupStatus { return *s.status.Load() }

// Level returns the cluster's feature level, according to this node's copy of the catalogue.
func (s *Set) Level() topics.Level {
	g := s.Catalogue()
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(g.sm.Level(), s.o.FoundingLevel)
}

// Err returns an error if this node's data is not that of the majority. The process must then exit.
func (s *Set) Err() error {
	if err := s.forked.Load(); err != nil {
		return *err
	}
	if err := s.diverged.Load(); err != nil {
		return err
	}
	return nil
}

// Tick advances the timers of all groups. Only the raft loop may call it, ElectionTicks times per
// election timeout. now is the time on Options.Mono.
func (s *Set) Tick(now time.Duration, draining bool) {
	reference, _ := s.o.Reference()
	for _, g := range s.senders {
		g.tick(now, reference, draining)
	}
}

// SetWindowBytes replaces the limit Options.WindowBytes. It may be called from any goroutine.
func (s *Set) SetWindowBytes(bytes int) {
	for _, g := range s.senders {
		g.mu.Lock()
		g.forward.SetWindowBytes(bytes)
		g.mu.Unlock()
	}
}

// Host is the part of raftnode.Host that a Set uses.
type Host interface {
	Wake(raftnode.GroupID)
	ReadIndex(g raftnode.GroupID, ctx uint64)
	Stop(raftnode.GroupID)
	Rewrite(g raftnode.GroupID, first, segment uint64)
	Restart(raftnode.GroupID) error
	Status() []raftnode.GroupStatus
}

// Flush sends this node's queued requests to the leaders. It also tells the host which groups have
// entries to propose, and which have reads that wait for a read index. Only the raft loop may call it.
func (s *Set) Flush(host Host) {
	for _, g := range s.senders {
		if g.dirty.Swap(false) {
			g.flush(host)
		}
	}
}

// Resend makes this node send its unanswered requests again in each group that peer leads. The
// requests may have been lost when the connection to peer broke.
func (s *Set) Resend(peer uint64) {
	for _, g := range s.senders {
		g.mu.Lock()
		if g.state.Leader == peer {
			g.forward.Broken()
			g.dirty.Store(true)
		}
		g.mu.Unlock()
	}
}

// Lamport returns the highest Lamport value in this node's groups.
func (s *Set) Lamport() (n uint64) {
	for _, g := range s.replicas {
		g.mu.Lock()
		n = max(n, g.sm.LastStamp().Lamport)
		g.mu.Unlock()
	}
	return n
}

// LastStart returns the latest start of a node that a group has recorded, or 0.
func (s *Set) LastStart(raftID uint64) (start uint64) {
	for _, g := range s.replicas {
		g.mu.Lock()
		start = max(start, g.sm.LastStart(raftID))
		g.mu.Unlock()
	}
	return start
}

func (s *Set) nodeName(id uint64) string { return s.o.Layout().Name(id) }
func (s *Set) nodeNames(ids []uint64) []string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = s.nodeName(id)
	}
	return names
}
