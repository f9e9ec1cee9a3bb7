package wal

import (
	"errors"
	"fmt"
	"syscall"
)

// ErrNoSpace means that Append or Idle could not create the next segment because the disk is full.
// Nothing was written, and the call can be repeated.
var ErrNoSpace = errors.New("wal: the disk is full")

// fail records and returns the result of a write. After any error except ErrNoSpace, all further
// writes fail.
func (w *WAL) fail(err error) error {
	if !errors.Is(err, ErrNoSpace) {
		w.err = err
	}
	return err
}

// rollError converts an ENOSPC error from starting a new segment (see roll) to ErrNoSpace. It also
// marks the active segment as full, because the new segment may already exist under its final name,
// with a header that records where the active segment ends. The next call of roll replaces that new
// segment.
func (w *WAL) rollError(err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	w.room = w.off
	return fmt.Errorf("%w: %w", ErrNoSpace, err)
}

// spareBytes returns the size of the next new spare, or 0 if the disk is too full for one. A spare
// takes only a small part of the free space, which other nodes may share.
func (w *WAL) spareBytes() int64 {
	size := min(2*max(w.prepared, w.o.FirstSegmentBytes), w.o.SegmentBytes)
	free, err := w.fs.Free(w.o.Dir)
	if err != nil || free/8 >= uint64(size) {
		return size
	}
	if size = int64(free/8) / blockBytes * blockBytes; size < w.o.FirstSegmentBytes {
		return 0
	}
	return size
}

// FirstSegmentBytes returns Options.FirstSegmentBytes, or its default.
func (w *WAL) FirstSegmentBytes() int64 { return w.o.FirstSegmentBytes }

// UsedBytes returns the bytes in use of all segments.
func (w *WAL) UsedBytes() (n int64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, list := range [][]*segment{w.archive, w.segments} {
		for _, seg := range list {
			n += seg.end
		}
	}
	return n
}
