package wal

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/timesvc/latency"
)

// WAL is the write-ahead log. Append and Idle must be called from a single goroutine, the append
// loop. WriteIndex, Check, Commit, Group.Restore, the methods of Store and those in reindex.go must
// all be called from the same second goroutine. All other methods may be called from any goroutine.
type WAL struct {
	o         Options
	fs        vfs.FS
	recovered Recovery
	starts    []uint64 // Options.Start of each process that wrote the log; does not change after Open
	first     uint64   // number of the segment with which the raft log began at the time of Open
	lastStore uint64   // number of the newest store segment
	files     *fileCache
	blocks    *blockCache

	appendMu sync.Mutex // guards the fields of this block; only Seal competes with the append loop for it
	activeSegment
	buf   []byte
	lasts map[uint64]uint64 // scratch space for the method check
	quiet bool              // set if the last frame records that all earlier ones are synced; see Idle
	err   error             // the first error; all further writes fail

	pins     sync.RWMutex // see Pin; taken before mu
	mu       sync.RWMutex // guards the fields below it in this block; never held during a sync
	groups   map[uint64]*Group
	segments []*segment  // the raft log, sorted by number; the last segment is the active one
	before   []groupLast // each group's last index at the point where segments[0] begins
	archive  []*segment  // sorted by number
	reusable []string    // names of freed files that PrepareSpare can reuse
	tail     tailBudget

	spareMu  sync.Mutex // held while PrepareSpare creates a spare, the file for the next segment
	prepared int64      // the size of the previous spare; guarded by spareMu
	// framesAtSpare and bytesAtSpare are the values that the counters w.written and w.bytes had at
	// the last call of hasLargeFrames. They are guarded by spareMu.
	framesAtSpare, bytesAtSpare uint64
	spare                       atomic.Int64 // the size of the spare that is ready, 0 if there is none
	syncs                       latency.Histogram
	written                     atomic.Uint64
	bytes                       atomic.Uint64
}

// activeSegment is the segment that Append writes to, and the write position in it.
type activeSegment struct {
	file   vfs.File
	life   uint64
	room   int64  // size of the file
	off    int64  // where the next frame goes
	synced int64  // the file is synced up to this offset
	number uint64 // number of the next frame
}

// segment is one file of the log.
type segment struct {
	number, life uint64
	end          int64      // offset at which the valid frames end
	sealed       bool       // set once the next segment's header records where this one ends
	index        *indexFile // nil while the positions of the segment's entries are kept in memory
	// lasts holds each group's last index at the time the segment was sealed. It is written to the
	// segment's index file. The values do not change when a later segment replaces some of these
	// entries.
	lasts  []groupLast
	ranges []GroupRange  // see Segment.Groups
	lost   *CorruptError // see Segment.Lost
}

type groupLast struct{ group, last uint64 }

// Append writes the records, which may belong to different groups, as one frame. It calls fdatasync
// once if the records contain entries or change a term or a vote. After an error other than
// ErrNoSpace, every further call returns that error.
func (w *WAL) Append(recs []Record) error {
	w.appendMu.Lock()
	defer w.appendMu.Unlock()
	if w.err != nil {
		return w.err
	}
	return w.fail(w.append(recs))
}

func (w *WAL) append(recs []Record) error {
	sync, err := w.check(recs)
	if err != nil {
		return err
	}
	w.buf = w.encode(w.buf[:0], recs)
	if len(w.buf) == frameHead {
		return nil
	}
	if len(w.buf) > MaxFrameBytes {
		return fmt.Errorf("%w: %d bytes", ErrTooLarge, len(w.buf))
	}
	rolled := false
	if w.off+int64(len(w.buf)) > w.room {
		states := w.appendStates(make([]byte, frameHead, 4096))
		if err := w.roll(int64(len(states) + len(w.buf))); err != nil {
			return err
		}
		w.buf = append(states, w.buf[frameHead:]...)
		rolled = true
	}
	at, err := w.write(w.buf, sync || rolled)
	if err != nil {
		return err
	}
	if w.off > w.o.SegmentBytes {
		w.room = w.off // an oversized segment takes no further frame, so that it can be freed soon
	}
	w.quiet = false
	return w.publish(recs, at, sync || rolled, rolled)
}

