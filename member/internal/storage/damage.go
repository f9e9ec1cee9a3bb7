package storage

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodestatus"
	"github.com/wiber/wiber/topics/store"
	"github.com/wiber/wiber/topics/wire"
)

// damages is the set of damaged segments and index files that are still in use. Damaged state files
// (the files of checkpoints) are not included, because they are replaced immediately.
type damages struct {
	mu    sync.Mutex        // guards the fields below
	files map[string]damage // the key is the file's path in the node's folder
	// unserved lists the groups in which a read has failed because of damage since the last tick.
	unserved []raftnode.GroupID
}

// damage describes a damaged file.
type damage struct {
	Offset int64  `json:"offset"`
	Reason string `json:"reason"`
	// confirmed is set once this process has checked the file and found the damage. Until then the
	// file may be intact: it may have been repaired since the damage was recorded, or the bytes may
	// have been wrong only in memory.
	confirmed bool
}

func (d *damages) all() map[string]damage {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.files)
}

// add records a damaged file, and reports whether it is new to the set.
func (d *damages) add(name string, found damage) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	was, known := d.files[name]
	if !known || found.confirmed && !was.confirmed {
		d.files[name] = found
	}
	return !known
}

func (d *damages) remove(name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.files, name)
}

func (d *damages) unconfirmed() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(d.all())), func(f damage) bool { return !f.confirmed })
}

func (d *damages) addUnserved(g raftnode.GroupID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !slices.Contains(d.unserved, g) {
		d.unserved = append(d.unserved, g)
	}
}

// damageOf returns the damage that err describes. ok is false if err is not about damaged data.
func damageOf(err error) (d damage, ok bool) {
	var log *wal.CorruptError
	var state *store.CorruptError
	switch {
	case errors.As(err, &log):
		return damage{Offset: log.Offset, Reason: log.Err.Error()}, true
	case errors.As(err, &state):
		return damage{Offset: state.Offset, Reason: state.Err.Error()}, true
	}
	return d, false
}

// noteDamage records that a file is damaged. It logs an error unless the file was already known to
// be damaged.
func (k *Keeper) noteDamage(name string, d damage) {
	if k.scrub.damages.add(name, d) {
		k.c.Logger.Error("a file is damaged; see docs/troubleshooting/data.md", "file", name, "offset", d.Offset, "reason", d.Reason)
		k.c.WakeSettle()
	}
}

// ReadFailed is ReadError for the reads that other nodes cannot do while this one leads the group:
// those of Kafka clients, of the first receipts of duplicates, and of retention. After damage, the
// node therefore hands the group over.
func (k *Keeper) ReadFailed(id raftnode.GroupID, err error) error {
	if err == nil {
		return nil
	}
	if _, _, ok := damagedFile(err); ok {
		k.scrub.damages.addUnserved(id)
	}
	return k.ReadError(k.explainFreed(k.byID[uint64(id)], err))
}

// TakeUnserved returns the groups in which reads have failed since its last call. The node must
// give up their leadership.
func (k *Keeper) TakeUnserved() []raftnode.GroupID {
	d := &k.scrub.damages
	d.mu.Lock()
	defer d.mu.Unlock()
	groups := d.unserved
	d.unserved = nil
	return groups
}

// damagedFile returns the file of the log whose damage has caused a read error, if any.
func damagedFile(err error) (name string, d damage, ok bool) {
	if batch, ok := errors.AsType[*topics.DamagedError](err); ok {
		return vfs.Join("log", batch.Pos.File()), damage{Offset: batch.Pos.Offset, Reason: "the checksum of a message is wrong"}, true
	}
	if file, ok := errors.AsType[*wal.CorruptError](err); ok {
		return vfs.Join("log", strings.TrimSuffix(path.Base(file.Segment), ".damaged")), damage{Offset: file.Offset, Reason: file.Err.Error()}, true
	}
	return "", d, false
}

// ReadError converts the error of a read into an error for the client. If err shows that a file is
// damaged, ReadError records the damage and advises the client to read from another node.
func (k *Keeper) ReadError(err error) error {
	name, d, ok := damagedFile(err)
	if !ok {
		return err
	}
	k.noteDamage(name, d)
	advice := "read them from another node"
	if k.alone() {
		advice = "there is no other copy in the cluster"
		if path.Ext(name) == ".idx" {
			advice = "try again when the node has rebuilt the file"
		}
	}
	return wire.Errorf(wire.Internal, "the copy of these messages on node %s is damaged (%s): %s", k.nodeName(k.c.ID), name, advice)
}

