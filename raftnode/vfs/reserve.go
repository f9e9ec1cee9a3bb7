package vfs

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
)

// Reserve is a file system that sets disk space aside in a placeholder file, so that other
// programs cannot take it. If creating or writing a file fails with ENOSPC, Reserve shrinks
// the placeholder and retries. The placeholder contains no data and is never synced.
type Reserve struct {
	FS
	name string
	mu   sync.Mutex // held while the placeholder's size changes
	// overQuota is set after EDQUOT, until Free finds that there is plenty of space.
	overQuota atomic.Bool
}

// releaseSlack is the number of bytes that Reserve releases in addition to the size of a write, to
// leave room for metadata and partial blocks.
const releaseSlack = 16 << 10

// NewReserve wraps fsys in a Reserve whose placeholder is the named file. The file need not exist.
func NewReserve(fsys FS, name string) *Reserve { return &Reserve{FS: fsys, name: name} }

// Held returns the size of the placeholder file, or 0 if the size cannot be read.
func (r *Reserve) Held() int64 {
	if r.overQuota.Load() { // Free may be changing the size
		r.mu.Lock()
		defer r.mu.Unlock()
	}
	return r.heldLocked()
}

func (r *Reserve) heldLocked() int64 {
	size, _ := r.Size(r.name)
	return size
}

// Hold changes the size of the reserve.
func (r *Reserve) Hold(size int64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.note(r.holdLocked(size))
}

// note returns err, and remembers if it shows that there is a quota.
func (r *Reserve) note(err error) error {
	if errors.Is(err, syscall.EDQUOT) {
		r.overQuota.Store(true)
	}
	return err
}

// Shortage returns why the disk is full, if it is: EDQUOT or ENOSPC.
func (r *Reserve) Shortage() error {
	if r.overQuota.Load() {
		return syscall.EDQUOT
	}
	return syscall.ENOSPC
}

// Free grows the placeholder in steps of probeStep, by at most probeBytes.
const (
	probeStep  = 2 << 20
	probeBytes = 64 << 20
)

// Free implements FS. Most file systems do not subtract quotas from their free space. So after
// EDQUOT, Free tries how much the placeholder can grow.
func (r *Reserve) Free(dir string) (uint64, error) {
	free, err := r.FS.Free(dir)
	if err != nil || !r.overQuota.Load() {
		return free, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	held, room := r.heldLocked(), int64(0)
	for ; room < probeBytes; room += probeStep {
		if err = r.holdLocked(held + room + probeStep); err != nil {
			break
		}
	}
	_ = r.holdLocked(held) // if this fails, the reserve is only larger than before
	if !errors.Is(err, syscall.ENOSPC) {
		r.overQuota.Store(false)
		return free, nil
	}
	return min(free, uint64(room)), nil
}

func (r *Reserve) holdLocked(size int64) error {
	held := r.heldLocked()
	if size == held {
		return nil
	}
	f, err := r.FS.Open(r.name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = r.FS.Create(r.name)
	}
	if err != nil {
		return err
	}
	if size < held {
		return errors.Join(f.Truncate(size), f.Close())
	}
	return errors.Join(f.Allocate(size), f.Close())
}

// retry runs op, which needs about the given number of bytes. After ENOSPC it releases part of the
// reserve and tries again, until the reserve is empty.
func (r *Reserve) retry(bytes int64, op func() error) error {
	for bytes += releaseSlack; ; bytes *= 2 {
		if err := r.note(op()); !errors.Is(err, syscall.ENOSPC) || !r.release(bytes) {
			return err
		}
	}
}

func (r *Reserve) release(bytes int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	held := r.heldLocked()
	return held > 0 && r.holdLocked(max(held-bytes, 0)) == nil
}

// Create implements FS.
func (r *Reserve) Create(name string) (f File, err error) {
	if err := r.retry(0, func() error { f, err = r.FS.Create(name); return err }); err != nil {
		return nil, err
	}
	return reserveFile{f, r}, nil
}

// Open implements FS. On some file systems, overwriting needs space too.
func (r *Reserve) Open(name string) (File, error) {
	f, err := r.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return reserveFile{f, r}, nil
}

// Rename implements FS.
func (r *Reserve) Rename(from, to string) error {
	return r.retry(0, func() error { return r.FS.Rename(from, to) })
}

// MkdirAll implements FS.
func (r *Reserve) MkdirAll(dir string) error { return r.note(r.FS.MkdirAll(dir)) }

// WriteFile implements FS.
func (r *Reserve) WriteFile(name string, data []byte) error { return WriteFile(r, name, data) }

// reserveFile is a file whose writes take space from the reserve if the disk is full. A failed Sync
// is never retried, because a second Sync can succeed although the data is lost.
type reserveFile struct {
	File
	r *Reserve
}

// WriteAt implements File.
func (f reserveFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.r.retry(int64(len(p)), func() error { n, err = f.File.WriteAt(p, off); return err })
	return n, err
}

// Allocate implements File. It does not use the reserve.
func (f reserveFile) Allocate(size int64) error { return f.r.note(f.File.Allocate(size)) }

// Sync implements File.
func (f reserveFile) Sync() error { return f.r.note(f.File.Sync()) }

// Zero implements File.
func (f reserveFile) Zero(size int64) error {
	return f.r.retry(size, func() error { return f.File.Zero(size) })
}
