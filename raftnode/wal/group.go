package wal

import (
	"fmt"
	"slices"
	"sort"
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Group is one group's part of the log and implements raft.Storage. Its methods may be called from
// any goroutine, concurrently with Append.
//
// The newest entries (the tail) are kept in memory, as they were passed to Append. For older
// entries the group keeps only their location. If their segment has no index file, that is one ref
// per entry. Otherwise the group remembers only the segment, and reads the refs from the index
// file. The terms of all entries stay in memory (see termRun), so Term never reads from disk.
type Group struct {
	w  *WAL
	id uint64

	// Guarded by w.mu.
	hs      *raftpb.HardState // the latest appended hard state; nil if there is none
	durable *raftpb.HardState // the latest synced hard state
	base    uint64            // index of the last entry that is no longer in the log
	begins  Pos               // Open skips entries before this position; see Snapshot
	stored  Stored            // how far index files cover the group's batches, according to the manifest
	last    uint64            // index of the last entry
	terms   []termRun         // the terms of the entries from base to last, in order of index
	// Invariant: spans follow each other without a gap, from base+1 to last.
	spans []span

	// Invariant: the index of the tail's final entry equals Group.last, unless the tail is empty or
	// being updated.
	tailFirst uint64 // index of tail[0]; last+1 if the tail is empty
	tail      []*raftpb.Entry
}

// termRun describes consecutive entries that have the same term. The run begins at the index first,
// and ends where the next run begins.
type termRun struct{ first, term uint64 }

// span is a run of n consecutive entries in one segment.
type span struct {
	first uint64
	n     int
	seg   *segment
	// refs has the locations of the entries. It is nil if the locations are in the segment's index
	// file instead. In that case, span.at is the row of the index file that has the location of the
	// span's first entry.
	refs []ref
	at   int
	// gone is set if a later segment replaces these entries, so the index file does not list them.
	// Such spans exist only during recovery, until the later segment has been read.
	gone bool
}

func (s span) end() uint64 { return s.first + uint64(s.n) }

// part returns the span's entries in [lo, hi).
func (s span) part(lo, hi uint64) span {
	lo, hi = max(lo, s.first), min(hi, s.end())
	skip := int(lo - s.first)
	p := span{first: lo, n: int(hi - lo), seg: s.seg, at: s.at + skip, gone: s.gone}
	if s.refs != nil {
		p.refs = s.refs[skip : skip+p.n : skip+p.n]
	}
	return p
}

// apply updates the group with one record of a frame. Both Append and recovery use it.
func (g *Group) apply(seg *segment, r record) error {
	if r.kind == kindState {
		// Keep the commit index at or above base. A new segment begins with a copy of all hard states.
		// If Restore raised base just after that copy was encoded, the commit index in the copy is too
		// low.
		g.hs = committed(&raftpb.HardState{Term: &r.term, Vote: &r.vote, Commit: &r.commit}, g.base)
		return nil
	}
	if r.kind != kindEntries {
		return fmt.Errorf("a record of kind %d in the raft log", r.kind)
	}
	end := r.first + uint64(r.count)
	if r.first > g.last+1 {
		return fmt.Errorf("entry %d of group %d does not follow entry %d", r.first, g.id, g.last)
	}
	if err := g.cut(r.first); err != nil {
		return err
	}
	s := g.activeSpan(seg, r.first)
	r.each(func(index uint64, ref ref, term uint64) {
		s.refs = append(s.refs, ref)
		s.n++
		g.addTerm(termRun{index, term})
	})
	g.last = end - 1
	return nil
}

func (g *Group) addTerm(run termRun) {
	if n := len(g.terms); n == 0 || g.terms[n-1].term != run.term {
		g.terms = append(g.terms, run)
	}
}

// activeSpan returns the span for new entries that start at first: the last span if they continue
// it, otherwise a new one.
func (g *Group) activeSpan(seg *segment, first uint64) *span {
	if n := len(g.spans); n > 0 && g.spans[n-1].seg == seg && g.spans[n-1].end() == first {
		return &g.spans[n-1]
	}
	g.spans = append(g.spans, span{first: first, seg: seg})
	return &g.spans[len(g.spans)-1]
}

// cut drops the entry with the index first and all later ones, because a new leader is replacing
// them.
func (g *Group) cut(first uint64) error {
	if first > g.last {
		return nil
	}
	if first <= g.base {
		return fmt.Errorf("entry %d of group %d would replace one that is in a checkpoint", first, g.id)
	}
	for n := len(g.spans); n > 0 && g.spans[n-1].end() > first; n = len(g.spans) {
		s := &g.spans[n-1]
		if s.seg.index != nil && !s.gone {
			return fmt.Errorf("entry %d of group %d would replace one of segment %d, which is indexed and so applied", first, g.id, s.seg.number)
		}
		if s.first >= first {
			g.spans = g.spans[:n-1]
			continue
		}
		s.n = int(first - s.first)
		if s.refs != nil {
			s.refs = s.refs[:s.n]
		}
	}
	for n := len(g.terms); n > 0 && g.terms[n-1].first >= first; n = len(g.terms) {
		g.terms = g.terms[:n-1]
	}
	g.last = first - 1
	if first <= g.tailFirst {
		g.w.tail.drop(g, len(g.tail))
		g.tail, g.tailFirst = nil, first
	} else if keep := int(first - g.tailFirst); keep < len(g.tail) {
		for _, e := range g.tail[keep:] {
			g.w.tail.bytes -= entryCost(e)
		}
		clear(g.tail[keep:])
		g.tail = g.tail[:keep]
	}
	return nil
}

// InitialState implements raft.Storage. The configuration is empty, because the log does not know it.
func (g *Group) InitialState() (*raftpb.HardState, *raftpb.ConfState, error) {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	return g.hs, &raftpb.ConfState{}, nil
}

// Durable returns the latest synced hard state, or nil if there is none. A checkpoint may include
// entries only up to the commit index of this hard state. The result must not be modified.
func (g *Group) Durable() *raftpb.HardState {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	return g.durable
}

// FirstIndex implements raft.Storage.
func (g *Group) FirstIndex() (uint64, error) { return g.Base() + 1, nil }

// Base returns the index of the last entry that was removed from the log, or 0 if none was.
func (g *Group) Base() uint64 {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	return g.base
}

// LastIndex implements raft.Storage.
func (g *Group) LastIndex() (uint64, error) {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	return g.last, nil
}

// Term implements raft.Storage. It never reads the disk.
func (g *Group) Term(i uint64) (uint64, error) {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	switch {
	case i < g.base:
		return 0, raft.ErrCompacted
	case i > g.last:
		return 0, raft.ErrUnavailable
	}
	return g.termLocked(i), nil
}

func (g *Group) termLocked(i uint64) uint64 {
	if i == 0 {
		return 0
	}
	n := sort.Search(len(g.terms), func(k int) bool { return g.terms[k].first > i })
	return g.terms[n-1].term
}

// Snapshot implements raft.Storage. It returns
// raft.ErrSnapshotTemporarilyUnavailable, because followers fetch snapshots themselves.
func (g *Group) Snapshot() (*raftpb.Snapshot, error) {
	return nil, raft.ErrSnapshotTemporarilyUnavailable
}

// Entries implements raft.Storage. Entries older than the in-memory tail are read from disk and
// verified.
func (g *Group) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	g.w.mu.RLock()
	last, tailFirst := g.last, g.tailFirst
	switch {
	case lo <= g.base:
		g.w.mu.RUnlock()
		return nil, raft.ErrCompacted
	case hi > last+1:
		g.w.mu.RUnlock()
		return nil, raft.ErrUnavailable
	case lo >= hi:
		g.w.mu.RUnlock()
		return nil, nil
	}
	if lo >= tailFirst {
		entries := slices.Clone(g.tail[lo-tailFirst : hi-tailFirst])
		g.w.mu.RUnlock()
		return limit(entries, maxSize), nil
	}
	g.w.mu.RUnlock()
	return g.read(lo, hi, maxSize)
}

