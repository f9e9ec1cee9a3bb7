package member

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// A node must not use its data if that data is missing a vote that the node has cast, or an entry
// that it has acknowledged. The node then rejoins its cluster as a new replica with another raft
// id, in these steps:
//
//	retireFolder     node.json gets the reason and the next uid; the data is unchanged
//	                 the peers enter the uid in the catalogue
//	Join             the old data is moved aside, and the identity becomes that of the new replica
//	EndReplacement   the peers have confirmed the new replica, and the old data is removed
//
// After a crash, each step can be repeated.

// Replacement records why and since when a node is being replaced by a new replica.
type Replacement struct {
	// UID is the uid of the new replica. It differs from Identity.UID until Join is called.
	UID    UID       `json:"uid"`
	Reason string    `json:"reason"`
	Since  time.Time `json:"since"`
}

// Retired reports whether the node is in the first stage of a replacement: the folder's data must
// no longer be used, but the cluster has not accepted the new replica yet.
func (id Identity) Retired() bool { return id.Replacement != nil && id.Replacement.UID != id.UID }

// nextUID returns the uid of the new replica if the node is being replaced, and otherwise that of the
// folder.
func (id Identity) nextUID() UID {
	if id.Replacement != nil {
		return id.Replacement.UID
	}
	return id.UID
}

// retireFolder records in a node's folder that its data must not be used any more. The caller must
// have locked the folder. If node.json is damaged, retireFolder moves it aside and writes a new
// one.
func retireFolder(fsys vfs.FS, dir, node string, rand io.Reader, reason string, now time.Time) (*Folder, error) {
	f := newFolder(fsys, dir, rand)
	found, err := f.readIdentity()
	if errors.Is(err, nodefile.ErrDamaged) {
		if err := f.moveAside(nodefile.Name); err != nil {
			return nil, err
		}
		found, err = f.readIdentity()
	}
	if err != nil {
		return nil, err
	}
	if !found {
		f.id.Node = node
	}
	return f, f.Retire(reason, now)
}

// readIdentity reads node.json.
func (f *Folder) readIdentity() (found bool, err error) {
	if f.meta, err = store.OpenMeta(f.fs, f.path(nodefile.Name)); err != nil {
		return false, err
	}
	return f.meta.Get(identityKey, &f.id)
}

// Retire records that the folder's data must not be used any more, so that the node rejoins as a new
// replica at its next start. If the folder is already retired, the original reason is kept.
func (f *Folder) Retire(reason string, now time.Time) error {
	id := f.Identity()
	if id.Retired() {
		return nil
	}
	// If the folder has an identity and no replacement is in progress, any data that was moved
	// aside is left over from a completed replacement. Remove that leftover. Otherwise moveAside
	// would keep it and delete the current data.
	if id.UID != "" && id.Replacement == nil {
		if _, err := f.RemoveReplaced(); err != nil {
			return fmt.Errorf("remove the data from before an earlier replacement: %w", err)
		}
	}
	uid, err := f.newUID()
	if err != nil {
		return err
	}
	return f.update(func(id *Identity) { id.Replacement = &Replacement{UID: uid, Reason: reason, Since: now} })
}

// noteErased records that the node is being replaced because its folder was empty.
func (f *Folder) noteErased(now time.Time) error {
	return f.update(func(id *Identity) {
		id.Replacement = &Replacement{UID: id.UID, Reason: "its data folder was empty", Since: now}
	})
}

func (f *Folder) newUID() (UID, error) {
	var uid [16]byte
	if _, err := io.ReadFull(f.rand, uid[:]); err != nil {
		return "", fmt.Errorf("generate a uid: %w", err)
	}
	return UID(hex.EncodeToString(uid[:])), nil
}

// dataFolders are the subfolders that hold a node's data.
var dataFolders = []string{"log", "state"}

