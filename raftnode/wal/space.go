package wal

import (
	"errors"
	"fmt"
	"syscall"
)

// ErrNoSpace means that Append or Idle could not create the next segment because the disk is full.
// Nothing was written, and the call can be repeated.
var ErrNoSpace = errors.New("wal: the disk is full")

// fail returns err, the result of a write. If err is an error other than ErrNoSpace, fail also
// stores it, so that all further writes fail with it.
func (w *WAL) fail(err error) error {
	if !errors.Is(err, ErrNoSpace) {
		w.err = err
	}
	return err
}

// rollError converts an ENOSPC error from starting a new segment (see roll) to ErrNoSpace. It also
// marks the active segment as full, so that nothing more is appended to it. This is necessary
// because the failed attempt may have left the new segment on disk, with a header that says where
// the active segment ends. The next call of roll replaces that leftover file.
func (w *WAL) rollError(err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	w.room = w.off
	return fmt.Errorf("%w: %w", ErrNoSpace, err)
}

// spareBytes returns the size for a new spare (the file prepared in advance for the next segment),
// or 0 if the disk is too full for one. A spare takes at most an eighth of the free space, because
// other nodes may use the same disk.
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

// UsedBytes returns the total size of all segments, without the unused space at the end of their
// files.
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

// TruncateUnused gives the unused end of a sealed segment's file back to the file system, if it is
// more than a sixteenth of the used part. A segment is sealed when the next frame does not fit, so
// one between two large frames can be almost empty. A fuller file keeps its size, so that it can be
// reused. Only the goroutine that calls Commit may call TruncateUnused.
func (w *WAL) TruncateUnused(s Segment) {
	if !w.o.ReadOnly {
		w.truncate(s.Number, s.Bytes, s.Bytes/16)
	}
}

// truncate shortens the file of a sealed segment to end, if it is longer by more than slack. Errors
// are ignored, because a failed truncation only wastes space.
func (w *WAL) truncate(number uint64, end, slack int64) {
	name := w.path(segmentName(number))
	if size, err := w.fs.Size(name); err != nil || size <= end+slack {
		return
	}
	if f, err := w.fs.Open(name); err == nil {
		_ = f.Truncate(end)
		_ = f.Close()
	}
}