// confirmDamage rechecks the files with unconfirmed damage: those that readers have reported, and
// those that were recorded before the node started.
func (k *Keeper) confirmDamage(files []ScrubFile) error {
	found := k.scrub.damages.all()
	for _, name := range slices.Sorted(maps.Keys(found)) {
		i := slices.IndexFunc(files, func(f ScrubFile) bool { return f.Name == name })
		if found[name].confirmed {
			continue
		}
		if i < 0 { // it was freed after the report
			k.scrub.damages.remove(name)
			continue
		}
		_, err := files[i].check(0, math.MaxInt64/2)
		if err != nil {
			err = k.foundDamage(name, err)
		} else {
			k.scrub.damages.remove(name)
			k.c.Logger.Info("a file is no longer damaged", "file", name)
			err = k.saveScrub()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DamagedFiles returns the damaged files that are still in use, by their paths in the node's folder.
func (k *Keeper) DamagedFiles() []string { return slices.Sorted(maps.Keys(k.scrub.damages.all())) }

// Problems returns the problems of this node's files and disk.
func (k *Keeper) Problems() []nodestatus.Problem {
	return append(k.damageProblems(), k.spaceProblems()...)
}

// damageProblems returns a problem for each damaged file.
func (k *Keeper) damageProblems() (problems []nodestatus.Problem) {
	found, node := k.scrub.damages.all(), k.nodeName(k.c.ID)
	for _, name := range slices.Sorted(maps.Keys(found)) {
		d := found[name]
		text := fmt.Sprintf("%s on node %s is damaged at offset %d: %s; %s", name, node, d.Offset, d.Reason, k.damageAdvice(name))
		problems = append(problems, nodestatus.Problem{Reason: v1alpha1.EventDataDamaged, File: name, Message: text})
	}
	return problems
}

// damageAdvice returns what to do about a damaged file.
func (k *Keeper) damageAdvice(file string) string {
	switch {
	case !k.alone():
		return "the node replaces it with messages from the other nodes, which must be running; check the disk"
	case path.Ext(file) == ".idx":
		return fmt.Sprintf("the node rebuilds it from its segment; if this lasts, see the log of %s", k.nodeName(k.c.ID))
	}
	return "there is no other copy in the cluster: restore its topics from a backup into a new cluster"
}

// logIsWhole reports whether the log still has all entries of every group, which means that the
// beginning of the log has not been freed.
func (k *Keeper) logIsWhole() bool {
	return !slices.ContainsFunc(k.groups, func(g *replica) bool { return k.log.Group(uint64(g.id)).Base() > 0 })
}

// archiveUnindexed handles index files that are missing at startup. If the beginning of the log has
// been freed, a replay cannot create them again. archiveUnindexed then moves their segments to
// the archive and records the damage, so that Keeper.repair rebuilds the files.
func (k *Keeper) archiveUnindexed() error {
	saved, err := Indexed(k.c.Meta)
	if sealed := k.log.Sealed(); err == nil && len(sealed) > 0 && sealed[0].Number <= saved && !k.logIsWhole() {
		err = k.log.Commit(wal.Change{Archive: saved})
	}
	for _, s := range k.log.Segments() {
		if s.Lost != nil {
			k.noteDamage(vfs.Join("log", path.Base(s.Lost.Segment)), damage{s.Lost.Offset, s.Lost.Err.Error(), true})
		}
	}
	return err
}

// countRebuiltIndexes finds the index files that are damaged or missing at startup. Settle will
// create them again from their segments, so each one is counted as a repaired file.
func (k *Keeper) countRebuiltIndexes() error {
	saved, err := Indexed(k.c.Meta)
	if err != nil || k.c.ReadOnly {
		return err
	}
	for _, s := range k.log.Sealed() {
		name := s.IndexName()
		damaged := slices.ContainsFunc(k.log.Recovered().DamagedIndexes, func(c *wal.CorruptError) bool { return path.Base(c.Segment) == name })
		if damaged || s.Number <= saved {
			k.counters.repaired(vfs.Join("log", name))
		}
	}
	return nil
}

// loseState moves the files of a damaged checkpoint aside. The checkpoint's group then starts with
// an empty state, and fetches the state from another node. If the group has no other replica, that
// is impossible, so loseState returns the damage as an error.
func (k *Keeper) loseState(damaged *store.CorruptError) error {
	id := raftnode.GroupID(damaged.Group)
	if k.copies(id) == 1 {
		return damaged
	}
	files, err := k.settling.state.SetAside(damaged.Group, false)
	if err != nil {
		return errors.Join(damaged, err)
	}
	k.settling.damaged[id] = vfs.Join("state", path.Base(damaged.File))
	k.c.Logger.Error("a checkpoint is damaged; moving its files aside and fetching the state from another node; check the disk", id.Attr(), "files", files, "err", damaged)
	return nil
}
