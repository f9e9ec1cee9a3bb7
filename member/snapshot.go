package member

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"syscall"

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
	state    stateMachine    // set once the whole snapshot is decoded: a Catalogue or a StagedBroker
	conf     *raftnode.ConfState
}

// abort removes the files of an incomplete range, and of a snapshot that is not installed.
func (c *catchUp) abort() {
	c.fetcher.abort()
	if c.snapshot != nil {
		c.snapshot.Abort()
	}
}

// To install a snapshot, a group is stopped and restarted. These are the phases that it passes
// through. The settle loop requests the stop by setting phaseStop, and the restart by setting
// phaseRestart. The raft loop carries out these requests, and sets the other phases.
const (
	phaseRunning = iota
	phaseStop
	phaseStopping
	phaseStopped
	phaseRestart
)

const (
	// maxSnapshotBytes limits the size of a received snapshot.
	maxSnapshotBytes = 4 << 30
	// largeSnapshotBytes is the size from which the previous state is worth a garbage collection.
	largeSnapshotBytes = 8 << 20
)

// catchUp does the next step for a group that needs a snapshot.
func (e *Engine) catchUp(g *group) (busy bool, err error) {
	if g.phase.Load() != phaseRunning {
		return false, nil // until the group runs again, what e.Status says about it is outdated
	}
	c, needs := e.transfers.catchUps[g.id], e.Status()[g.id].NeedsSnapshot
	switch {
	case needs == 0:
		e.endCatchUp(g)
		return false, nil
	case c == nil && !e.replayed(g):
		return false, nil
	case c == nil:
		e.c.Logger.Info("fetching messages and a snapshot from other nodes", g.id.Attr(), "index", needs)
		c = &catchUp{fetcher: fetcher{g: g}}
		e.transfers.catchUps[g.id] = c
		g.fetched.Store(int64(e.c.Mono()))
		e.nextRange(c)
	case c.state != nil:
		return e.beginInstall(c), nil
	case e.lookAhead(c):
		return false, nil
	case c.chunk != nil && len(c.chunk.Batches) > 0 && !e.mayFetch(g):
		// There is no disk space for the chunk. Fetch the whole range again later, when some of its
		// batches may have expired.
		e.reclaim.lookouts[g.id].starved = true
		e.nextRange(c)
		c.due = e.c.Mono() + fetchTimeout
		return false, nil
	}
	chunk, failed := e.poll(&c.fetcher)
	if chunk == nil {
		// If failed is set, the fetcher has moved to another source. Normally, start over after the
		// last complete range, because the new source cannot continue a partly received snapshot.
		// But it can continue a partly stored range of batches (c.store). Give up such a range only
		// after all sources have failed.
		if failed && (c.store == nil || c.failures > len(e.layout().Replicas(g.id))) {
			e.nextRange(c)
		}
		return failed, nil
	}
	if c.fetch.Snapshot {
		err = e.receiveSnapshot(c, chunk)
	} else {
		err = e.receiveRange(c, chunk)
	}
	if err != nil {
		e.nextRange(c)
		c.due = e.c.Mono() + fetchTimeout
		return false, err
	}
	g.fetched.Store(int64(e.c.Mono()))
	return true, nil
}

func (e *Engine) endCatchUp(g *group) {
	if c := e.transfers.catchUps[g.id]; c != nil {
		c.abort()
		e.transfers.catchUps[g.id] = nil
		g.fetched.Store(0)
	}
}

// nextRange discards any incomplete range or snapshot, and prepares the request for the next range.
// That range begins after the last entry that this node's index files cover.
func (e *Engine) nextRange(c *catchUp) {
	c.abort()
	stored := e.log.Group(uint64(c.g.id)).Stored()
	if planted.Bug == planted.TransferFromApplied {
		stored.Through = max(stored.Through, c.g.appliedIndex())
	}
	*c = catchUp{fetcher: c.fetcher}
	c.chunk = nil // drop any response for the previous range
	c.fetch = topics.Fetch{First: stored.Through + 1, MinIndex: max(stored.AsOf, e.Status()[c.g.id].NeedsSnapshot), Point: e.sentPoint(c.g)}
}

