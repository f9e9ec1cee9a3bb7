package wal

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/timesvc/latency"
)

func (o Options) withDefaults() (Options, error) {
	if o.FS == nil {
		o.FS = vfs.OS{}
	}
	if o.Rand == nil {
		o.Rand = rand.Reader
	}
	if o.Unfit == nil {
		o.Unfit = func(string) bool { return false }
	}
	if o.Mono == nil {
		o.Mono = func() time.Duration { return 0 }
	}
	for _, d := range []struct {
		v   *int64
		def int64
	}{{&o.SegmentBytes, 64 << 20}, {&o.FirstSegmentBytes, 4 << 20}, {&o.TailBytes, 32 << 20}, {&o.IndexCacheBytes, 8 << 20}} {
		if *d.v == 0 {
			*d.v = d.def
		}
	}
	switch {
	case o.Dir == "":
		return o, errors.New("wal: Options.Dir is empty")
	case o.TailBytes < 0 || o.IndexCacheBytes < 0:
		return o, errors.New("wal: a negative memory limit")
	}
	for _, n := range []int64{o.SegmentBytes, o.FirstSegmentBytes} {
		if n < 2*blockBytes || n > maxSegmentBytes || n%blockBytes != 0 {
			return o, fmt.Errorf("wal: a segment of %d bytes: must be a multiple of %d, from %d to %d", n, blockBytes, 2*blockBytes, maxSegmentBytes)
		}
	}
	return o, nil
}

// Open recovers the log in Options.Dir, or creates it. It reads every segment
// without an index file:
//
//  1. A sealed segment must have valid frames up to its end, which is in the header
//     of the next segment.
//  2. In the last segment, the first invalid frame ends the log, unless a later valid
//     frame shows that it was synced.
//  3. The last segment is sealed at the end of the log. A new segment with a new life
//     begins with the hard states of all groups.
//
// If the log is damaged, Open returns a *CorruptError, and if a file has an unknown format version,
// a *VersionError. In both cases it changes no files. Damaged index files are not an error, nor is
// damage in a segment that has an index file: see Recovery.DamagedIndexes and
// Recovery.DamagedSegments.
func Open(o Options) (*WAL, error) {
	o, err := o.withDefaults()
	if err != nil {
		return nil, err
	}
	var damaged []*CorruptError
	for {
		w := &WAL{
			o: o, fs: o.FS, groups: map[uint64]*Group{}, lasts: map[uint64]uint64{},
			files:     &fileCache{fs: o.FS, dir: o.Dir, open: map[string]*openFile{}},
			blocks:    newBlockCache(o.IndexCacheBytes),
			tail:      tailBudget{limit: o.TailBytes},
			lastStore: storeNumbers,
			recovered: Recovery{DamagedIndexes: damaged},
		}
		err := w.open()
		if err == nil {
			return w, nil
		}
		w.Close()
		index := damagedIndex(err)
		if index == nil {
			return nil, err
		}
		damaged = append(damaged, index) // the next attempt scans the segment instead of this index file
	}
}

func (w *WAL) open() error {
	if err := w.fs.MkdirAll(w.o.Dir); err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	if err := w.loadManifest(); err != nil {
		return err
	}
	w.before = w.lastsLocked()
	dir, err := w.list()
	if err != nil {
		return err
	}
	next := header{number: 1, firstFrame: 1}
	if len(dir.segments) > 0 {
		if next, err = w.recover(dir); err != nil {
			return err
		}
	}
	w.starts = append(w.starts, w.o.Start)
	if err := w.recoveredGroups(); err != nil {
		return err
	}
	for _, c := range w.recovered.DamagedIndexes {
		if w.o.ReadOnly {
			break
		}
		if err := w.setAside(path.Base(c.Segment)); err != nil {
			return err
		}
	}
	if w.o.ReadOnly {
		w.err = ErrReadOnly
		if n := len(w.segments); n > 0 {
			w.segments[n-1].sealed = true // nothing will be appended to it
		}
		return nil
	}
	if err := w.sweep(dir.unlisted); err != nil {
		return err
	}
	states := w.appendStates(make([]byte, frameHead, 4096))
	if err := w.begin(next, int64(len(states))); err != nil {
		return err
	}
	w.trim()
	if len(states) > frameHead {
		w.buf = states
		at, err := w.write(states, true)
		if err != nil {
			return err
		}
		if err := w.publish(nil, at, true, len(w.segments) > 1); err != nil {
			return err
		}
	} else if n := len(w.segments); n > 1 {
		w.segments[n-2].sealed = true
	}
	w.quiet = true
	w.syncs = latency.Histogram{}
	w.written.Store(0)
	w.files.preads.Store(0)
	return nil
}

