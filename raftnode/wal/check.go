package wal

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// damagedSuffix is added to the name of a damaged index file.
const damagedSuffix = ".damaged"

// File describes a segment or an index file. The part of the file before the offset Bytes does not
// change any more. Only the active segment still grows beyond that offset.
type File struct {
	Name  string // the file's name within the log's folder
	Bytes int64  // size of the used part; a segment's file may be longer
}

// File returns the name of the segment's file.
func (p Pos) File() string { return segmentName(p.Segment) }

// checkBuffers holds the read buffers of Check.
var checkBuffers = sync.Pool{New: func() any { return new([windowBytes]byte) }}

// Files returns the files that Check can read. The last one is the active segment.
func (w *WAL) Files() []File {
	w.mu.RLock()
	defer w.mu.RUnlock()
	files := make([]File, 0, 2*(len(w.archive)+len(w.segments)))
	for _, seg := range slices.Concat(w.archive, w.segments) {
		if x := seg.index; x != nil && !x.aside.Load() {
			files = append(files, File{indexName(seg.number), x.bytes()})
		}
		files = append(files, File{segmentName(seg.number), seg.end})
	}
	return files
}

// Check verifies the checksums of one of the files that WAL.Files lists. It reads from the device,
// not from the page cache. It starts at the offset from, which must be 0 or the result of an
// earlier Check, and reads at least n bytes or to the end of the file. It returns the offset at
// which to continue, or File.Bytes at the end. If the file is damaged or missing, the error is a
// *CorruptError.
func (w *WAL) Check(name string, from, n int64) (next int64, err error) {
	number, isIndex := numberOf(name), strings.HasSuffix(name, indexSuffix)
	w.mu.RLock()
	seg := w.segmentLocked(number)
	if seg != nil {
		// Work on a copy, because Append may change seg.end once the lock is released.
		seg = &segment{number: number, life: seg.life, end: seg.end, index: seg.index}
	}
	w.mu.RUnlock()
	if seg == nil || isIndex && seg.index == nil {
		return from, fmt.Errorf("wal: check %s: there is no such file", name)
	}
	f, err := w.fs.OpenDirect(w.path(name))
	if err != nil {
		return from, unreadable(w.path(name), from, err)
	}
	defer f.Close()
	buf := checkBuffers.Get().(*[windowBytes]byte)
	defer checkBuffers.Put(buf)
	if isIndex {
		next, err = seg.index.check(f, from, n, buf[:indexChunk])
	} else {
		next, err = seg.check(f, from, n, buf[:])
	}
	if err != nil {
		return next, unreadable(w.path(name), next, err)
	}
	return next, nil
}

// unreadable returns the error for a file that cannot be read, or whose content is wrong. It is a
// *CorruptError unless the reason may be temporary.
func unreadable(path string, off int64, err error) error {
	var bad errFrame
	switch {
	case errors.As(err, &bad):
		err = bad.reason
	case errors.Is(err, fs.ErrNotExist):
		err = errors.New("the file is missing")
	case errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the file is truncated")
	case !errors.Is(err, syscall.EIO):
		return fmt.Errorf("wal: read %s at %d: %w", path, off, err)
	}
	return &CorruptError{path, off, err}
}

// check verifies the header and the frames of a segment, and the entries in them.
func (s *segment) check(f io.ReaderAt, from, n int64, buf []byte) (int64, error) {
	if from == 0 {
		b := make([]byte, headerBytes)
		if err := readFull(f, b, 0); err != nil {
			return 0, err
		}
		h, err := decodeHeader(b)
		if err == nil && (h.number != s.number || h.life != s.life) {
			err = fmt.Errorf("the header is that of segment %d with life %016x", h.number, h.life)
		}
		if err != nil {
			return 0, errFrame{err}
		}
		from, n = headerBytes, n-headerBytes
	}
	// The checksum of a frame covers the segment's life and the offset. A frame with a valid checksum
	// is therefore in the right place, and its number need not be checked.
	fr := &frames{r: f, life: s.life, size: s.end, buf: buf[:0], ahead: int(min(max(n, blockBytes), windowBytes))}
	for off, end := from, from+n; ; {
		if off >= min(end, s.end) {
			return off, nil
		}
		_, b, err := fr.at(off)
		if err == nil {
			err = eachRecord(b[frameHead:], off+frameHead, record.check)
		}
		if err != nil {
			return off, err
		}
		off += int64(len(b))
	}
}

// check verifies the checksums of a record's entries.
func (r record) check() error {
	if r.kind != kindEntries {
		return nil
	}
	var bad error
	r.each(func(index uint64, ref ref, _ uint64) {
		at := int64(ref.off) - r.off
		if _, err := decodeEntry(r.body[at:ref.end()-r.off], ref, r.group, index); err != nil && bad == nil {
			bad = errFrame{err}
		}
	})
	return bad
}

// check verifies the blocks of an index file.
func (x *indexFile) check(f io.ReaderAt, from, n int64, buf []byte) (int64, error) {
	size := x.bytes()
	for end := min(from+n, size); from < end; {
		b := buf[:min(int64(len(buf)), size-from)]
		if err := readFull(f, b, from); err != nil {
			return from, err
		}
		for ; len(b) > 0; b = b[blockBytes:] {
			valid := validBlock(b[:blockBytes], x.foot.life, uint64(from)/blockBytes)
			if from == size-blockBytes {
				foot, _, err := decodeFooter(b, size)
				valid = err == nil && foot == x.foot
			}
			if !valid {
				return from, errFrame{errors.New("the block's checksum is wrong")}
			}
			from += blockBytes
		}
	}
	return from, nil
}

// bytes returns the size of the file.
func (x *indexFile) bytes() int64 { return int64(x.foot.start(sections)+1) * blockBytes }

// Seal ends the segment with this file name if it is the active one, and begins the next. Only a
// sealed segment can be replaced. Seal fails like Append.
func (w *WAL) Seal(name string) error {
	w.mu.RLock()
	seg := w.segments[len(w.segments)-1]
	w.mu.RUnlock()
	if segmentName(seg.number) != name {
		return nil
	}
	w.appendMu.Lock()
	defer w.appendMu.Unlock()
	if w.err != nil || w.life != seg.life {
		return w.err
	}
	w.room = w.off
	return w.fail(w.idle())
}

// SetIndexAside adds the suffix ".damaged" to the name of a damaged index file, so that the next
// start does not use it. The intact blocks of the file are used until RewriteIndex replaces it.
func (w *WAL) SetIndexAside(name string) error {
	number := numberOf(name)
	w.mu.RLock()
	seg := w.segmentLocked(number)
	w.mu.RUnlock()
	if seg == nil || seg.index == nil {
		return fmt.Errorf("wal: set %s aside: there is no such file", name)
	}
	if err := w.setAside(name); err != nil {
		return err
	}
	seg.index.aside.Store(true)
	return nil
}

func (w *WAL) setAside(name string) error {
	err := w.fs.Rename(w.path(name), w.path(name+damagedSuffix))
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		err = w.fs.SyncDir(w.o.Dir)
	}
	if err != nil {
		return fmt.Errorf("wal: set %s aside: %w", name, err)
	}
	return nil
}

// damagedIndex returns the CorruptError in err if it refers to an index file, and nil otherwise.
func damagedIndex(err error) *CorruptError {
	var c *CorruptError
	if errors.As(err, &c) && strings.HasSuffix(c.Segment, indexSuffix) {
		return c
	}
	return nil
}