// receiveRange stores a chunk of batches.
func (e *Engine) receiveRange(c *catchUp, chunk *topics.Chunk) error {
	if err := e.write(&c.fetcher, chunk); err != nil || chunk.More {
		return err
	}
	complete := c.store
	// Clear c.store so that c.abort does not remove the segment. Even if Commit returns an error,
	// the manifest may already list the segment.
	c.store = nil
	if err := e.log.Commit(wal.Change{Add: []*wal.Store{complete}, AsOf: map[uint64]uint64{complete.Group: c.asOf}}); err != nil {
		if errors.Is(err, syscall.ENOSPC) && e.log.Group(complete.Group).Stored().Through < complete.Last {
			complete.Abort()
		}
		return err
	}
	if c.info = chunk.Snapshot; c.info.Term != 0 {
		c.fetch.Snapshot = true
	} else {
		e.nextRange(c)
	}
	return nil
}

// receiveSnapshot adds a chunk to the snapshot, and decodes it after the last one. It returns only
// errors of the disk.
func (e *Engine) receiveSnapshot(c *catchUp, chunk *topics.Chunk) (err error) {
	if c.snapshot == nil {
		if c.snapshot, err = e.settling.state.ReceiveSnapshot(uint64(c.g.id), e.Level()); err != nil {
			return err
		}
	}
	c.fetch.Offset += uint64(len(chunk.Data))
	if err = c.snapshot.Write(chunk.Data); err == nil && (!chunk.More || c.fetch.Offset >= maxSnapshotBytes) {
		err = e.decodeSnapshot(c)
	}
	if errors.Is(err, topics.ErrMalformed) {
		e.refuse(c.source, c.g.id, fmt.Errorf("snapshot: %w", err))
		e.nextRange(c)
		e.changeSource(&c.fetcher)
		return nil
	}
	return err
}