// listing describes the files that Open found in the log's folder.
type listing struct {
	segments []uint64 // segment numbers, including segments of which only the index file is left
	indexed  map[uint64]bool
	unlisted []string // files to remove, such as segments that are neither in the raft log nor in the archive
}

// list reads the names in the log's folder, and returns an error if a segment is missing. It
// removes temporary files that the previous process did not finish. If it finds a spare (a file
// prepared in advance for the next segment), it records the spare for use.
func (w *WAL) list() (listing, error) {
	l := listing{indexed: map[uint64]bool{}}
	names, err := w.fs.ReadDir(w.o.Dir)
	if err != nil {
		return l, fmt.Errorf("wal: %w", err)
	}
	top := uint64(0)
	for _, name := range names {
		if n := numberOf(strings.TrimSuffix(name, vfs.TempSuffix)); n > 0 && n < w.first || n > storeNumbers {
			if w.segmentLocked(n) == nil {
				l.unlisted = append(l.unlisted, name)
			}
		} else if n, ok := parseName(name, segmentSuffix); ok {
			l.segments = append(l.segments, n)
		} else if n, ok := parseName(name, indexSuffix); ok {
			l.segments = append(l.segments, n)
			l.indexed[n] = !slices.ContainsFunc(w.recovered.DamagedIndexes, func(c *CorruptError) bool { return c.Segment == w.path(name) })
			top = max(top, n)
		} else if name == spareName && w.o.Unfit(w.path(name)) {
			l.unlisted = append(l.unlisted, name)
		} else if name == spareName {
			size, err := w.fs.Size(w.path(name))
			if err != nil {
				return l, fmt.Errorf("wal: %w", err)
			}
			if size >= 2*blockBytes && size <= maxSegmentBytes {
				w.spare.Store(size)
			}
		} else if name == spareName+vfs.TempSuffix || name == nextName {
			if err := w.fs.Remove(w.path(name)); err != nil {
				return l, fmt.Errorf("wal: %w", err)
			}
		}
	}
	l.segments = slices.Compact(l.segments)
	for i, n := range l.segments {
		if want := l.segments[0] + uint64(i); n != want {
			return l, &CorruptError{w.path(segmentName(want)), 0, errors.New("the segment is missing")}
		}
	}
	if w.first > 1 && !slices.Contains(l.segments, w.first) {
		return l, &CorruptError{w.path(segmentName(w.first)), 0, errors.New("the segment is missing")}
	}
	if k := len(l.segments); top > 0 && (k == 0 || l.segments[k-1] <= top) {
		return l, &CorruptError{w.path(segmentName(top + 1)), 0, fmt.Errorf("the segment is missing: segment %d has an index file, so another followed it", top)}
	}
	if k := len(l.segments); w.o.Newest > 0 && (k == 0 || l.segments[k-1] < w.o.Newest) {
		first := uint64(1)
		if k > 0 {
			first = l.segments[k-1] + 1
		}
		return l, &CorruptError{w.path(segmentName(first)), 0, fmt.Errorf("the segment is missing: the log extended to segment %d", w.o.Newest)}
	}
	return l, nil
}

// recover reads the log, and returns the header of the next segment.
func (w *WAL) recover(dir listing) (header, error) {
	var prev header
	heads := make([]header, 0, len(dir.segments))
	for i, number := range dir.segments {
		h, err := w.recoverHeader(dir, number)
		if err != nil {
			return h, err
		}
		if i == 0 && w.first == 1 && h.prevLife != 0 {
			return h, &CorruptError{w.path(segmentName(number - 1)), 0, errors.New("the segment is missing")}
		}
		if i > 0 && h.prevLife != prev.life {
			return h, &CorruptError{w.path(segmentName(number)), 0, fmt.Errorf("the segment does not follow segment %d, whose life is %016x", prev.number, prev.life)}
		}
		heads = append(heads, h)
		if !slices.Contains(w.starts, h.start) && !h.rebuilt {
			w.starts = append(w.starts, h.start)
		}
		prev = h
	}
	w.recovered.Segments = len(heads)
	var scanned bool
	for i, h := range heads {
		end := int64(-1)
		if i+1 < len(heads) {
			end = heads[i+1].prevEnd
		}
		seg := &segment{number: h.number, life: h.life, end: end, sealed: end >= 0}
		w.segments = append(w.segments, seg)
		if dir.indexed[h.number] {
			if err := w.loadIndex(seg); err != nil {
				return h, err
			}
			w.recovered.Indexed++
			continue
		}
		next, err := w.scan(seg, h)
		if err != nil {
			return h, err
		}
		if i+1 < len(heads) && next != heads[i+1].firstFrame {
			return h, &CorruptError{w.path(segmentName(h.number)), seg.end, fmt.Errorf("the segment's last frame is %d, the next segment begins with frame %d", next-1, heads[i+1].firstFrame)}
		}
		seg.lasts = w.lastsLocked()
		scanned = scanned || next > h.firstFrame
		prev.firstFrame = next
	}
	last := w.segments[len(w.segments)-1]
	// The hard states can only come from a scanned frame, and Open scans neither segments with an
	// index file nor those before w.first. Normally a later segment repeats the hard states in its
	// first frame. So if frames were ever written (firstFrame > 1) but none was scanned, the hard
	// states are lost.
	if (w.recovered.Indexed > 0 || w.first > 1) && !scanned && heads[len(heads)-1].firstFrame > 1 {
		return prev, &CorruptError{w.path(segmentName(last.number)), headerBytes, errors.New("the hard states that a segment begins with are missing")}
	}
	w.recovered.End = Pos{last.number, last.end}
	return header{number: last.number + 1, prevLife: last.life, prevEnd: last.end, firstFrame: prev.firstFrame}, nil
}