// check validates records against the log, and reports whether they need a sync.
func (w *WAL) check(recs []Record) (sync bool, err error) {
	clear(w.lasts)
	for _, r := range recs {
		// g.last and g.hs can be read without the lock, because no other goroutine changes them
		// while records of this group are being appended.
		g := w.Group(r.Group)
		last, ok := w.lasts[r.Group]
		if !ok {
			last = g.last
		}
		for i, e := range r.Entries {
			index := e.GetIndex()
			switch {
			case i > 0 && index != r.Entries[i-1].GetIndex()+1, i == 0 && (index == 0 || index > last+1):
				return false, fmt.Errorf("wal: append to group %d: entry %d would leave a gap", r.Group, index)
			case e.GetType() < 0 || e.GetType() > 3:
				return false, fmt.Errorf("wal: append to group %d: entry %d has type %d", r.Group, index, e.GetType())
			case len(e.GetData()) > MaxFrameBytes:
				return false, fmt.Errorf("%w: entry %d of group %d has %d bytes", ErrTooLarge, index, r.Group, len(e.GetData()))
			}
		}
		if n := len(r.Entries); n > 0 {
			sync = true
			last = r.Entries[n-1].GetIndex()
			w.lasts[r.Group] = last
		}
		if hs := r.HardState; hs != nil {
			if hs.GetTerm() < g.hs.GetTerm() {
				return false, fmt.Errorf("wal: append to group %d: term %d after term %d", r.Group, hs.GetTerm(), g.hs.GetTerm())
			}
			if hs.GetCommit() > last {
				return false, fmt.Errorf("wal: append to group %d: commit %d is above its last entry %d", r.Group, hs.GetCommit(), last)
			}
			sync = sync || hs.GetTerm() != g.hs.GetTerm() || hs.GetVote() != g.hs.GetVote()
		}
	}
	return sync, nil
}

// encode appends a frame with the records to b. It leaves the head of the frame empty, for the
// method write to fill in.
func (w *WAL) encode(b []byte, recs []Record) []byte {
	size := frameHead + blockBytes // blockBytes leaves room for the zeros that pad adds
	for _, r := range recs {
		size += 2*recordHead + 8 + stateBytes
		for _, e := range r.Entries {
			size += entryHead + len(e.GetData())
		}
	}
	b = append(slices.Grow(b, size), make([]byte, frameHead)...)
	for _, r := range recs {
		if len(r.Entries) > 0 {
			b = appendEntries(b, r.Group, r.Entries)
		}
		if hs := r.HardState; hs != nil && (hs.GetTerm() != 0 || hs.GetVote() != 0 || hs.GetCommit() != 0) {
			b = appendState(b, r.Group, hs)
		}
	}
	return b
}

// appendStates encodes the hard states of all groups. Every new segment begins with them.
func (w *WAL) appendStates(b []byte) []byte {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, id := range w.groupIDs() {
		if hs := w.groups[id].hs; hs != nil {
			b = appendState(b, id, hs)
		}
	}
	return b
}

// write fills in the head of the frame in b, writes the frame at the end of the active segment, and
// returns the offset of its payload.
func (w *WAL) write(b []byte, sync bool) (payload int64, err error) {
	at := w.off
	frame{number: w.number, synced: w.synced}.seal(b, w.life, at)
	w.off += int64(len(b))
	w.number++
	if _, err := w.file.WriteAt(w.pad(b, at), at); err != nil {
		return 0, fmt.Errorf("wal: append: %w", err)
	}
	w.written.Add(1)
	w.bytes.Add(uint64(len(b)))
	if sync {
		if err := w.sync(); err != nil {
			return 0, err
		}
	}
	return at + frameHead, nil
}

// pad extends a frame with zeros to the end of its last block, so that the kernel can write that
// block without reading it first. The padding overwrites only unused bytes. A frame is not padded
// if its last block also holds earlier frames, because that block has just been written and need
// not be read.
func (w *WAL) pad(b []byte, at int64) []byte {
	end := at + int64(len(b))
	full := min((end+blockBytes-1)/blockBytes*blockBytes, w.room)
	if (end-1)/blockBytes*blockBytes < at || full == end {
		return b
	}
	n := len(b)
	w.buf = append(b, make([]byte, full-end)...)
	b, w.buf = w.buf, w.buf[:n]
	return b
}

