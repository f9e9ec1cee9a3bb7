package storage

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/store"
)

// catchUp brings a replica up to date with data from another node, the source. This is necessary if
// the leader has freed entries that the replica still needs, or if the replica's checkpoint is
// damaged. A catch-up has three steps:
//
//  1. The node fetches the batches that are not in its index files, one range of entries at a time.
//     After a restart, it resumes after the last complete range. Readers still see the old state.
//  2. The last range ends at the source's applied index. The node fetches a snapshot of the state
//     at that index, and writes it to a state file.
//  3. The node stops the group, makes that file the group's checkpoint, and restarts the
//     group.
//
// The replica keeps voting, except during step 3.
type catchUp struct {
	fetcher
	info     topics.SnapshotInfo
	snapshot *store.Incoming // nil before its first chunk
	state    State           // set once the whole snapshot is decoded
	conf     *raftnode.ConfState
}

// abort removes the files of an incomplete range, and of a snapshot that is not installed.
func (c *catchUp) abort() {
	c.fetcher.abort()
	if c.snapshot != nil {
		c.snapshot.Abort()
	}
}

const (
	// maxSnapshotBytes limits the size of a received snapshot.
	maxSnapshotBytes = 4 << 30
	// largeSnapshotBytes is the size from which the previous state is worth a garbage collection.
	largeSnapshotBytes = 8 << 20
)

// catchUp does the next step for a group that needs a snapshot.
func (k *Keeper) catchUp(g *replica) (busy bool, err error) {
	if !g.Running() {
		return false, nil // until the group runs again, what g.Status says about it is outdated
	}
	c, needs := g.catchUp, g.Status().NeedsSnapshot
	switch {
	case needs == 0:
		k.endCatchUp(g)
		return false, nil
	case c == nil && !g.Replayed():
		return false, nil
	case c == nil:
		k.c.Logger.Info("fetching messages and a snapshot from other nodes", g.id.Attr(), "index", needs)
		c = &catchUp{fetcher: fetcher{g: g}}
		g.catchUp = c
		g.fetched.Store(int64(k.c.Mono()))
		k.nextRange(c)
	case c.state != nil:
		return k.beginInstall(c), nil
	case k.lookAhead(c):
		return false, nil
	case c.chunk != nil && len(c.chunk.Batches) > 0 && !k.mayFetch(g):
		// There is no disk space for the chunk. Fetch the whole range again later, when some of its
		// batches may have expired.
		g.lookout.starved = true
		k.nextRange(c)
		c.due = k.c.Mono() + fetchTimeout
		return false, nil
	}
	chunk, failed := k.poll(&c.fetcher)
	if chunk == nil {
		// If failed is set, the fetcher has moved to another source. Normally, start over after the
		// last complete range, because the new source cannot continue a partly received snapshot.
		// But it can continue a partly stored range of batches (c.store). Give up such a range only
		// after all sources have failed.
		if failed && (c.store == nil || c.failures > k.copies(g.id)) {
			k.nextRange(c)
		}
		return failed, nil
	}
	if c.fetch.Snapshot {
		err = k.receiveSnapshot(c, chunk)
	} else {
		err = k.receiveRange(c, chunk)
	}
	if err != nil {
		k.nextRange(c)
		c.due = k.c.Mono() + fetchTimeout
		return false, err
	}
	g.fetched.Store(int64(k.c.Mono()))
	return true, nil
}

// LastFetched returns the time (Config.Mono) at which this node last made progress in fetching a
// snapshot of a group. It returns 0 if no snapshot is needed.
func (k *Keeper) LastFetched(id raftnode.GroupID) time.Duration {
	if g := k.byID[uint64(id)]; g != nil {
		return time.Duration(g.fetched.Load())
	}
	return 0
}

func (k *Keeper) endCatchUp(g *replica) {
	if c := g.catchUp; c != nil {
		c.abort()
		g.catchUp = nil
		g.fetched.Store(0)
	}
}