// recoverHeader returns the header of a segment. If the header is damaged or the file is missing,
// it rebuilds the header from the index files of this segment and the previous one, provided that
// both index files are intact.
func (w *WAL) recoverHeader(dir listing, number uint64) (header, error) {
	h, err := readHeader(w.fs, w.o.Dir, number)
	damage, ok := errors.AsType[*CorruptError](err)
	// Rebuild the header only if it is damaged or missing. A valid header with the wrong number
	// (h.number != 0) means that the file belongs to another segment. That must stay an error,
	// because the batches in that file have valid checksums, so a reader would not notice that they
	// are the wrong ones.
	if !ok || h.number != 0 {
		return h, err
	}
	first := number == w.first
	if !dir.indexed[number] || !first && !dir.indexed[number-1] {
		return h, damage
	}
	own, _, err := w.readFooter(number)
	var prev footer
	if err == nil && !first {
		prev, _, err = w.readFooter(number - 1)
	}
	if err != nil {
		return h, err
	}
	w.recovered.DamagedSegments = append(w.recovered.DamagedSegments, damage)
	return header{life: own.life, number: number, prevLife: prev.life, prevEnd: prev.end, rebuilt: true}, nil
}

// readHeader reads the header of a segment's file.
func readHeader(fsys vfs.FS, dir string, number uint64) (header, error) {
	name := vfs.Join(dir, segmentName(number))
	f, err := fsys.OpenRead(name)
	if errors.Is(err, fs.ErrNotExist) {
		return header{}, &CorruptError{name, 0, errors.New("the segment is missing")}
	}
	if err != nil {
		return header{}, fmt.Errorf("wal: %w", err)
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return header{}, fmt.Errorf("wal: %w", err)
	}
	b := make([]byte, min(size, headerBytes))
	if err := readFull(f, b, 0); err != nil {
		return header{}, fmt.Errorf("wal: read %s: %w", name, err)
	}
	h, err := decodeHeader(b)
	switch {
	case errors.Is(err, errVersion):
		return h, &VersionError{name, h.version}
	case err == nil && h.number != number:
		err = fmt.Errorf("the header is that of segment %d", h.number)
	}
	if err != nil {
		return h, &CorruptError{name, 0, err}
	}
	return h, nil
}

// LastStart returns the Options.Start of the last process that wrote the log in dir, or 0 if there
// is no log. It only reads the header of the newest segment, and changes no files.
func LastStart(fsys vfs.FS, dir string) (uint64, error) {
	names, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("wal: %w", err)
	}
	last := uint64(0)
	for _, name := range names {
		if n, ok := parseName(name, segmentSuffix); ok {
			last = max(last, n)
		}
	}
	if last == 0 {
		return 0, nil
	}
	h, err := readHeader(fsys, dir, last)
	return h.start, err
}

