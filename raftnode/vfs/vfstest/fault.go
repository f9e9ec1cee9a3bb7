package vfstest

import (
	"io"
	"io/fs"
	"strings"
	"sync"

	"github.com/wiber/wiber/raftnode/vfs"
)

// Op is a kind of call to which a Rule can apply.
type Op string

// The calls to which a Rule can apply.
const (
	OpCreate   Op = "create"
	OpOpen     Op = "open"
	OpRead     Op = "read"
	OpWrite    Op = "write" // also File.Zero and File.Allocate
	OpSync     Op = "sync"
	OpTruncate Op = "truncate"
	OpRename   Op = "rename"
	OpRemove   Op = "remove"
	OpMkdir    Op = "mkdir"
	OpSyncDir  Op = "syncdir"
)

// Rule makes calls fail. An empty Op matches every kind of call, and an empty Name matches every
// file.
type Rule struct {
	// Op restricts the rule to one kind of call.
	Op Op
	// Name restricts the rule to files whose path contains this string.
	Name string
	// After is the number of matching calls that succeed first.
	After int
	// Count is the number of calls that fail after that; 0 means all.
	Count int
	// Err is the error with which the calls fail. If it is nil, they succeed, which is useful for a
	// rule that should only run Do.
	Err error
	// Torn makes a failing WriteAt write the first half of its data before it returns the error.
	Torn bool
	// Do, if set, runs before each call that the rule affects. No lock is held, so Do may block.
	Do func()
}

// Fault wraps a file system and makes selected calls fail or block. If the wrapped file system is a
// Mem, a failed sync also loses a random part of the unsynced data, as it can on Linux: see
// memFile.failSync.
type Fault struct {
	fs vfs.FS

	mu    sync.Mutex
	rules []*Rule
	free  func() int64 // returns the number of bytes left on the disk; nil if there is no limit (see Limit)
}

// NewFault wraps fsys. It starts without rules.
func NewFault(fsys vfs.FS) *Fault { return &Fault{fs: fsys} }

// Add adds a rule. The first matching rule applies.
func (f *Fault) Add(r Rule) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = append(f.rules, &r)
}

// Clear removes all rules.
func (f *Fault) Clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = nil
}

// ReadOnly makes all calls that change something fail with fs.ErrPermission.
func (f *Fault) ReadOnly() {
	for _, op := range []Op{OpCreate, OpWrite, OpSync, OpTruncate, OpRename, OpRemove, OpMkdir, OpSyncDir} {
		f.Add(Rule{Op: op, Err: fs.ErrPermission})
	}
}

// hit applies the matching rule. It returns the error to fail with, and whether a failing write
// should still write half of its data (Rule.Torn).
func (f *Fault) hit(op Op, name string) (err error, torn bool) {
	r := f.match(op, name)
	if r == nil {
		return nil, false
	}
	if r.Do != nil {
		r.Do()
	}
	if r.Err == nil {
		return nil, false
	}
	return &fs.PathError{Op: string(op), Path: name, Err: r.Err}, r.Torn
}

func (f *Fault) match(op Op, name string) *Rule {
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, r := range f.rules {
		if (r.Op != "" && r.Op != op) || !strings.Contains(name, r.Name) {
			continue
		}
		if r.After > 0 {
			r.After--
			return nil
		}
		if r.Count > 0 {
			if r.Count--; r.Count == 0 {
				f.rules = append(f.rules[:i:i], f.rules[i+1:]...)
			}
		}
		return r
	}
	return nil
}

// Create implements FS.
func (f *Fault) Create(name string) (vfs.File, error) {
	if err, _ := f.hit(OpCreate, name); err != nil {
		return nil, err
	}
	return f.wrap(name)(f.fs.Create(name))
}

// Open implements FS.
func (f *Fault) Open(name string) (vfs.File, error) {
	if err, _ := f.hit(OpOpen, name); err != nil {
		return nil, err
	}
	return f.wrap(name)(f.fs.Open(name))
}

// OpenRead implements FS.
func (f *Fault) OpenRead(name string) (vfs.File, error) {
	if err, _ := f.hit(OpOpen, name); err != nil {
		return nil, err
	}
	return f.wrap(name)(f.fs.OpenRead(name))
}

