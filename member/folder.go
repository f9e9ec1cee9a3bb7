package member

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/member/internal/fault"
	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/member/internal/watchdog"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/store"
)

// Folder is the folder of a node. It contains the log, the state files, and node.json, which holds
// the node's identity and the manifest of the checkpoints. The caller must have locked the folder.
// Methods may be called concurrently.
type Folder struct {
	fs   *vfs.Reserve
	dir  string
	rand io.Reader
	meta *store.Meta

	mu sync.Mutex // guards id; held while id is written to disk
	id Identity
}

// These are the keys in node.json. The file also has the keys of package storage.
const (
	identityKey = "identity"
	// segmentKey stores the number of the log's last segment.
	segmentKey = "segment"
)

// restoreAdvice ends every error message that recommends restoring a backup.
const restoreAdvice = "restore the folder from a backup made after the node last ran, never from an older one while other nodes run"

// OpenFolder reads a node's folder, which must exist. If the folder is empty, OpenFolder creates a
// uid for it and syncs the uid to disk. rand is the source of uids and start numbers. If the folder
// must not be used, OpenFolder changes nothing and returns an error. The error is a *LostError if
// the cluster can replace the node, and a *RefusedError otherwise.
func OpenFolder(fsys vfs.FS, dir, node string, rand io.Reader) (*Folder, error) {
	f := newFolder(fsys, dir, rand)
	path := f.path(nodefile.Name)
	names, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	if slices.Contains(names, dataroot.MetaDB) {
		if err := f.keepMetaDBLog(); err != nil {
			return nil, fmt.Errorf("data folder: keep the log of release 21388d6d: %w", err)
		}
	}
	if !slices.Contains(names, nodefile.Name) {
		if slices.Contains(names, nodefile.Purged) {
			return nil, &RefusedError{fmt.Sprintf("the purge of %s was interrupted; delete the cluster with --purge-data again, or remove the folder", dir)}
		}
		if logged, err := f.hasLog(); err != nil {
			return nil, fmt.Errorf("data folder: %w", err)
		} else if logged {
			return nil, &LostError{path + " is missing, but the node's log exists"}
		}
	}
	found, err := f.readIdentity()
	if err != nil {
		return nil, refusal(fmt.Errorf("data folder: %w", err))
	}
	if !found {
		uid, err := f.newUID()
		if err != nil {
			return nil, fmt.Errorf("data folder: %w", err)
		}
		return f, f.update(func(id *Identity) { id.Node, id.UID = node, uid })
	}
	if f.id.Node != node {
		return nil, &RefusedError{fmt.Sprintf("folder %s belongs to node %q, not to %q; do not start %q with it, because it may be an older copy; for %q, %s", dir, f.id.Node, node, f.id.Node, node, restoreAdvice)}
	}
	return f, nil
}

func newFolder(fsys vfs.FS, dir string, rand io.Reader) *Folder {
	return &Folder{fs: vfs.NewReserve(fsys, vfs.Join(dir, "log/reserve")), dir: dir, rand: rand}
}

// keepMetaDBLog renames a log of release 21388d6d that release 0ee8579d has moved aside, so that it
// is not removed with replaced data. The cluster that the node has joined has no copy of it.
func (f *Folder) keepMetaDBLog() error {
	aside := f.path("log" + nodefile.Replaced)
	if !dataroot.IsMetaDBLog(aside) {
		return nil
	}
	if err := f.fs.Rename(aside, f.path(dataroot.KeptLog)); err != nil {
		return err
	}
	return f.fs.SyncDir(f.dir)
}

func (f *Folder) path(name string) string { return vfs.Join(f.dir, name) }

// lockName is the name of the file that the process locks while it uses the folder.
const lockName = "lock"

// Removed reports whether the folder was removed or replaced after the process locked it. If so,
// the files that the process has open are deleted, and their data is lost when the process exits.
func (f *Folder) Removed() bool {
	lock, err := f.fs.Lock(f.path(lockName))
	// This process still holds the lock on the original file. If locking succeeded again, the path
	// must now lead to a different file.
	if err == nil {
		lock.Close()
	}
	return err == nil || errors.Is(err, fs.ErrNotExist)
}

// hasLog reports whether there is a log segment.
func (f *Folder) hasLog() (bool, error) {
	names, err := f.fs.ReadDir(f.path("log"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".wal") }), err
}

// Identity returns the node's identity. Its Member must not be modified.
func (f *Folder) Identity() Identity {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.id
}

