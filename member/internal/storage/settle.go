package storage

import (
	"errors"
	"fmt"
	"path"
	"syscall"
	"time"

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

// Restore takes this node's replicas, which must be empty and in ascending order, and restores them
// from the last checkpoint. After an error, call SetAside.
func (k *Keeper) Restore(replicas []Replica) error {
	k.hold(replicas)
	state, err := store.OpenState(k.c.FS, vfs.Join(k.c.Dir, "state"), k.c.Meta)
	if err != nil {
		return err
	}
	k.settling.state = state
	if err := k.archiveUnindexed(); err != nil {
		return err
	}
	indexed, any := indexedUpTo(k.log)
	if any {
		k.settling.indexed = indexed
	}
	whole, err := k.indexesMissing(indexed, any)
	if err != nil {
		return err
	}
	if whole {
		k.c.Logger.Warn("index files of the checkpoint are missing; rebuilding them from the whole log")
	}
	for _, g := range k.groups {
		if m, ok := state.Manifest(uint64(g.id)); ok && whole && !raftnode.CanCheckpoint(k.log, g.id, m.Applied) {
			return &LostError{fmt.Sprintf("the checkpoint of %s contains entries up to %d, but the log ends before that: its newest files are missing", g.id.Name(), m.Applied)}
		}
		if !g.isShard() || !whole {
			if err := k.restoreGroup(g); err != nil {
				return err
			}
		}
		if g.isShard() && any {
			g.Unload(indexed)
		}
	}
	return k.countRebuiltIndexes()
}

// restoreGroup restores the state and the configuration of a group from its checkpoint, if it has one.
func (k *Keeper) restoreGroup(g *replica) error {
	state := k.settling.state
	m, ok := state.Manifest(uint64(g.id))
	if base := k.log.Group(uint64(g.id)).Base(); m.Applied < base {
		return &LostError{fmt.Sprintf("the log of %s begins after entry %d, but its checkpoint ends at %d: node.json is an older copy", g.id.Name(), base, m.Applied)}
	}
	if !ok {
		return nil
	}
	lost := uint64(0)
	if k.settling.damaged[g.id] != "" {
		lost = m.Applied
	} else if err := g.Restore(state); err != nil {
		return err
	}
	conf, err := raftnode.DecodeConf(m.ConfState)
	if err != nil {
		return fmt.Errorf("checkpoint of %s: %w", g.id.Name(), err)
	}
	g.Restored(conf, lost)
	return nil
}

// SetAside handles an error from Restore. In two cases, it sets a group's checkpoint aside, so that
// Restore can be called again, with new replicas:
//
//   - A state file is damaged. The state is then rebuilt from the log or, if segments were freed,
//     fetched from another node.
//   - A state file has another version, and no entries have been freed from the log. The state is
//     then rebuilt from the log.
//
// In all other cases it returns err. Even in these two cases, it returns err if the log of any
// group ends before that group's checkpoint.
func (k *Keeper) SetAside(err error) error {
	damaged, isDamaged := errors.AsType[*store.CorruptError](err)
	other, isOther := errors.AsType[*store.VersionError](err)
	if !isDamaged && !(isOther && k.logIsWhole()) {
		return err
	}
	for _, g := range k.groups {
		m, ok := k.settling.state.Manifest(uint64(g.id))
		if ok && !raftnode.CanCheckpoint(k.log, g.id, m.Applied) {
			return err
		}
	}
	if isOther {
		k.c.Logger.Info("a checkpoint was written by another version; rebuilding the state from the whole log", raftnode.GroupID(other.Group).Attr())
		_, err := k.settling.state.SetAside(other.Group, true)
		return err
	}
	if k.log.Group(damaged.Group).Base() > 0 {
		return k.loseState(damaged)
	}
	files, aerr := k.settling.state.SetAside(damaged.Group, true)
	if aerr != nil {
		return errors.Join(err, aerr)
	}
	k.c.Logger.Error("a checkpoint is damaged; moving its files aside and rebuilding the state from the whole log; check the disk",
		raftnode.GroupID(damaged.Group).Attr(), "files", files, "err", err)
	k.counters.repaired(vfs.Join("state", path.Base(damaged.File)))
	return nil
}

// indexesMissing reports whether any index file that existed at the last checkpoint is missing.
// Such a file can be rebuilt only by replaying the whole log, because the checkpoint does not
// contain its data.
func (k *Keeper) indexesMissing(indexed uint64, any bool) (bool, error) {
	saved, err := Indexed(k.c.Meta)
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
func (k *Keeper) settle() (bool, error) {
	if k.transfers.installing != nil { // take no checkpoint while a snapshot is being installed
		return k.install()
	}
	var busy bool
	var errs []error
	for _, step := range []func() (bool, error){k.repair, k.checkpoint, k.free, k.transfer} {
		done, err := step()
		if err != nil && !errors.Is(err, syscall.ENOSPC) {
			return false, err
		}
		busy, errs = busy || done, append(errs, err) // on a full disk, the other steps may still work
	}
	return busy, errors.Join(errs...)
}

// Waiting reports whether Settle should be called again after RetryPause, although it had nothing to
// do. Either transfers are waiting for their rate limit, or a checkpoint cannot be saved yet because
// the commit index on disk is still below the checkpoint's index.
func (k *Keeper) Waiting() bool { return len(k.transfers.requests) > 0 || k.settling.taken != nil }

// RetryPause is the time after which to call Settle again; see Keeper.Waiting.
const RetryPause = 5 * time.Millisecond

// checkpointSegments is the maximum number of segments that the settle loop indexes before it takes
// a checkpoint. Normally it takes one after each segment. But a checkpoint needs many syncs, so a
// loop that has fallen behind must skip some checkpoints, or it might never catch up.
const checkpointSegments = 16

// checkpoint writes the next index file or checkpoint.
func (k *Keeper) checkpoint() (bool, error) {
	if k.settling.taken != nil {
		return k.save()
	}
	if k.settling.renew {
		k.settling.renew = false
		return true, k.take(true)
	}
	sealed := k.log.Sealed()
	if len(sealed) == 0 {
		return false, nil
	}
	if !k.allApplied(sealed[0]) {
		k.rewriteTails(sealed[0])
		return false, nil
	}
	segment := sealed[0].Number
	var streams []wal.StreamRecord
	for _, g := range k.shards {
		streams = g.Seal(segment, streams)
	}
	if err := k.log.WriteIndex(segment, streams); err != nil {
		return false, err
	}
	k.settling.indexed = segment
	for _, g := range k.shards {
		g.Unload(segment)
	}
	if len(sealed) > 1 && k.allApplied(sealed[1]) && segment%checkpointSegments != 0 {
		return true, nil
	}
	return true, k.take(false)
}

// take takes a checkpoint. If whole is true, the checkpoint contains the whole state and replaces
// all state files.
func (k *Keeper) take(whole bool) error {
	for _, g := range k.groups {
		state, err := g.Checkpoint(whole)
		if err != nil {
			return err
		}
		k.settling.add(state)
	}
	return nil
}

// add adds the state of a group, if there is one, to the checkpoint that is being taken.
func (s *settling) add(state *store.GroupState) {
	if state != nil {
		s.taken = append(s.taken, *state)
	}
}

// Checkpointed returns the index of a group's saved checkpoint, or 0.
func (k *Keeper) Checkpointed(id raftnode.GroupID) uint64 {
	m, _ := k.settling.state.Manifest(uint64(id))
	return m.Applied
}

// allApplied reports whether every group on this node has applied its entries in a segment.
func (k *Keeper) allApplied(s wal.Sealed) bool {
	for _, r := range s.Groups {
		if g := k.byID[r.Group]; g != nil && g.AppliedIndex() < r.Last {
			return false
		}
	}
	return true
}

// save writes the checkpoint in k.settling.taken to disk. It does nothing as long as the checkpoint
// of some group is ahead of the commit index that is synced in the log.
func (k *Keeper) save() (bool, error) {
	for _, t := range k.settling.taken {
		if !raftnode.CanCheckpoint(k.log, raftnode.GroupID(t.Group), t.State.Applied) {
			return false, nil
		}
	}
	err := k.settling.state.Save(k.settling.taken, map[string]any{indexedKey: k.settling.indexed})
	var damaged *store.CorruptError
	if errors.As(err, &damaged) {
		k.settling.taken = nil
		return true, k.foundDamage(vfs.Join("state", path.Base(damaged.File)), err)
	}
	if errors.Is(err, syscall.ENOSPC) {
		return false, err
	}
	if err != nil {
		return false, fmt.Errorf("cannot write the checkpoint; exiting (no acknowledged message is lost; check the disk, then restart the node): %w", err)
	}
	k.settling.taken = nil
	return true, nil
}