func (w *WAL) sync() error {
	if err := w.syncFile(w.file); err != nil {
		return fmt.Errorf("wal: append: %w", err)
	}
	w.synced = w.off
	return nil
}

func (w *WAL) syncFile(f vfs.File) error {
	began := w.o.Mono()
	err := f.Sync()
	w.syncs.Observe(w.o.Mono() - began)
	return err
}

// publish makes a written frame visible to readers. It applies the records of the frame to their
// groups with the same code that recovery uses.
func (w *WAL) publish(recs []Record, at int64, synced, rolled bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	seg := w.segments[len(w.segments)-1]
	seg.end = w.off
	err := eachRecord(w.buf[frameHead:], at, func(r record) error {
		g := w.groupLocked(r.group)
		if err := g.apply(seg, r); err != nil || r.kind == kindState {
			return err
		}
		for len(recs[0].Entries) == 0 {
			recs = recs[1:]
		}
		w.tail.add(g, recs[0].Entries)
		recs = recs[1:]
		return nil
	})
	if err != nil {
		return fmt.Errorf("wal: append: %w", err)
	}
	if synced {
		for _, g := range w.groups {
			g.durable = g.hs
		}
	}
	if rolled {
		w.segments[len(w.segments)-2].sealed = true
	}
	if cap(w.buf) > 4<<20 {
		w.buf = nil
	}
	return nil
}

// Idle syncs any unsynced frames, and then writes an empty frame that records the sync. If recovery
// later finds one of the synced frames invalid, this record proves that the frame was damaged on
// disk and not cut short by a crash. Call it when nothing was appended for 100 ms. It does nothing
// if there was no append since the last call.
func (w *WAL) Idle() error {
	w.appendMu.Lock()
	defer w.appendMu.Unlock()
	if w.err != nil || w.quiet {
		return w.err
	}
	return w.fail(w.idle())
}

func (w *WAL) idle() error {
	if w.synced < w.off {
		if err := w.sync(); err != nil {
			return err
		}
	}
	w.buf = append(w.buf[:0], make([]byte, frameHead)...)
	rolled := w.off+frameHead > w.room
	if rolled {
		states := w.appendStates(make([]byte, frameHead, 4096))
		if err := w.roll(int64(len(states))); err != nil {
			return err
		}
		w.buf = states
	}
	at, err := w.write(w.buf, true)
	if err != nil {
		return err
	}
	w.quiet = true
	return w.publish(nil, at, true, rolled)
}

// roll seals the active segment and starts a new one with room for a frame of need bytes. The order
// matters: sync the old segment, write and sync the new header (which records where the old segment
// ends), give the new file its final name, and only then call Options.Begun.
func (w *WAL) roll(need int64) error {
	if w.synced < w.off {
		if err := w.sync(); err != nil {
			return err
		}
	}
	w.mu.RLock()
	prev := w.segments[len(w.segments)-1]
	w.mu.RUnlock()
	return w.rollError(w.begin(header{number: prev.number + 1, prevLife: prev.life, prevEnd: w.off, firstFrame: w.number}, need))
}

// newLife returns a life for a new segment: a random, non-zero number that identifies its file.
func (w *WAL) newLife() (life uint64, err error) {
	for life == 0 {
		var b [8]byte
		if _, err := io.ReadFull(w.o.Rand, b[:]); err != nil {
			return 0, fmt.Errorf("wal: generate the life of a segment: %w", err)
		}
		life = le.Uint64(b[:])
	}
	return life, nil
}

