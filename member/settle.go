package member

import (
	"errors"
	"fmt"
	"path"
	"syscall"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics/store"
)

// settling is the state of the settle loop, which writes an index file and then a checkpoint for
// each sealed segment, so that a restart replays at most two segments.
type settling struct {
	state *store.State
	// taken is a checkpoint that exists only in memory so far. It has each group's state as of some
	// entry. It may be saved only when, for every group, the commit index that is synced in the log
	// has reached that entry (invariant D2 in docs/internals/architecture.md).
	taken []store.GroupState
	// indexed is the last segment that had an index file when the checkpoint was taken.
	indexed uint64
	renew   bool // set if a state file is damaged, so that the next checkpoint is a full one
	// damaged has an entry for each group whose checkpoint was found damaged at startup and whose
	// state cannot be rebuilt from the log. The value is the path of the damaged state file.
	damaged map[raftnode.GroupID]string
	sending []*offeredSnapshot // the snapshots whose state files are open
}

// restore restores the state machines from the last checkpoint.
func (e *Engine) restore() error {
	state, err := e.c.Folder.openState()
	if err != nil {
		return err
	}
	e.settling.state = state
	if err := e.archiveUnindexed(); err != nil {
		return err
	}
	indexed, any := indexedUpTo(e.log)
	if any {
		e.settling.indexed = indexed
	}
	whole, err := e.indexesMissing(indexed, any)
	if err != nil {
		return err
	}
	if whole {
		e.c.Logger.Warn("index files of the checkpoint are missing; rebuilding them from the whole log")
	}
	for _, g := range e.groups {
		if m, ok := state.Manifest(uint64(g.id)); ok && whole && !raftnode.CanCheckpoint(e.log, g.id, m.Applied) {
			return &LostError{fmt.Sprintf("the checkpoint of %s contains entries up to %d, but the log ends before that: its newest files are missing", g.id.Name(), m.Applied)}
		}
		if g.broker == nil || !whole {
			if err := e.restoreGroup(g); err != nil {
				return err
			}
		}
		if g.broker != nil && any {
			g.broker.Unload(indexed)
		}
		g.closed.announced = g.sm.LastStamp().TS // no need to notify watchers: there are none yet
	}
	e.cat.noted = e.cat.Version()
	e.expired = e.cat.noted
	return e.countRebuiltIndexes()
}

// restoreGroup restores the state and the configuration of a group from its checkpoint, if it has one.
func (e *Engine) restoreGroup(g *group) error {
	state := e.settling.state
	m, ok := state.Manifest(uint64(g.id))
	if base := e.log.Group(uint64(g.id)).Base(); m.Applied < base {
		return &LostError{fmt.Sprintf("the log of %s begins after entry %d, but its checkpoint ends at %d: node.json is an older copy", g.id.Name(), base, m.Applied)}
	}
	if !ok {
		return nil
	}
	if e.settling.damaged[g.id] != "" {
		g.lost.Store(m.Applied)
	} else if err := state.Restore(uint64(g.id), g.sm); err != nil {
		return err
	}
	conf, err := raftnode.DecodeConf(m.ConfState)
	if err != nil {
		return fmt.Errorf("checkpoint of %s: %w", g.id.Name(), err)
	}
	g.setConfLocked(conf)
	return nil
}

// setAside handles an error from restore. In two cases, it sets a group's checkpoint aside, so that
// the node can start without that checkpoint:
//
//   - A state file is damaged. The state is then rebuilt from the log or, if segments were freed,
//     fetched from another node.
//   - A state file has another version, and no entries have been freed from the log. The state is
//     then rebuilt from the log.
//
// In all other cases it returns err. Even in these two cases, it returns err if the log of any
// group ends before that group's checkpoint.
func (e *Engine) setAside(err error) error {
	damaged, isDamaged := errors.AsType[*store.CorruptError](err)
	other, isOther := errors.AsType[*store.VersionError](err)
	if !isDamaged && !(isOther && e.logIsWhole()) {
		return err
	}
	for _, g := range e.groups {
		m, ok := e.settling.state.Manifest(uint64(g.id))
		if ok && !raftnode.CanCheckpoint(e.log, g.id, m.Applied) {
			return err
		}
	}
	if isOther {
		e.c.Logger.Info("a checkpoint was written by another version; rebuilding the state from the whole log", raftnode.GroupID(other.Group).Attr())
		_, err := e.settling.state.SetAside(other.Group, true)
		return err
	}
	if e.log.Group(damaged.Group).Base() > 0 {
		return e.loseState(damaged)
	}
	files, aerr := e.settling.state.SetAside(damaged.Group, true)
	if aerr != nil {
		return errors.Join(err, aerr)
	}
	e.c.Logger.Error("a checkpoint is damaged; moving its files aside and rebuilding the state from the whole log; check the disk",
		raftnode.GroupID(damaged.Group).Attr(), "files", files, "err", err)
	e.storage.repaired(vfs.Join("state", path.Base(damaged.File)))
	return nil
}

