package migrate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

const (
	headerBytes = 4096
	frameHead   = 32
	// maxSegmentBytes is the size of a segment that was created for one frame of the largest size.
	// Other segments have at most 64 MiB.
	maxSegmentBytes = 257 << 20
)

// entry is a raft entry. Its data points into the segment.
type entry struct {
	group, index, term uint64
	data               []byte
}

// visitor receives the content of a node's log, in the order in which it was written. Only the
// field entry is required.
type visitor struct {
	entry  func(entry) error
	commit func(group, index uint64)
	// damage reports that frames are missing at this point, although they were synced.
	damage func(error)
	// torn reports that the log ends with an incomplete frame.
	torn func()
}

// header is the first block of a segment.
type header struct {
	life       uint64
	prevLife   uint64
	prevEnd    uint64 // where the frames of the previous segment end
	firstFrame uint64
}

func parseHeader(b []byte, number uint64) (header, error) {
	if len(b) < headerBytes || string(b[:8]) != "WIBERWAL" || le.Uint32(b[8:]) != 1 ||
		crc32.Checksum(b[:headerBytes-4], castagnoli) != le.Uint32(b[headerBytes-4:]) || le.Uint64(b[24:]) != number {
		return header{}, errors.New("the header is damaged")
	}
	return header{le.Uint64(b[16:]), le.Uint64(b[32:]), le.Uint64(b[40:]), le.Uint64(b[48:])}, nil
}

// logReader reads a node's log, with one segment in memory. It continues after damage.
type logReader struct {
	visitor
	dir    string
	buffer []byte
}

// read visits the whole log. It fails only if v.entry fails or ctx ends.
func (r *replica) read(ctx context.Context, v visitor) error {
	if v.damage == nil {
		v.commit, v.damage, v.torn = func(_, _ uint64) {}, func(error) {}, func() {}
	}
	l := &logReader{visitor: v, dir: r.log}
	numbers, err := l.segments()
	if err != nil {
		v.damage(err)
	}
	last := uint64(0)
	for _, number := range numbers {
		if number != last+1 {
			v.damage(fmt.Errorf("%s is missing", l.path(last+1)))
		}
		if err := errors.Join(ctx.Err(), l.readSegment(number, number >= max(r.segment, numbers[len(numbers)-1]))); err != nil {
			return err
		}
		last = number
	}
	if last < max(r.segment, 1) {
		v.damage(fmt.Errorf("%s is missing", l.path(last+1)))
	}
	return nil
}

func (l *logReader) path(number uint64) string {
	return filepath.Join(l.dir, fmt.Sprintf("%012d.wal", number))
}