// replace moves the old data aside, and then writes the identity of the new replica.
func (f *Folder) replace(m *Membership) error {
	kept := f.path(nodefile.Name + nodefile.Replaced)
	if _, err := f.fs.Size(kept); errors.Is(err, fs.ErrNotExist) {
		old, err := f.fs.ReadFile(f.path(nodefile.Name), nodefile.MaxBytes)
		if err == nil {
			err = f.fs.WriteFile(kept, old)
		}
		if err != nil {
			return fmt.Errorf("copy the identity of the old data: %w", err)
		}
	}
	if err := f.fs.Hold(0); err != nil {
		return fmt.Errorf("release the reserve of the old data: %w", err)
	}
	for _, name := range dataFolders {
		if err := f.moveAside(name); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.id
	id.UID, id.Member = id.Replacement.UID, m
	if err := f.meta.Reset(map[string]any{identityKey: id}); err != nil {
		return err
	}
	f.id = id
	return nil
}

// moveAside renames a file or folder by adding the suffix nodefile.Replaced. It does nothing if the
// file or folder does not exist. If the new name is already taken, an earlier replacement was not
// finished. moveAside then keeps the data that the earlier replacement moved aside, and removes the
// newer data, which is incomplete.
func (f *Folder) moveAside(name string) error {
	names, err := f.fs.ReadDir(f.dir)
	switch {
	case err != nil || !slices.Contains(names, name):
	case slices.Contains(names, name+nodefile.Replaced):
		err = f.remove(name)
	default:
		err = f.fs.Rename(f.path(name), f.path(name+nodefile.Replaced))
	}
	if err == nil {
		err = f.fs.SyncDir(f.dir)
	}
	if err != nil {
		return fmt.Errorf("move the old data aside: %w", err)
	}
	return nil
}

// remove removes a file, or a folder with files.
func (f *Folder) remove(name string) error {
	files, _ := f.fs.ReadDir(f.path(name)) // fails if name is a file, which is fine
	for _, file := range files {
		if err := f.fs.Remove(vfs.Join(f.path(name), file)); err != nil {
			return err
		}
	}
	return f.fs.Remove(f.path(name))
}

// oldData returns the path of the old log that is kept while the node is being replaced, or "" if
// there is none.
func (f *Folder) oldData() string {
	const log = "log"
	names, _ := f.fs.ReadDir(f.dir)
	switch {
	case slices.Contains(names, log+nodefile.Replaced):
		return f.path(log + nodefile.Replaced)
	case f.Identity().Retired() && slices.Contains(names, log):
		return f.path(log)
	}
	return ""
}

// EndReplacement must be called when Engine.ConfirmReplacement returns true. RemoveReplaced can
// then remove the old data.
func (f *Folder) EndReplacement() error {
	return f.update(func(id *Identity) { id.Replacement = nil })
}

// RemoveReplaced removes old data that was moved aside, if there is any.
func (f *Folder) RemoveReplaced() (removed bool, err error) {
	names, err := f.fs.ReadDir(f.dir)
	for _, name := range names {
		if err == nil && strings.HasSuffix(name, nodefile.Replaced) {
			removed, err = true, f.remove(name)
		}
	}
	if err == nil && removed {
		err = f.fs.SyncDir(f.dir)
	}
	return removed, err
}

// lacksSpace returns how many more free bytes the disk needs for a second copy of the node's data,
// or 0.
func (f *Folder) lacksSpace() (missing uint64, err error) {
	names, err := f.fs.ReadDir(f.dir)
	if err != nil {
		return 0, err
	}
	var needed uint64
	for _, dir := range dataFolders {
		if !slices.Contains(names, dir) || slices.Contains(names, dir+nodefile.Replaced) {
			continue // moveAside will not keep this folder
		}
		files, err := f.fs.ReadDir(f.path(dir))
		if err != nil {
			return 0, err
		}
		for _, file := range files {
			size, err := f.fs.Size(vfs.Join(f.path(dir), file))
			if err != nil {
				return 0, err
			}
			needed += uint64(size)
		}
	}
	free, err := f.fs.Free(f.dir)
	return needed - min(needed, free), err
}