// limit truncates entries to maxSize bytes, but keeps at least one entry.
func limit(entries []*raftpb.Entry, maxSize uint64) []*raftpb.Entry {
	size := uint64(0)
	for i, e := range entries {
		if size += wireSize(e.GetTerm(), e.GetIndex(), len(e.GetData())); size > maxSize && i > 0 {
			return entries[:i:i]
		}
	}
	return entries
}

// wireSize returns the size of an entry encoded as protobuf, which is how raft counts it.
func wireSize(term, index uint64, data int) uint64 {
	n := 2 + 1 + varint(term) + 1 + varint(index)
	if data > 0 {
		n += 1 + varint(uint64(data)) + uint64(data)
	}
	return n
}

func varint(v uint64) uint64 {
	n := uint64(1)
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// maxRead limits the bytes of a single disk read, and maxRefs the number of entries in it.
const (
	maxRead = 1 << 20
	maxRefs = 4096
)

// read reads entries from disk, combining nearby entries into one read.
func (g *Group) read(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	g.w.Pin()
	defer g.w.Unpin()
	var entries []*raftpb.Entry
	size := uint64(0)
	for lo < hi {
		run, err := g.refs(lo, hi)
		if err != nil {
			return nil, err
		}
		n, full := 0, false
		for _, r := range run.refs {
			add := wireSize(0, lo, r.size())
			if size+add > maxSize && (n > 0 || len(entries) > 0) {
				full = true
				break
			}
			if n > 0 && (r.off < run.refs[n-1].off || r.end()-int64(run.refs[0].off) > maxRead) {
				break
			}
			size += add
			n++
		}
		if n > 0 {
			got, err := g.readRun(run, n)
			if err != nil {
				return nil, err
			}
			entries = append(entries, got...)
			lo += uint64(n)
		}
		if full {
			break
		}
	}
	return entries, nil
}

// refs returns the locations of the entries in [lo, hi), up to the end of the span that contains
// lo.
func (g *Group) refs(lo, hi uint64) (span, error) {
	g.w.mu.RLock()
	if lo <= g.base {
		g.w.mu.RUnlock()
		return span{}, raft.ErrCompacted
	}
	i := sort.Search(len(g.spans), func(k int) bool { return g.spans[k].end() > lo })
	if i == len(g.spans) || g.spans[i].first > lo {
		g.w.mu.RUnlock()
		return span{}, raft.ErrUnavailable
	}
	p := g.spans[i].part(lo, min(hi, lo+maxRefs))
	p.refs = slices.Clone(p.refs) // Append may truncate the span and overwrite its refs
	index := p.seg.index
	g.w.mu.RUnlock()
	if index == nil {
		return p, nil
	}
	refs, err := index.refs(p.at, p.n)
	p.refs = refs
	return p, err
}

// readBuffers is a pool of scratch buffers for readRun.
var readBuffers = sync.Pool{New: func() any { return new([]byte) }}

// readRun reads the first n entries of a span with one read. The bytes that it reads also contain
// entries of other groups. It therefore copies the wanted entries, so that they do not keep the
// whole buffer in memory.
func (g *Group) readRun(run span, n int) ([]*raftpb.Entry, error) {
	name := segmentName(run.seg.number)
	start := int64(run.refs[0].off)
	length, wanted := int(run.refs[n-1].end()-start), 0
	for _, r := range run.refs[:n] {
		wanted += int(r.end() - int64(r.off))
	}
	if length < wanted {
		return nil, &CorruptError{g.w.path(name), start, fmt.Errorf("the index of group %d is out of order", g.id)}
	}
	pooled := readBuffers.Get().(*[]byte)
	defer func() {
		if cap(*pooled) <= 2*maxRead {
			readBuffers.Put(pooled)
		}
	}()
	*pooled = slices.Grow((*pooled)[:0], length)[:length]
	b, kept := *pooled, make([]byte, 0, wanted)
	if err := g.w.files.read(name, b, start); err != nil {
		return nil, err
	}
	entries := make([]*raftpb.Entry, 0, n)
	for i, r := range run.refs[:n] {
		lo, hi := int64(r.off)-start, r.end()-start
		if lo < 0 || hi > int64(length) || lo > hi {
			return nil, &CorruptError{g.w.path(name), int64(r.off), fmt.Errorf("the index of group %d is out of order", g.id)}
		}
		at := len(kept)
		kept = append(kept, b[lo:hi]...)
		e, err := decodeEntry(kept[at:], r, g.id, run.first+uint64(i))
		if err != nil {
			return nil, &CorruptError{g.w.path(name), int64(r.off), err}
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// Cached returns the first index that Entries can serve from memory.
func (g *Group) Cached() uint64 {
	g.w.mu.RLock()
	defer g.w.mu.RUnlock()
	return g.tailFirst
}

// Pos returns the position of an entry's data.
func (g *Group) Pos(index uint64) (Pos, error) {
	p, err := g.refs(index, index+1)
	if err != nil {
		return Pos{}, err
	}
	return Pos{Segment: p.seg.number, Offset: p.refs[0].data()}, nil
}

// tailBudget limits the total size of all groups' tails. The oldest entries are evicted first,
// regardless of their group.
type tailBudget struct {
	limit, bytes int64
	queue        []tailItem // in the order of appending
}

// tailItem records one append to a group; last is the index of the last appended entry. If those
// entries have been replaced since, the item is out of date. That is harmless: the only effect is
// that the new entries are evicted a little early.
type tailItem struct {
	g    *Group
	last uint64
}

// entryCost estimates the memory of an entry.
func entryCost(e *raftpb.Entry) int64 { return int64(cap(e.Data)) + 160 }

// add puts entries that were just appended to a group into its tail.
func (t *tailBudget) add(g *Group, entries []*raftpb.Entry) {
	g.tail = append(g.tail, entries...)
	for _, e := range entries {
		t.bytes += entryCost(e)
	}
	t.queue = append(t.queue, tailItem{g, entries[len(entries)-1].GetIndex()})
	for t.bytes > t.limit && len(t.queue) > 0 {
		item := t.queue[0]
		t.queue = t.queue[1:]
		if item.last >= item.g.tailFirst {
			t.drop(item.g, min(int(item.last-item.g.tailFirst)+1, len(item.g.tail)))
		}
	}
}

// drop removes the first n entries of a group's tail.
func (t *tailBudget) drop(g *Group, n int) {
	for _, e := range g.tail[:n] {
		t.bytes -= entryCost(e)
	}
	clear(g.tail[:n])
	g.tail = g.tail[n:]
	g.tailFirst += uint64(n)
}