// OpenDirect implements FS.
func (f *Fault) OpenDirect(name string) (vfs.File, error) {
	if err, _ := f.hit(OpOpen, name); err != nil {
		return nil, err
	}
	return f.wrap(name)(f.fs.OpenDirect(name))
}

func (f *Fault) wrap(name string) func(vfs.File, error) (vfs.File, error) {
	return func(file vfs.File, err error) (vfs.File, error) {
		if err != nil {
			return nil, err
		}
		return &faultFile{f, file, name}, nil
	}
}

// ReadFile implements FS.
func (f *Fault) ReadFile(name string, limit int64) ([]byte, error) {
	return vfs.ReadFile(f, name, limit)
}

// WriteFile implements FS.
func (f *Fault) WriteFile(name string, data []byte) error { return vfs.WriteFile(f, name, data) }

// MkdirAll implements FS.
func (f *Fault) MkdirAll(dir string) error {
	if err, _ := f.hit(OpMkdir, dir); err != nil {
		return err
	}
	return f.fs.MkdirAll(dir)
}

// ReadDir implements FS.
func (f *Fault) ReadDir(dir string) ([]string, error) {
	if err, _ := f.hit(OpRead, dir); err != nil {
		return nil, err
	}
	return f.fs.ReadDir(dir)
}

// Remove implements FS.
func (f *Fault) Remove(name string) error {
	if err, _ := f.hit(OpRemove, name); err != nil {
		return err
	}
	return f.fs.Remove(name)
}

// Rename implements FS.
func (f *Fault) Rename(from, to string) error {
	if err, _ := f.hit(OpRename, to); err != nil {
		return err
	}
	return f.fs.Rename(from, to)
}

// SyncDir implements FS.
func (f *Fault) SyncDir(dir string) error {
	if err, _ := f.hit(OpSyncDir, dir); err != nil {
		return err
	}
	return f.fs.SyncDir(dir)
}

// Size implements FS.
func (f *Fault) Size(name string) (int64, error) {
	if err, _ := f.hit(OpRead, name); err != nil {
		return 0, err
	}
	return f.fs.Size(name)
}

// Lock implements FS.
func (f *Fault) Lock(name string) (io.Closer, error) {
	if err, _ := f.hit(OpCreate, name); err != nil {
		return nil, err
	}
	return f.fs.Lock(name)
}

type faultFile struct {
	f    *Fault
	file vfs.File
	name string
}

// ReadAt implements File.
func (f *faultFile) ReadAt(p []byte, off int64) (int, error) {
	if err, _ := f.f.hit(OpRead, f.name); err != nil {
		return 0, err
	}
	return f.file.ReadAt(p, off)
}

// WriteAt implements File.
func (f *faultFile) WriteAt(p []byte, off int64) (int, error) {
	err, torn := f.hitWrite(off + int64(len(p)))
	if err == nil {
		return f.file.WriteAt(p, off)
	}
	if !torn {
		return 0, err
	}
	n, werr := f.file.WriteAt(p[:len(p)/2], off)
	if werr != nil {
		return n, werr
	}
	return n, err
}

// Sync implements File.
func (f *faultFile) Sync() error {
	if err, _ := f.f.hit(OpSync, f.name); err != nil {
		if m, ok := f.file.(interface{ failSync() }); ok {
			m.failSync()
		}
		return err
	}
	return f.file.Sync()
}

// Size implements File.
func (f *faultFile) Size() (int64, error) { return f.file.Size() }

// Truncate implements File.
func (f *faultFile) Truncate(size int64) error {
	if err, _ := f.f.hit(OpTruncate, f.name); err != nil {
		return err
	}
	return f.file.Truncate(size)
}

// Zero implements File.
func (f *faultFile) Zero(size int64) error {
	if err, _ := f.hitWrite(size); err != nil {
		return err
	}
	return f.file.Zero(size)
}

// Allocate implements File.
func (f *faultFile) Allocate(size int64) error {
	if err, _ := f.hitWrite(size); err != nil {
		return err
	}
	return f.file.Allocate(size)
}

// Evict implements File.
func (f *faultFile) Evict() error { return f.file.Evict() }

// Close implements File.
func (f *faultFile) Close() error { return f.file.Close() }