// nextRange discards any incomplete range or snapshot, and prepares the request for the next range.
// That range begins after the last entry that this node's index files cover.
func (k *Keeper) nextRange(c *catchUp) {
	c.abort()
	stored := k.log.Group(uint64(c.g.id)).Stored()
	if planted.Bug == planted.TransferFromApplied {
		stored.Through = max(stored.Through, c.g.AppliedIndex())
	}
	*c = catchUp{fetcher: c.fetcher}
	c.chunk = nil // drop any response for the previous range
	c.fetch = topics.Fetch{First: stored.Through + 1, MinIndex: max(stored.AsOf, c.g.Status().NeedsSnapshot), Point: c.g.SentPoint()}
}

// receiveRange stores a chunk of batches.
func (k *Keeper) receiveRange(c *catchUp, chunk *topics.Chunk) error {
	if err := k.write(&c.fetcher, chunk); err != nil || chunk.More {
		return err
	}
	complete := c.store
	// Clear c.store so that c.abort does not remove the segment. Even if Commit returns an error,
	// the manifest may already list the segment.
	c.store = nil
	if err := k.log.Commit(wal.Change{Add: []*wal.Store{complete}, AsOf: map[uint64]uint64{complete.Group: c.asOf}}); err != nil {
		if errors.Is(err, syscall.ENOSPC) && k.log.Group(complete.Group).Stored().Through < complete.Last {
			complete.Abort()
		}
		return err
	}
	if c.info = chunk.Snapshot; c.info.Term != 0 {
		c.fetch.Snapshot = true
	} else {
		k.nextRange(c)
	}
	return nil
}

// receiveSnapshot adds a chunk to the snapshot, and decodes it after the last one. It returns only
// errors of the disk.
func (k *Keeper) receiveSnapshot(c *catchUp, chunk *topics.Chunk) (err error) {
	if c.snapshot == nil {
		if c.snapshot, err = k.settling.state.ReceiveSnapshot(uint64(c.g.id), k.c.Level()); err != nil {
			return err
		}
	}
	c.fetch.Offset += uint64(len(chunk.Data))
	if err = c.snapshot.Write(chunk.Data); err == nil && (!chunk.More || c.fetch.Offset >= maxSnapshotBytes) {
		err = k.decodeSnapshot(c)
	}
	if errors.Is(err, topics.ErrMalformed) {
		k.refuse(c.source, c.g.id, fmt.Errorf("snapshot: %w", err))
		k.nextRange(c)
		k.changeSource(&c.fetcher)
		return nil
	}
	return err
}

// decodeSnapshot sets c.state and c.conf. If the snapshot is invalid, the error is
// topics.ErrMalformed.
func (k *Keeper) decodeSnapshot(c *catchUp) (err error) {
	if c.conf, err = raftnode.DecodeConf([]byte(c.info.Conf)); err != nil {
		return fmt.Errorf("%w: %w", topics.ErrMalformed, err)
	}
	if err := c.snapshot.Finish(c.info.Sum); err != nil {
		return err
	}
	err = c.snapshot.Restore(func(next func() (key, value []byte, err error)) (err error) {
		c.state, err = c.g.Stage(next)
		return err
	})
	if err != nil {
		return err
	}
	if index, term := c.state.Applied(); index != c.fetch.Last || term > c.info.Term {
		return fmt.Errorf("%w: it ends at entry %d of term %d, which was not requested", topics.ErrMalformed, index, term)
	}
	return nil
}

// outdated reports whether a snapshot is too old to install: it is older than this replica's state,
// or it refers to batches that this replica has skipped or freed.
func (k *Keeper) outdated(c *catchUp) bool {
	stored := k.log.Group(uint64(c.g.id)).Stored()
	return c.fetch.Last < max(stored.AsOf, c.g.lookout.asOf, stored.Through, c.g.Lost(), c.g.AppliedIndex()+1)
}

// installable reports whether a snapshot can be installed now, and whether the log contains the
// snapshot's last entry.
//
// Before installing, this node must have synced to disk a raft term at least as high as the
// source's term. Otherwise it could acknowledge the snapshot's index to the leader of an earlier
// term, whose entries differ from those in the snapshot. If the log has the snapshot's last entry,
// the log is kept, because this node may have acknowledged later entries. In that case the commit
// index on disk must also have reached the snapshot's last entry, as for any checkpoint (invariant
// D2 in docs/internals/architecture.md).
func (k *Keeper) installable(c *catchUp) (ok, inLog bool) {
	log := k.log.Group(uint64(c.g.id))
	index, term := c.state.Applied()
	own, err := log.Term(index)
	inLog = err == nil && own == term
	return log.Durable().GetTerm() >= c.info.Term && (!inLog || raftnode.CanCheckpoint(k.log, c.g.id, index)), inLog
}