// decodeSnapshot sets c.state and c.conf. If the snapshot is invalid, the error is
// topics.ErrMalformed.
func (e *Engine) decodeSnapshot(c *catchUp) (err error) {
	if c.conf, err = raftnode.DecodeConf([]byte(c.info.Conf)); err != nil {
		return fmt.Errorf("%w: %w", topics.ErrMalformed, err)
	}
	if err := c.snapshot.Finish(c.info.Sum); err != nil {
		return err
	}
	err = c.snapshot.Restore(func(next func() (key, value []byte, err error)) (err error) {
		if c.g.broker != nil {
			c.state, err = topics.StageBroker(next)
		} else {
			c.state, err = e.cat.cat.Successor(next, &c.g.mu)
		}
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
func (e *Engine) outdated(c *catchUp) bool {
	stored := e.log.Group(uint64(c.g.id)).Stored()
	return c.fetch.Last < max(stored.AsOf, e.reclaim.lookouts[c.g.id].asOf, stored.Through, c.g.lost.Load(), c.g.appliedIndex()+1)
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
func (e *Engine) installable(c *catchUp) (ok, inLog bool) {
	log := e.log.Group(uint64(c.g.id))
	index, term := c.state.Applied()
	own, err := log.Term(index)
	inLog = err == nil && own == term
	return log.Durable().GetTerm() >= c.info.Term && (!inLog || raftnode.CanCheckpoint(e.log, c.g.id, index)), inLog
}

// continues reports whether a snapshot includes the entries that this replica has applied.
func (e *Engine) continues(c *catchUp) bool {
	err := e.checkSnapshot(c.g, c.source, c.state)
	if err != nil {
		e.refuse(c.source, c.g.id, fmt.Errorf("snapshot: %w", err))
	}
	return err == nil
}

// beginInstall stops the group if its snapshot can be installed.
func (e *Engine) beginInstall(c *catchUp) (busy bool) {
	if e.outdated(c) {
		e.nextRange(c)
		return true
	}
	if ok, _ := e.installable(c); ok && e.settling.taken == nil {
		e.transfers.installing = c
		c.g.phase.Store(phaseStop)
		e.c.Wake()
	}
	return false
}

// switchGroups runs in the raft loop. It stops and restarts the groups for which the settle loop
// has requested this.
func (e *Engine) switchGroups() error {
	for _, g := range e.groups {
		switch g.phase.Load() {
		case phaseStop:
			g.phase.Store(phaseStopping)
			e.host.Stop(g.id)
		case phaseRestart:
			if err := e.host.Restart(g.id); err != nil {
				return err
			}
			e.publishStatus()
			g.phase.Store(phaseRunning)
		}
	}
	return nil
}

// install installs the snapshot when its group has stopped, and restarts the group.
func (e *Engine) install() (busy bool, err error) {
	c := e.transfers.installing
	g := c.g
	if g.phase.Load() != phaseStopped {
		return false, nil
	}
	// Repeat the checks of beginInstall, because the group may have advanced before it stopped.
	if ok, inLog := e.installable(c); ok && !e.outdated(c) && e.continues(c) {
		if err = e.saveSnapshot(c, inLog); err == nil {
			if err := e.replaceState(c); err != nil {
				return false, fmt.Errorf("cannot load the snapshot of %s: %w", g.id.Name(), err)
			}
		} else if !errors.Is(err, syscall.ENOSPC) {
			return false, err // the snapshot may be on disk, so the group must not continue without it
		}
	}
	e.transfers.installing = nil
	e.endCatchUp(g)
	g.phase.Store(phaseRestart)
	e.c.Wake()
	return true, err
}

// saveSnapshot saves the snapshot's state as the group's checkpoint. If the log lacks the
// snapshot's last entry, the same write to node.json also discards the group's log.
func (e *Engine) saveSnapshot(c *catchUp, inLog bool) error {
	if err := e.levels.allow(c.state.Level()); err != nil {
		return err
	}
	if err := c.snapshot.SetLevel(c.state.Level()); err != nil {
		return err
	}
	id := uint64(c.g.id)
	var snapshots []wal.Snapshot
	if _, err := e.c.Folder.meta.Get(snapshotsKey, &snapshots); err != nil {
		return err
	}
	log := e.log.Group(id)
	snapshot := log.NewSnapshot(c.state.Applied())
	if !inLog && planted.Bug != planted.SnapshotNotSaved {
		snapshots = append(slices.DeleteFunc(snapshots, func(s wal.Snapshot) bool { return s.Group == id }), snapshot)
	}
	if err := e.settling.state.Install(c.snapshot, snapshot.Index, []byte(c.info.Conf), map[string]any{snapshotsKey: snapshots}); err != nil {
		return fmt.Errorf("cannot save the snapshot of %s: %w", c.g.id.Name(), err)
	}
	if !inLog {
		log.Restore(snapshot)
	}
	return nil
}

// replaceState makes the new state visible, and notifies all watchers, because anything may have changed.
func (e *Engine) replaceState(c *catchUp) error {
	g := c.g
	if err := c.complete(); err != nil {
		return err
	}
	g.mu.Lock()
	switch state := c.state.(type) {
	case *topics.StagedBroker:
		g.broker.Replace(state.Broker)
	case *topics.Catalogue:
		e.cat.cat.Replace(state)
		e.updateLayoutLocked()
	}
	g.setConfLocked(c.conf)
	g.lost.Store(0)
	last := g.sm.LastStamp().TS
	g.mu.Unlock()
	if g.id == raftnode.Catalogue {
		e.cat.forgetChanges()
		e.catalogueApplied(nil)
	}
	for _, other := range e.groups {
		if other == g || g.id == raftnode.Catalogue {
			other.notifyAll()
		}
	}
	g.announce(last)
	e.storage.update(func(s *nodestatus.Storage) { s.Snapshots++ })
	e.c.Logger.Info("installed a snapshot", g.id.Attr(), "index", c.fetch.Last, "from", e.nodeName(c.source))
	if file, ok := e.settling.damaged[g.id]; ok {
		delete(e.settling.damaged, g.id)
		e.storage.repaired(file)
	}
	return nil
}

// complete loads the ids and producers of a shard's snapshot, after it has freed the previous ones.
func (c *catchUp) complete() error {
	staged, ok := c.state.(*topics.StagedBroker)
	if !ok {
		return nil
	}
	c.g.mu.Lock()
	c.g.broker.ReleaseDedup()
	c.g.mu.Unlock()
	if c.snapshot.Size() >= largeSnapshotBytes {
		runtime.GC() // the table of ids is one allocation, which would not wait for the collector
	}
	return c.snapshot.Restore(staged.Complete)
}

// forgetChanges discards the list of recent changes to topics, so that every watcher reloads all
// topics.
func (c *catalogue) forgetChanges() {
	version := c.Version()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes = nil
	c.cut = version
	c.unseen = maxTopicChanges
}

// notifyAll wakes the callers that were waiting for entries that are now applied, and notifies the
// watchers of all streams.
func (g *group) notifyAll() {
	g.mu.Lock()
	defer g.unlock()
	g.endWaitsLocked()
	for _, watches := range g.watches {
		for _, w := range watches {
			g.laterLocked(w.call)
		}
	}
}