// indexesMissing reports whether any index file that existed at the last checkpoint is missing.
// Such a file can be rebuilt only by replaying the whole log, because the checkpoint does not
// contain its data.
func (e *Engine) indexesMissing(indexed uint64, any bool) (bool, error) {
	saved, err := e.c.Folder.indexed()
	return saved > 0 && (!any || indexed < saved), err
}

// indexedUpTo returns the highest segment number up to which all segments of the log have index
// files. The second result is false if not even the first segment has one.
func indexedUpTo(log *wal.WAL) (segment uint64, any bool) {
	if sealed := log.Sealed(); len(sealed) > 0 {
		return sealed[0].Number - 1, sealed[0].Number > 1
	}
	rec := log.Recovered()
	return rec.End.Segment, rec.Segments > 0
}

// settle does one step of each of the settle loop's jobs: writing index files and checkpoints,
// freeing segments, and running transfers. It returns false if there was nothing to do. After an
// error other than ENOSPC the process must exit.
func (e *Engine) settle() (bool, error) {
	if e.transfers.installing != nil { // take no checkpoint while a snapshot is being installed
		return e.install()
	}
	var busy bool
	var errs []error
	for _, step := range []func() (bool, error){e.repair, e.checkpoint, e.free, e.transfer} {
		done, err := step()
		if err != nil && !errors.Is(err, syscall.ENOSPC) {
			return false, err
		}
		busy, errs = busy || done, append(errs, err) // on a full disk, the other steps may still work
	}
	return busy, errors.Join(errs...)
}

// checkpointSegments is the maximum number of segments that the settle loop indexes before it takes
// a checkpoint. Normally it takes one after each segment. But a checkpoint needs many syncs, so a
// loop that has fallen behind must skip some checkpoints, or it might never catch up.
const checkpointSegments = 16

// checkpoint writes the next index file or checkpoint.
func (e *Engine) checkpoint() (bool, error) {
	if e.settling.taken != nil {
		return e.save()
	}
	if e.settling.renew {
		e.settling.renew = false
		return true, e.take(true)
	}
	sealed := e.log.Sealed()
	if len(sealed) == 0 || !e.allApplied(sealed[0]) {
		return false, nil
	}
	segment := sealed[0].Number
	var streams []wal.StreamRecord
	for _, g := range e.groups[1:] {
		g.mu.Lock()
		sealed := g.broker.Seal(segment)
		g.mu.Unlock()
		streams = sealed.Records(streams)
	}
	if err := e.log.WriteIndex(segment, streams); err != nil {
		return false, err
	}
	e.settling.indexed = segment
	for _, g := range e.groups[1:] {
		g.mu.Lock()
		g.broker.Unload(segment)
		g.mu.Unlock()
	}
	if len(sealed) > 1 && e.allApplied(sealed[1]) && segment%checkpointSegments != 0 {
		return true, nil
	}
	return true, e.take(false)
}

func (e *Engine) takeLocked(g *group) error {
	if g.stateless() || g.applied() == 0 {
		return nil
	}
	conf, err := raftnode.EncodeConf(g.conf)
	if err == nil {
		e.settling.taken = append(e.settling.taken, store.GroupState{Group: uint64(g.id), ConfState: conf, State: g.sm.Checkpoint()})
	}
	return err
}

// take takes a checkpoint. If whole is true, the checkpoint contains the whole state and replaces
// all state files.
func (e *Engine) take(whole bool) error {
	for _, g := range e.groups {
		g.mu.Lock()
		if whole {
			g.sm.ForgetCheckpoints()
		}
		err := e.takeLocked(g)
		g.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// allApplied reports whether every group has applied its entries in a segment.
func (e *Engine) allApplied(s wal.Sealed) bool {
	for _, r := range s.Groups {
		if r.Group >= uint64(len(e.groups)) {
			continue // this node does not have the group
		}
		if e.groups[r.Group].appliedIndex() < r.Last {
			return false
		}
	}
	return true
}

// save writes the checkpoint in e.settling.taken to disk. It does nothing as long as the checkpoint
// of some group is ahead of the commit index that is synced in the log.
func (e *Engine) save() (bool, error) {
	for _, t := range e.settling.taken {
		if !raftnode.CanCheckpoint(e.log, raftnode.GroupID(t.Group), t.State.Applied) {
			return false, nil
		}
	}
	err := e.settling.state.Save(e.settling.taken, map[string]any{indexedKey: e.settling.indexed})
	var damaged *store.CorruptError
	if errors.As(err, &damaged) {
		e.settling.taken = nil
		return true, e.foundDamage(vfs.Join("state", path.Base(damaged.File)), err)
	}
	if errors.Is(err, syscall.ENOSPC) {
		return false, err
	}
	if err != nil {
		return false, fmt.Errorf("cannot write the checkpoint; exiting (no acknowledged message is lost; check the disk, then restart the node): %w", err)
	}
	e.settling.taken = nil
	return true, nil
}