// continues reports whether a snapshot includes the entries that this replica has applied.
func (k *Keeper) continues(c *catchUp) bool {
	err := c.g.CheckSnapshot(c.source, c.state)
	if err != nil {
		k.refuse(c.source, c.g.id, fmt.Errorf("snapshot: %w", err))
	}
	return err == nil
}

// beginInstall stops the group if its snapshot can be installed.
func (k *Keeper) beginInstall(c *catchUp) (busy bool) {
	if k.outdated(c) {
		k.nextRange(c)
		return true
	}
	if ok, _ := k.installable(c); ok && k.settling.taken == nil {
		k.transfers.installing = c
		c.g.Stop()
	}
	return false
}

// install installs the snapshot when its group has stopped, and restarts the group.
func (k *Keeper) install() (busy bool, err error) {
	c := k.transfers.installing
	g := c.g
	if !g.Stopped() {
		return false, nil
	}
	// Repeat the checks of beginInstall, because the group may have advanced before it stopped.
	if ok, inLog := k.installable(c); ok && !k.outdated(c) && k.continues(c) {
		if err = k.saveSnapshot(c, inLog); err == nil {
			if err := k.replaceState(c); err != nil {
				return false, fmt.Errorf("cannot load the snapshot of %s: %w", g.id.Name(), err)
			}
		} else if !errors.Is(err, syscall.ENOSPC) {
			return false, err // the snapshot may be on disk, so the group must not continue without it
		}
	}
	k.transfers.installing = nil
	k.endCatchUp(g)
	g.Restart()
	return true, err
}

// saveSnapshot saves the snapshot's state as the group's checkpoint. If the log lacks the
// snapshot's last entry, the same write to node.json also discards the group's log.
func (k *Keeper) saveSnapshot(c *catchUp, inLog bool) error {
	if err := k.c.AllowLevel(c.state.Level()); err != nil {
		return err
	}
	if err := c.snapshot.SetLevel(c.state.Level()); err != nil {
		return err
	}
	id := uint64(c.g.id)
	snapshots, err := Snapshots(k.c.Meta)
	if err != nil {
		return err
	}
	log := k.log.Group(id)
	snapshot := log.NewSnapshot(c.state.Applied())
	if !inLog && planted.Bug != planted.SnapshotNotSaved {
		snapshots = append(slices.DeleteFunc(snapshots, func(s wal.Snapshot) bool { return s.Group == id }), snapshot)
	}
	if err := k.settling.state.Install(c.snapshot, snapshot.Index, []byte(c.info.Conf), map[string]any{snapshotsKey: snapshots}); err != nil {
		return fmt.Errorf("cannot save the snapshot of %s: %w", c.g.id.Name(), err)
	}
	if !inLog {
		log.Restore(snapshot)
	}
	return nil
}

// replaceState gives the new state to the replica.
func (k *Keeper) replaceState(c *catchUp) error {
	g := c.g
	if err := c.complete(); err != nil {
		return err
	}
	g.Install(c.state, c.conf)
	k.counters.update(func(s *nodestatus.Storage) { s.Snapshots++ })
	k.c.Logger.Info("installed a snapshot", g.id.Attr(), "index", c.fetch.Last, "from", k.nodeName(c.source))
	if file, ok := k.settling.damaged[g.id]; ok {
		delete(k.settling.damaged, g.id)
		k.counters.repaired(file)
	}
	return nil
}

// complete loads the ids and producers of a shard's snapshot, after it has freed the previous ones.
func (c *catchUp) complete() error {
	staged, ok := c.state.(*topics.StagedBroker)
	if !ok {
		return nil
	}
	c.g.ReleaseDedup()
	if c.snapshot.Size() >= largeSnapshotBytes {
		runtime.GC() // the table of ids is one allocation, which would not wait for the collector
	}
	return c.snapshot.Restore(staged.Complete)
}