// begin creates the segment that h describes, with a new life, and makes it the active one.
func (w *WAL) begin(h header, need int64) (err error) {
	for h.life == 0 || h.life == h.prevLife {
		if h.life, err = w.newLife(); err != nil {
			return err
		}
	}
	f, temp, size, err := w.empty(headerBytes + need)
	if err != nil {
		return fmt.Errorf("wal: create segment %d: %w", h.number, err)
	}
	h.start, h.size = w.o.Start, size
	name := w.path(segmentName(h.number))
	if _, err = f.WriteAt(h.encode(), 0); err == nil {
		err = w.syncFile(f)
	}
	if err == nil {
		err = w.fs.Rename(temp, name)
	}
	if err == nil && temp == w.path(spareName) {
		// Clear w.spare only when begin returns. Until then, PrepareSpare must not create another
		// file with the spare's name.
		defer w.spare.Store(0)
	}
	if err == nil {
		err = w.fs.SyncDir(w.o.Dir)
	}
	if err == nil && w.o.Begun != nil {
		err = w.o.Begun(h.number)
	}
	if err != nil {
		f.Close()
		return fmt.Errorf("wal: create segment %d: %w", h.number, err)
	}
	w.files.pin(segmentName(h.number), f)
	w.activeSegment = activeSegment{
		file: f, life: h.life, room: size,
		off: headerBytes, synced: headerBytes, number: h.firstFrame,
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := len(w.segments); n > 0 && w.segments[n-1].lasts == nil {
		w.segments[n-1].lasts = w.lastsLocked()
	}
	w.segments = append(w.segments, &segment{number: h.number, life: h.life, end: headerBytes})
	return nil
}

// empty returns an unused file of at least need bytes. That is the spare, if one is ready and large
// enough. Otherwise it is a new file of FirstSegmentBytes, or larger if need requires it.
func (w *WAL) empty(need int64) (f vfs.File, name string, size int64, err error) {
	if size = w.spare.Load(); size >= need {
		name = w.path(spareName)
		f, err = w.fs.Open(name)
		return f, name, size, err
	}
	name = w.path(nextName)
	size = max(w.o.FirstSegmentBytes, (need+blockBytes-1)/blockBytes*blockBytes)
	f, err = w.create(name, size, vfs.File.Zero)
	return f, name, size, err
}

// create creates a file under a temporary name. The function fill must extend the file to size
// bytes and sync it.
func (w *WAL) create(name string, size int64, fill func(vfs.File, int64) error) (vfs.File, error) {
	_ = w.fs.Remove(name) // a crash may have left it behind; if it cannot be removed, Create fails
	f, err := w.fs.Create(name)
	if err != nil {
		return nil, err
	}
	if err := fill(f, size); err != nil {
		f.Close()
		_ = w.fs.Remove(name) // free the space, in case the disk is full
		return nil, err
	}
	return f, nil
}

// NeedsSpare reports whether PrepareSpare should be called, which is slow and so must not run in
// the append loop. It returns true if there is no spare and the active segment holds more than a
// quarter of FirstSegmentBytes. The second condition keeps an idle node from preparing a spare.
func (w *WAL) NeedsSpare() bool {
	if w.spare.Load() > 0 {
		return false
	}
	w.mu.RLock()
	defer w.mu.RUnlock()
	return w.segments[len(w.segments)-1].end-headerBytes > w.o.FirstSegmentBytes/4
}

// PrepareSpare prepares the file for the next segment, by reusing a freed file or creating a new
// one. It returns immediately if a spare exists. Filling a new file with zeros slows down the syncs
// of Append, so the first spare is small, and each later one is twice as large, up to SegmentBytes.
func (w *WAL) PrepareSpare() error {
	w.spareMu.Lock()
	defer w.spareMu.Unlock()
	if w.spare.Load() > 0 {
		return nil
	}
	if name := w.takeReusable(0); name != "" {
		return w.reuse(name)
	}
	temp := w.path(spareName + vfs.TempSuffix)
	size := w.spareBytes()
	if size == 0 {
		return nil // the disk is too full for a spare; Append will create small segments itself
	}
	fill := vfs.File.Zero
	if w.hasLargeFrames() {
		fill = allocate
	}
	f, err := w.create(temp, size, fill)
	if err == nil {
		err = f.Close()
	}
	if err == nil {
		err = w.fs.Rename(temp, w.path(spareName))
	}
	if err == nil {
		err = w.fs.SyncDir(w.o.Dir)
	}
	if err != nil {
		return fmt.Errorf("wal: prepare a segment: %w", err)
	}
	w.prepared = size
	w.spare.Store(size)
	return nil
}

// largeFrameBytes decides how a spare is prepared. If the average frame is smaller than this, the
// file is filled with zeros; otherwise its space is only allocated. In a file that is only
// allocated, each sync also commits the file system's journal. This extra work would double the
// time of a small append. For a large append it costs less than writing the same space twice, first
// with zeros and then with the data.
const largeFrameBytes = 32 << 10

// hasLargeFrames reports whether the average size of the frames written since the last call is at
// least largeFrameBytes.
func (w *WAL) hasLargeFrames() bool {
	frames, bytes := w.written.Load()-w.framesAtSpare, w.bytes.Load()-w.bytesAtSpare
	w.framesAtSpare += frames
	w.bytesAtSpare += bytes
	return frames > 0 && bytes/frames >= largeFrameBytes
}

// allocate reserves the space of a segment without writing to it. Reading that space returns zeros.
func allocate(f vfs.File, size int64) error {
	if err := f.Allocate(size); err != nil {
		return err
	}
	return f.Sync()
}

// Group returns the group with this id, creating an empty one if needed.
func (w *WAL) Group(id uint64) *Group {
	w.mu.RLock()
	g := w.groups[id]
	w.mu.RUnlock()
	if g != nil {
		return g
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.groupLocked(id)
}

func (w *WAL) groupLocked(id uint64) *Group {
	g := w.groups[id]
	if g == nil {
		g = &Group{w: w, id: id, tailFirst: 1}
		w.groups[id] = g
	}
	return g
}

// lastsLocked returns the index of every group's last entry.
func (w *WAL) lastsLocked() []groupLast {
	lasts := []groupLast{}
	for _, id := range w.groupIDs() {
		lasts = append(lasts, groupLast{id, w.groups[id].last})
	}
	return lasts
}

// groupIDs returns the sorted ids of all groups. The caller must hold mu.
func (w *WAL) groupIDs() []uint64 {
	ids := make([]uint64, 0, len(w.groups))
	for id := range w.groups {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// ReadAt reads len(p) bytes from one segment. It may run concurrently with Append. It does not
// verify the log's checksums; the caller must verify the checksum that is part of the data it
// reads.
func (w *WAL) ReadAt(p []byte, pos Pos) error {
	w.mu.RLock()
	seg := w.segmentLocked(pos.Segment)
	var end int64
	if seg != nil {
		end = seg.end
	}
	w.mu.RUnlock()
	switch {
	case seg == nil:
		return fmt.Errorf("wal: read: there is no segment %d", pos.Segment)
	case pos.Offset < headerBytes || pos.Offset+int64(len(p)) > end:
		return fmt.Errorf("wal: read: segment %d ends at %d, asked for %d bytes at %d", pos.Segment, end, len(p), pos.Offset)
	}
	return w.files.read(segmentName(pos.Segment), p, pos.Offset)
}

func (w *WAL) segmentLocked(number uint64) *segment {
	for _, list := range [][]*segment{w.segments, w.archive} {
		if i, ok := slices.BinarySearchFunc(list, number, func(s *segment, n uint64) int { return cmp.Compare(s.number, n) }); ok {
			return list[i]
		}
	}
	return nil
}

// Starts returns the Options.Start of every process that has written the log, ending with the
// current one. The result must not be modified.
func (w *WAL) Starts() []uint64 { return w.starts }

// Recovered returns what Open found.
func (w *WAL) Recovered() Recovery { return w.recovered }

// SyncTimes returns how long the fdatasyncs of Append and Idle took since Open.
func (w *WAL) SyncTimes() latency.Snapshot { return w.syncs.Snapshot() }

// Syncs returns the number of fdatasyncs by Append and Idle since Open.
func (w *WAL) Syncs() uint64 { return w.SyncTimes().Count() }

// Frames counts the frames written since Open.
func (w *WAL) Frames() uint64 { return w.written.Load() }

// Bytes returns the total size of the frames that were written.
func (w *WAL) Bytes() uint64 { return w.bytes.Load() }

// Preads counts the reads of the disk since Open, by any caller.
func (w *WAL) Preads() uint64 { return w.files.preads.Load() }

// Close closes the files without syncing them; call Idle first. No other method may be called
// during or after Close.
func (w *WAL) Close() error { return w.files.close() }