// scan adds the entries in a segment's frames to the groups, and returns the number
// of the next frame.
func (w *WAL) scan(seg *segment, h header) (uint64, error) {
	name := w.path(segmentName(seg.number))
	f, err := w.fs.Open(name)
	if err != nil {
		return 0, fmt.Errorf("wal: %w", err)
	}
	defer f.Close()
	if !seg.sealed {
		// Everything that recovery reads is treated as durable. So sync the file and evict it from the
		// page cache, to read what is really on the device.
		// After a failed fsync, cached pages may be marked clean although they were never written.
		if err := f.Sync(); err != nil {
			return 0, fmt.Errorf("wal: recover: %w", err)
		}
		if err := f.Evict(); err != nil {
			return 0, fmt.Errorf("wal: recover %s: %w", name, err)
		}
	}
	size, err := f.Size()
	if err != nil {
		return 0, fmt.Errorf("wal: %w", err)
	}
	if !seg.sealed && size < h.size {
		return 0, &CorruptError{name, size, fmt.Errorf("the file has %d bytes and was created with %d: its end is missing", size, h.size)}
	}
	if seg.sealed && (seg.end > size || seg.end < headerBytes) {
		return 0, &CorruptError{name, min(size, max(seg.end, 0)), fmt.Errorf("the file has %d bytes, its frames end at %d", size, seg.end)}
	}
	fr := &frames{r: f, life: h.life, size: size, off: headerBytes, number: h.firstFrame}
	if seg.sealed {
		fr.size = seg.end
	}
	reason, err := w.scanFrames(seg, name, fr)
	if err != nil {
		return 0, err
	}
	if seg.sealed {
		if fr.off != seg.end {
			return 0, &CorruptError{name, fr.off, reason}
		}
		w.recovered.Synced = Pos{seg.number, seg.end}
		return fr.number, nil
	}
	return fr.number, w.endOfLog(seg, name, fr, reason)
}

// scanFrames applies the valid frames of a segment up to the first invalid one, and
// returns why that one is invalid.
func (w *WAL) scanFrames(seg *segment, name string, fr *frames) (reason, err error) {
	for {
		at := fr.off
		payload, off, err := fr.next()
		var bad errFrame
		switch {
		case errors.As(err, &bad):
			return bad.reason, nil
		case err != nil:
			return nil, fmt.Errorf("wal: read %s at %d: %w", name, at, err)
		}
		w.recovered.Frames++
		err = eachRecord(payload, off, func(r record) error { return w.groupLocked(r.group).recover(seg, r) })
		if err != nil {
			return nil, &CorruptError{name, at, err}
		}
	}
}

// endOfLog ends the log at the first invalid frame of the last segment, because a crash probably
// interrupted the write of that frame. But if a later frame shows that the invalid one had been
// synced, the file is damaged, and endOfLog returns an error.
func (w *WAL) endOfLog(seg *segment, name string, fr *frames, reason error) error {
	seg.end = fr.off
	count, synced, used, err := fr.behind(fr.off)
	if err != nil {
		return fmt.Errorf("wal: read %s: %w", name, err)
	}
	if synced > fr.off && planted.Bug != planted.TruncateOnCRC {
		return &CorruptError{name, fr.off, fmt.Errorf("%w; a later frame reports that everything up to %d was durable", reason, synced)}
	}
	if w.first > 1 && !fr.traces {
		// This file may be a freed segment that was reused. Such a file has old data instead of
		// zeros after the end of the log. None of the bytes there look like a frame of the current
		// segment, so do not count them as a torn write.
		used = fr.off
	}
	w.recovered.TornFrames, w.recovered.TornBytes = count, used-fr.off
	w.recovered.Synced = Pos{seg.number, max(fr.synced, headerBytes)}
	return nil
}

// recoveredGroups runs after the last segment was read. It checks that no group is missing entries,
// and then initialises the remaining fields of each group.
func (w *WAL) recoveredGroups() error {
	for _, id := range w.groupIDs() {
		g := w.groups[id]
		for _, sp := range g.spans {
			if sp.gone {
				return &CorruptError{w.path(segmentName(w.recovered.End.Segment)), w.recovered.End.Offset,
					fmt.Errorf("entries %d to %d of group %d, which replace those of segment %d, are missing", sp.first, sp.end()-1, id, sp.seg.number)}
			}
		}
		if g.hs.GetCommit() > g.last {
			return &CorruptError{w.path(segmentName(w.recovered.End.Segment)), w.recovered.End.Offset,
				fmt.Errorf("group %d has committed entry %d, but the log ends at %d", id, g.hs.GetCommit(), g.last)}
		}
		g.hs = committed(g.hs, g.base)
		g.durable = g.hs
		g.tailFirst = g.last + 1
		w.recovered.Groups = append(w.recovered.Groups, GroupRange{id, g.base + 1, g.last})
	}
	return nil
}

// trim truncates the trailing zeros of the segment that recovery has sealed, so that restarts do
// not fill the disk. If an interrupted write left data after the end of the log, the file is not
// truncated, because Open never deletes data that it cannot read.
func (w *WAL) trim() {
	if len(w.segments) < 2 || w.recovered.TornBytes > 0 {
		return
	}
	seg := w.segments[len(w.segments)-2]
	w.truncate(seg.number, seg.end, 0)
}
