package vfstest

import (
	"io/fs"
	"syscall"
)

// Bytes returns the total size of all files.
func (m *Mem) Bytes() (n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.live {
		n += f.data.size
	}
	return n
}

// Limit simulates a nearly full disk. The argument free returns the number of bytes that are left.
// Fault.Free reports this number, and a write fails with ENOSPC if it would grow a file by more
// than this number. Limit(nil) removes the limit.
func (f *Fault) Limit(free func() int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.free = free
}

func (f *Fault) limit() (free int64, limited bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.free == nil {
		return 0, false
	}
	return max(f.free(), 0), true
}

// Free implements FS.
func (f *Fault) Free(dir string) (uint64, error) {
	if free, limited := f.limit(); limited {
		return uint64(free), nil
	}
	return f.fs.Free(dir)
}

// hitWrite decides whether a write that ends at the offset end fails. It returns ENOSPC if the
// write would grow the file by more than Limit allows, and otherwise the result of Fault.hit.
func (f *faultFile) hitWrite(end int64) (err error, torn bool) {
	if size, err := f.Size(); err == nil && end > size {
		if free, limited := f.f.limit(); limited && end-size > free {
			return &fs.PathError{Op: string(OpWrite), Path: f.name, Err: syscall.ENOSPC}, false
		}
	}
	return f.f.hit(OpWrite, f.name)
}
