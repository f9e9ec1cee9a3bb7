package watchdog

import (
	"sync"
	"time"

	"github.com/wiber/wiber/raftnode/vfs"
)

// Calls is a set of kinds of calls to the disk.
type Calls uint8

// The kinds of calls. Writes include syncs and changes of folders.
const (
	Reads Calls = 1 << iota
	Writes
)

// disk tracks the calls to the disk that are in progress. It cannot tell which goroutine makes a
// call, so a loop is assumed to wait for any call of the kinds that it uses.
type disk struct {
	mu        sync.Mutex // guards the fields below; never held during a call
	slots     []call     // a free slot has the kind 0
	free      []int
	completed uint64
}

type call struct {
	kind     Calls
	op, path string
	age      time.Duration // counted in checks; negative before the first
}

// begin records a call, and returns the argument for end.
func (d *disk) begin(kind Calls, op, path string) (slot int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if n := len(d.free); n > 0 {
		slot, d.free = d.free[n-1], d.free[:n-1]
	} else {
		slot, d.slots = len(d.slots), append(d.slots, call{})
	}
	d.slots[slot] = call{kind, op, path, -Interval}
	return slot
}

func (d *disk) end(slot int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slots[slot] = call{}
	d.free = append(d.free, slot)
	d.completed++
}

// diskState is the disk at one check.
type diskState struct {
	open      []call
	completed uint64
}

// check ages the calls in progress, and returns them.
func (d *disk) check() diskState {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := diskState{completed: d.completed}
	for i := range d.slots {
		if c := &d.slots[i]; c.kind != 0 {
			c.age += Interval
			s.open = append(s.open, *c)
		}
	}
	return s
}

// oldest returns the oldest open call of the given kinds, or nil.
func (s diskState) oldest(kinds Calls) (oldest *call) {
	for i := range s.open {
		if c := &s.open[i]; c.kind&kinds != 0 && (oldest == nil || c.age > oldest.age) {
			oldest = c
		}
	}
	return oldest
}

// FS returns a file system that tells the watchdog about its calls. Files from OpenDirect are left
// out: only the scrub reads them, which never ends, and for which no loop waits.
func (w *Watchdog) FS(fsys vfs.FS) vfs.FS { return watchedFS{fsys, &w.disk} }

// Unwrap returns the file system that was passed to Watchdog.FS, or else fsys itself.
func Unwrap(fsys vfs.FS) vfs.FS {
	if w, ok := fsys.(watchedFS); ok {
		return w.FS
	}
	return fsys
}

type watchedFS struct {
	vfs.FS
	disk *disk
}

func (w watchedFS) Create(name string) (vfs.File, error)   { return w.open(Writes, name, w.FS.Create) }
func (w watchedFS) Open(name string) (vfs.File, error)     { return w.open(Reads, name, w.FS.Open) }
func (w watchedFS) OpenRead(name string) (vfs.File, error) { return w.open(Reads, name, w.FS.OpenRead) }

func (w watchedFS) open(kind Calls, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	defer w.disk.end(w.disk.begin(kind, "lookup", name))
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	return watchedFile{f, name, w.disk}, nil
}

func (w watchedFS) ReadFile(name string, limit int64) ([]byte, error) {
	return vfs.ReadFile(w, name, limit)
}

func (w watchedFS) WriteFile(name string, data []byte) error { return vfs.WriteFile(w, name, data) }

func (w watchedFS) Remove(name string) error {
	defer w.disk.end(w.disk.begin(Writes, "removal", name))
	return w.FS.Remove(name)
}

func (w watchedFS) Rename(from, to string) error {
	defer w.disk.end(w.disk.begin(Writes, "rename", from))
	return w.FS.Rename(from, to)
}

func (w watchedFS) SyncDir(dir string) error {
	defer w.disk.end(w.disk.begin(Writes, "sync", dir))
	return w.FS.SyncDir(dir)
}

type watchedFile struct {
	vfs.File
	name string
	disk *disk
}

func (f watchedFile) ReadAt(p []byte, off int64) (int, error) {
	defer f.disk.end(f.disk.begin(Reads, "read", f.name))
	return f.File.ReadAt(p, off)
}

func (f watchedFile) WriteAt(p []byte, off int64) (int, error) {
	defer f.disk.end(f.disk.begin(Writes, "write", f.name))
	return f.File.WriteAt(p, off)
}

func (f watchedFile) Sync() error {
	defer f.disk.end(f.disk.begin(Writes, "sync", f.name))
	return f.File.Sync()
}

func (f watchedFile) Truncate(size int64) error {
	defer f.disk.end(f.disk.begin(Writes, "write", f.name))
	return f.File.Truncate(size)
}

func (f watchedFile) Allocate(size int64) error {
	defer f.disk.end(f.disk.begin(Writes, "write", f.name))
	return f.File.Allocate(size)
}

// Zero consists of many writes and syncs, each of which is progress.
func (f watchedFile) Zero(size int64) error { return vfs.Zero(f, size) }
