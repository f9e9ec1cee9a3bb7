package wal

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// The raft log consists of consecutive segments. When one is freed, all earlier ones move to the
// archive: their messages can still be read, but raft no longer has their entries. Store segments
// are in the archive from their creation.

// Segment describes a segment that has an index file or is in the archive.
type Segment struct {
	Number uint64
	Bytes  int64 // size of the used part; the file may be longer
	// Groups gives, for each group, the range of entries whose batches are in this segment. The slice
	// must not be modified.
	Groups   []GroupRange
	Archived bool
	// Lost is set if Open found that the index file is damaged or missing, until RewriteIndex
	// replaces it.
	Lost       *CorruptError
	IndexBytes int64 // size of the index file; 0 if it is lost
}

func (s *segment) describe(archived bool) Segment {
	d := Segment{Number: s.number, Bytes: s.end, Groups: s.ranges, Archived: archived, Lost: s.lost}
	if s.index != nil {
		d.IndexBytes = s.index.bytes()
	}
	return d
}

// IsStore reports whether this is a store segment.
func (s Segment) IsStore() bool { return s.Number > storeNumbers }

// Names returns the names of the segment's file and of its index file.
func (s Segment) Names() []string { return []string{segmentName(s.Number), indexName(s.Number)} }

// Range returns the range of a group's entries, or false if the segment has none.
func (s Segment) Range(group uint64) (GroupRange, bool) {
	i := slices.IndexFunc(s.Groups, func(r GroupRange) bool { return r.Group == group })
	if i < 0 {
		return GroupRange{}, false
	}
	return s.Groups[i], true
}

// Segments returns the archived segments, followed by those of the raft log in order. It stops
// before the first segment of the raft log that has no index file.
func (w *WAL) Segments() []Segment {
	w.mu.RLock()
	defer w.mu.RUnlock()
	list := make([]Segment, 0, len(w.archive)+len(w.segments))
	for _, seg := range w.archive {
		list = append(list, seg.describe(true))
	}
	for _, seg := range w.segments {
		if seg.index == nil {
			break
		}
		list = append(list, seg.describe(false))
	}
	return list
}

// SegmentBytes returns Options.SegmentBytes, or its default.
func (w *WAL) SegmentBytes() int64 { return w.o.SegmentBytes }

// Stored describes which of a group's batches can be found through index files.
type Stored struct {
	// Through is the index of the group's last entry that the index files cover. The files may lack
	// dead batches. AsOf is the applied index of the state that was used to decide which batches
	// are dead.
	Through uint64 `json:"through"`
	AsOf    uint64 `json:"asOf"`
}

// Stored reports up to which entry the group's batches are in the segments that WAL.Segments lists.
func (g *Group) Stored() Stored {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	s := g.stored
	for _, sp := range g.spans {
		if sp.seg.index == nil {
			break
		}
		s.Through = max(s.Through, sp.end()-1)
	}
	return s
}

// Change is a change of the log's files. If it removes segments from the raft log, a saved
// checkpoint must already cover all their entries.
type Change struct {
	Add  []*Store // store segments on which Finish was called
	Free []uint64 // numbers of the segments to free; unknown numbers are ignored
	// Damaged names those files of the freed segments that are damaged. They are not deleted, but
	// renamed with the suffix ".damaged", so that they can be inspected.
	Damaged []string
	// Archive is the number of a segment. That segment and all earlier ones move to the archive, even
	// if they have no index file.
	Archive uint64
	// The caller decides which batches are live by looking at each group's state. AsOf maps the id of
	// a group to the applied index of that state.
	AsOf map[uint64]uint64
}

// Commit applies a change atomically and durably. It waits until every Pin has ended. After ENOSPC
// it can be retried; after any other error the process must exit.
func (w *WAL) Commit(c Change) error {
	w.mu.RLock()
	n, archive, freed := w.planLocked(c)
	m := w.manifestLocked(archive, n)
	w.mu.RUnlock()
	for i := range m.Groups {
		g := &m.Groups[i]
		g.AsOf = max(g.AsOf, c.AsOf[g.Group])
		for _, s := range c.Add {
			if s.Group == g.Group {
				g.Through = max(g.Through, s.Last)
			}
		}
	}
	text, err := json.Marshal(m)
	if err == nil && !w.o.ReadOnly {
		err = w.fs.WriteFile(w.path(manifestName), sealManifest(text))
	}
	if err != nil {
		return fmt.Errorf("wal: write the manifest: %w", err)
	}
	w.switchTo(m, archive, n)
	for _, seg := range freed {
		if err := w.release(seg, c.Damaged); err != nil {
			return fmt.Errorf("wal: free %s: %w", segmentName(seg.number), err)
		}
	}
	return w.shrinkTo(w.reuseLimit()) // the limit has fallen with the size of the log
}