// update changes the identity on disk, and then in memory.
func (f *Folder) update(change func(*Identity)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := f.id
	change(&id)
	if err := f.meta.Update(map[string]any{identityKey: id}); err != nil {
		return err
	}
	f.id = id
	return nil
}

// Join writes the node's membership to disk. If the folder is retired (its data is lost, and the
// node rejoins as a new replica), Join first moves the folder's old files aside.
func (f *Folder) Join(m *Membership) error {
	// Older programs would take all nodes for founders.
	if m.Revision > 0 || m.RecoveryID > 0 {
		if err := f.meta.Raise(topics.LayoutLevel); err != nil {
			return err
		}
	}
	if f.Identity().Retired() {
		return f.replace(m)
	}
	return f.update(func(id *Identity) { id.Member = m })
}

// Remember stores a newer view of the cluster's nodes, for the next start. The recovery id, and the
// raft id and the uid of the folder's own node stay as they are.
func (f *Folder) Remember(m *Membership) error {
	id, next := f.Identity(), *m
	own, _ := id.Member.byName(id.Node)
	next.Nodes = slices.Clone(m.Nodes)
	for i := range next.Nodes {
		if n := &next.Nodes[i]; n.Name == own.Name {
			n.RaftID, n.UID = own.RaftID, own.UID
		}
	}
	if next.Revision == id.Member.Revision && next.Recovery == id.Member.Recovery && slices.Equal(next.Nodes, id.Member.Nodes) {
		return nil
	}
	if err := f.meta.Raise(topics.LayoutLevel); err != nil {
		return err
	}
	return f.update(func(id *Identity) { next.RecoveryID, id.Member = id.Member.RecoveryID, &next })
}

// CountStart chooses the start number (Identity.Start) for this run of the node, and writes the
// number to disk. It is higher than every start number in node.json and in the log.
//
// The result "older" is true if the log contains a later start than node.json does. This means that
// node.json was replaced by an older copy. That is harmless, because the new number is also higher
// than the one in the log.
func (f *Folder) CountStart() (older bool, err error) {
	last, err := wal.LastStart(f.fs, f.path("log"))
	if err != nil {
		return false, refusal(err)
	}
	var random [4]byte
	if _, err := io.ReadFull(f.rand, random[:]); err != nil {
		return false, fmt.Errorf("generate a start number: %w", err)
	}
	err = f.update(func(id *Identity) {
		older = Start(last) > id.Start
		id.Start = max(id.Start, Start(last)).next(binary.LittleEndian.Uint32(random[:]))
	})
	return older, err
}

// OpenLog recovers the node's log, or creates it. It sets the fields FS, Dir, Start, Newest,
// Snapshots, CheckFrom, Unfit and Begun of o itself. CountStart must have been called, unless o.ReadOnly is set.
//
// The number of each new segment is written to node.json before the segment is used. Otherwise, a
// log that has lost its last segments would look complete, and the node would vote although it has
// lost acknowledged entries. If the last segments are missing, OpenLog returns a *wal.CorruptError.
// If all segments are missing, it returns a *LostError.
func (f *Folder) OpenLog(o wal.Options) (*wal.WAL, error) {
	if _, err := f.meta.Get(segmentKey, &o.Newest); err != nil {
		return nil, err
	}
	var err error
	if o.Snapshots, err = storage.Snapshots(f.meta); err != nil {
		return nil, err
	}
	if logged, err := f.hasLog(); err == nil && !logged && o.Newest > 0 {
		return nil, &LostError{fmt.Sprintf("node %s ran before, but its log %s is empty or missing", f.id.Node, f.path("log"))}
	}
	indexed, err := storage.Indexed(f.meta)
	if err != nil {
		return nil, err
	}
	o.CheckFrom = indexed + 1
	o.FS = f.fs
	o.Dir = f.path("log")
	o.Start = uint64(f.Identity().Start)
	o.Begun = func(segment uint64) error { return f.meta.Update(map[string]any{segmentKey: segment}) }
	if disk, ok := fault.Unwrap(watchdog.Unwrap(f.fs.FS)).(vfs.OS); ok && !o.ReadOnly {
		// The log allocates each segment in advance, so that a full disk cannot fail a write to it.
		// That works only if the file is overwritten in place.
		if err := f.fs.MkdirAll(o.Dir); err != nil {
			return nil, err
		}
		_ = disk.DisableCopyOnWrite(o.Dir) // without it, the node works until the disk is full
		o.Unfit = disk.CopiesOnWrite
	}
	return wal.Open(o)
}