func (l *logReader) segments() (numbers []uint64, err error) {
	entries, err := os.ReadDir(l.dir)
	for _, e := range entries {
		n, err := strconv.ParseUint(strings.TrimSuffix(e.Name(), ".wal"), 10, 64)
		if err == nil && e.Name() == filepath.Base(l.path(n)) && !e.Type().IsDir() {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// load returns a segment's header and up to limit bytes of the file, valid until the next call.
func (l *logReader) load(number uint64, limit int64) (header, []byte, error) {
	st, err := os.Stat(l.path(number))
	if err != nil {
		return header{}, nil, err
	}
	if !st.Mode().IsRegular() || st.Size() > maxSegmentBytes {
		return header{}, nil, fmt.Errorf("%s is not a file of at most %d bytes", l.path(number), maxSegmentBytes)
	}
	f, err := os.Open(l.path(number))
	if err != nil {
		return header{}, nil, err
	}
	defer f.Close()
	size := int(min(st.Size(), limit))
	if len(l.buffer) < size {
		l.buffer = make([]byte, size)
	}
	b := l.buffer[:size]
	if _, err := io.ReadFull(f, b); err != nil {
		return header{}, nil, fmt.Errorf("read %s: %w", f.Name(), err)
	}
	h, err := parseHeader(b, number)
	if err != nil {
		return h, nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return h, b, nil
}

func (l *logReader) readSegment(number uint64, isLast bool) error {
	next, _, err := l.load(number+1, headerBytes) // reading that segment reports its damage
	sealed := err == nil
	h, b, err := l.load(number, maxSegmentBytes)
	if err != nil {
		l.damage(err)
		return nil
	}
	if sealed && next.prevLife != h.life {
		l.damage(fmt.Errorf("%s does not belong to this log", l.path(number)))
		return nil
	}
	truncated := isLast && len(b)%headerBytes != 0 // only a sealed segment is cut to its frames
	if sealed {
		truncated = next.prevEnd > uint64(len(b))
		b = b[:min(next.prevEnd, uint64(len(b)))]
	}
	err = (&segment{l.path(number), h.life, b, sealed}).visit(l.visitor)
	if truncated {
		l.damage(fmt.Errorf("%s is truncated", l.path(number)))
	}
	return err
}

// segment is the content of a file of the log.
type segment struct {
	path string
	life uint64
	data []byte
	// sealed means that all of data was synced. Otherwise the log may end anywhere in it.
	sealed bool
}

// visit visits the records of all valid frames. An invalid frame is damage if it is known to have
// been synced. Otherwise it is the end of the log.
func (s *segment) visit(v visitor) error {
	for at := headerBytes; at < len(s.data); {
		payload, _, ok := s.frame(at)
		if ok {
			if err := visitRecords(payload, v); errors.Is(err, errRecord) {
				v.damage(fmt.Errorf("%s is damaged at byte %d: %w", s.path, at, err))
			} else if err != nil {
				return err
			}
			at += frameHead + len(payload)
			continue
		}
		if !s.sealed && !s.wasSynced(at) {
			if len(bytes.TrimLeft(s.data[at:], "\x00")) > 0 {
				v.torn()
			}
			return nil
		}
		v.damage(fmt.Errorf("%s is damaged at byte %d", s.path, at))
		at = s.frameAfter(at)
	}
	return nil
}

// frame returns the payload of the frame at an offset, and the offset up to which the segment was
// synced before the frame was written.
func (s *segment) frame(at int) (payload []byte, synced uint64, ok bool) {
	r := reader{rest: s.data[at:]}
	sum, length, life, _, synced := r.u32(), r.u32(), r.u64(), r.u64(), r.u64()
	r.require(life == s.life && synced >= headerBytes && synced <= uint64(at))
	if payload = r.take(int(length)); r.failed {
		return nil, 0, false
	}
	var seed [16]byte
	le.PutUint64(seed[:], s.life)
	le.PutUint64(seed[8:], uint64(at))
	return payload, synced, sum == crc32.Update(crc32.Checksum(seed[:], castagnoli), castagnoli, s.data[at+4:at+frameHead+len(payload)])
}

// frameAfter returns the offset of the first valid frame after an offset, or the segment's size.
func (s *segment) frameAfter(at int) int {
	life := le.AppendUint64(nil, s.life)
	for at++; at+frameHead <= len(s.data); at++ {
		i := bytes.Index(s.data[at+8:], life)
		if i < 0 {
			break
		}
		at += i
		if _, _, ok := s.frame(at); ok {
			return at
		}
	}
	return len(s.data)
}

// wasSynced reports whether a later frame proves that the byte at an offset was synced.
func (s *segment) wasSynced(offset int) bool {
	for at := s.frameAfter(offset); at < len(s.data); at = s.frameAfter(at) {
		if _, synced, _ := s.frame(at); synced > uint64(offset) {
			return true
		}
	}
	return false
}

// Kinds of records. The format has a third kind, which that release never wrote.
const (
	kindState   = 1
	kindEntries = 2
)

var errRecord = errors.New("a record is malformed")

// visitRecords visits the records of a frame. The frame's checksum covers those of its entries.
func visitRecords(payload []byte, v visitor) error {
	r := reader{rest: payload}
	for len(r.rest) > 0 {
		kind, count, group := r.u32(), r.u32(), r.u64()
		r.require(kind == kindState || kind == kindEntries)
		if kind == kindState {
			if _, _, commit := r.u64(), r.u64(), r.u64(); !r.failed {
				v.commit(group, commit)
			}
			continue
		}
		first := r.u64()
		r.require(first > 0 && first < 1<<62)
		for i := uint64(0); i < uint64(count) && !r.failed; i++ {
			// The two highest bits of the size are the type of the entry, which is always 0.
			_, size, term := r.u32(), r.u32(), r.u64()
			r.require(term > 0)
			if data := r.take(int(size)); !r.failed {
				if err := v.entry(entry{group, first + i, term, data}); err != nil {
					return err
				}
			}
		}
	}
	if r.failed {
		return errRecord
	}
	return nil
}