// planLocked works out the effect of a change: n is the number of segments that leave the raft log,
// archive is the new archive, and freed lists the segments to free.
func (w *WAL) planLocked(c Change) (n int, archive, freed []*segment) {
	for i, seg := range w.segments[:len(w.segments)-1] {
		if seg.number <= c.Archive || slices.Contains(c.Free, seg.number) {
			n = i + 1
		}
	}
	for _, seg := range slices.Concat(w.archive, w.segments[:n]) {
		switch {
		case slices.Contains(c.Free, seg.number):
			freed = append(freed, seg)
		case seg.index == nil && seg.lost == nil:
			lost := *seg
			lost.lost = &CorruptError{w.path(indexName(seg.number)), 0, errors.New("the file is damaged or missing")}
			lost.ranges = w.rangesLocked(seg)
			// Also include the entries that are still in the segment although a snapshot has removed them
			// from the raft log.
			for _, r := range seg.ranges {
				lost.include(r)
			}
			archive = append(archive, &lost)
		default:
			archive = append(archive, seg)
		}
	}
	for _, s := range c.Add {
		if s.seg != nil && w.segmentLocked(s.seg.number) == nil {
			archive = append(archive, s.seg)
		}
	}
	slices.SortFunc(archive, func(a, b *segment) int { return cmp.Compare(a.number, b.number) })
	return n, archive, freed
}

// include adds entries to the ranges of a segment.
func (s *segment) include(r GroupRange) {
	if r.First > r.Last {
		return
	}
	for i, known := range s.ranges {
		if known.Group == r.Group {
			s.ranges[i] = GroupRange{r.Group, min(known.First, r.First), max(known.Last, r.Last)}
			return
		}
	}
	s.ranges = append(s.ranges, r)
}

// switchTo makes a new manifest visible.
func (w *WAL) switchTo(m manifest, archive []*segment, n int) {
	w.pins.Lock()
	defer w.pins.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	if n > 0 {
		w.before = w.segments[n-1].lasts
	}
	w.archive, w.segments = archive, slices.Clone(w.segments[n:])
	for _, saved := range m.Groups {
		g := w.groups[saved.Group]
		g.compact(saved.Index)
		g.stored = saved.Stored
	}
}

// Pin prevents segments from being freed until Unpin is called, so that positions stay valid. A
// caller that looks up batches or calls ReadAt must hold a Pin if Commit can run at the same time.
// Calls must not be nested.
func (w *WAL) Pin() { w.pins.RLock() }

// Unpin ends a Pin.
func (w *WAL) Unpin() { w.pins.RUnlock() }

// release removes the index file and the segment file of a freed segment. A file that is listed in
// damaged is renamed instead, and the segment file may be kept for reuse.
func (w *WAL) release(seg *segment, damaged []string) error {
	w.files.forget(indexName(seg.number) + damagedSuffix)
	for _, name := range []string{indexName(seg.number), segmentName(seg.number)} {
		w.files.forget(name)
		var err error
		if slices.Contains(damaged, name) {
			err = w.setAside(name)
		} else if !w.keepForReuse(name) {
			err = w.fs.Remove(w.path(name))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// keepForReuse decides whether to keep a freed file, so that it can later become the spare (the
// file prepared for the next segment). If so, it adds the file to w.reusable and returns true.
func (w *WAL) keepForReuse(name string) bool {
	size, err := w.fs.Size(w.path(name))
	if _, ok := parseName(name, segmentSuffix); !ok || err != nil || size != w.o.SegmentBytes || w.o.Unfit(w.path(name)) {
		return false
	}
	limit := w.reuseLimit()
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.reusable) >= limit {
		return false
	}
	w.reusable = append(w.reusable, name)
	return true
}

// reuseLimit returns how many files may be kept for reuse. The limit grows with the size of the log,
// because retention can free a sixteenth of a topic at once.
func (w *WAL) reuseLimit() int {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return 4 + (len(w.archive)+len(w.segments))/16
}

// takeReusable returns the name of a file that was kept for reuse, or "" if there are no more than
// leave such files.
func (w *WAL) takeReusable(leave int) (name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.reusable) > leave {
		name, w.reusable = w.reusable[0], w.reusable[1:]
	}
	return name
}

// reuse makes a freed file the spare. The file need not be zeroed, because its old frames carry a
// different life and are therefore invalid.
func (w *WAL) reuse(name string) error {
	f, err := w.fs.Open(w.path(name))
	if err == nil {
		// Evict the old content from the page cache. Otherwise each small write would mark a large unit
		// of the cache as dirty (see vfs.File.Zero).
		err = errors.Join(f.Evict(), f.Close())
	}
	if err == nil {
		err = w.fs.Rename(w.path(name), w.path(spareName))
	}
	if err == nil {
		err = w.fs.SyncDir(w.o.Dir)
	}
	if err != nil {
		return fmt.Errorf("wal: reuse a segment: %w", err)
	}
	w.prepared = w.o.SegmentBytes
	w.spare.Store(w.o.SegmentBytes)
	return nil
}

// Shrink removes the freed files that were kept for reuse.
func (w *WAL) Shrink() error { return w.shrinkTo(0) }

// shrinkTo removes files that were kept for reuse, until at most n are left.
func (w *WAL) shrinkTo(n int) error {
	for name := w.takeReusable(n); name != ""; name = w.takeReusable(n) {
		if err := w.fs.Remove(w.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("wal: %w", err)
		}
	}
	return nil
}

// sweep removes the files that the manifest does not list: the previous process either freed them,
// or created them and never added them to the manifest. That process may have exited before its
// manifest was durable, so sweep syncs the folder first. Otherwise a power failure could bring back
// an older manifest that lists the removed files.
func (w *WAL) sweep(unlisted []string) error {
	if len(unlisted) == 0 {
		return nil
	}
	err := w.fs.SyncDir(w.o.Dir)
	for _, name := range unlisted {
		if err == nil {
			err = w.fs.Remove(w.path(name))
		}
	}
	if err != nil {
		return fmt.Errorf("wal: %w", err)
	}
	return nil
}
