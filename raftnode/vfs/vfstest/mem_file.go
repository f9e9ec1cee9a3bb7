package vfstest

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
)

// memFile is an open file of a Mem.
type memFile struct {
	m        *Mem
	n        *memNode
	name     string
	readOnly bool
	closed   bool
}

// usableLocked returns an error if the file cannot be used.
func (f *memFile) usableLocked(op string, change bool) error {
	switch {
	case f.closed:
		return &fs.PathError{Op: op, Path: f.name, Err: fs.ErrClosed}
	case change && f.readOnly:
		return &fs.PathError{Op: op, Path: f.name, Err: errors.New("bad file descriptor")}
	case f.m.off:
		return ErrPowerOff
	}
	return nil
}

// ReadAt implements File.
func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("read", false); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, &fs.PathError{Op: "read", Path: f.name, Err: fs.ErrInvalid}
	}
	if off >= f.n.data.size {
		return 0, io.EOF
	}
	n := f.n.data.read(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt implements File.
func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("write", true); err != nil {
		return 0, err
	}
	if off < 0 {
		return 0, &fs.PathError{Op: "write", Path: f.name, Err: fs.ErrInvalid}
	}
	half, err := f.m.stepLocked()
	if half {
		p = p[:f.m.rnd.IntN(len(p)+1)]
	}
	f.n.write(extent{off, off + int64(len(p)), bytes.Clone(p)})
	return len(p), err
}

func (n *memNode) write(e extent) {
	if e.off == e.end {
		return
	}
	n.data.put(e)
	n.changes = append(n.changes, change{e, n.data.size})
}

// Sync implements File.
func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("sync", true); err != nil {
		return err
	}
	if _, err := f.m.stepLocked(); err != nil {
		return err // Crash decides which part has reached the disk
	}
	f.n.sync()
	return nil
}

// failSync simulates a failed sync: only some changes reach the disk, but all pages are marked
// clean, so no later sync writes the rest.
func (f *memFile) failSync() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.n.disk = f.m.reached(f.n)
	f.n.changes = nil
	f.n.stale = true
}

// Size implements File.
func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("stat", false); err != nil {
		return 0, err
	}
	return f.n.data.size, nil
}

// Truncate implements File.
func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("truncate", true); err != nil {
		return err
	}
	if size < 0 {
		return &fs.PathError{Op: "truncate", Path: f.name, Err: fs.ErrInvalid}
	}
	_, err := f.m.stepLocked()
	f.n.truncate(size)
	return err
}

func (n *memNode) truncate(size int64) {
	n.changes = append(n.changes, change{extent{off: size, end: max(size, n.data.size)}, size})
	n.data.resize(size)
}

// Zero implements File.
func (f *memFile) Zero(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("truncate", true); err != nil {
		return err
	}
	half, err := f.m.stepLocked()
	if half {
		size = f.m.rnd.Int64N(size + 1)
	}
	f.n.truncate(0)
	f.n.write(extent{end: size})
	if err == nil {
		f.n.sync()
	}
	return err
}

// Allocate implements File.
func (f *memFile) Allocate(size int64) error {
	if now, err := f.Size(); err != nil || now >= size {
		return err
	}
	return f.Truncate(size)
}

// Evict implements File.
func (f *memFile) Evict() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.usableLocked("evict", false); err != nil {
		return err
	}
	if !f.n.stale {
		return nil
	}
	f.n.data, f.n.stale = f.n.disk.clone(), false
	f.n.data.apply(f.n.changes)
	return nil
}

// Close implements File.
func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return &fs.PathError{Op: "close", Path: f.name, Err: fs.ErrClosed}
	}
	f.closed = true
	f.m.files--
	return nil
}
