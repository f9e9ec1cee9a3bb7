package topics

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/wiber/wiber/member/sim/planted"
)

// hotIndex has the positions of the stretches in those log segments that have no index file yet. It
// is derived from the log. It is not part of the replicated state, because the same stretch has
// different positions on different nodes.
type hotIndex struct {
	segments []*hotSegment // in ascending order of their numbers
	unloaded uint64        // segments up to this one have index files
	indexed  bool          // set if any segment has an index file; otherwise unloaded is not valid
}

type hotSegment struct {
	number  uint64
	entries []hotEntry
	// The key is leg.stream, because a pointer is faster to look up than a Stream. The stream of an
	// earlier pass keeps its stretches, which a restart from an older checkpoint still needs.
	streams map[*Stream]*hotStream
}

// hotStream has the stretches of one stream in one segment, in the order of their offsets. An item
// can grow only while the raft entry that contains its stretch is being applied. After that it
// never changes.
type hotStream struct {
	items []hotItem
	saved int // number of leading items that are already in a checkpoint
}

// hotEntry is the raft entry that contains a stretch.
type hotEntry struct{ index, term uint64 }

// hotItem is the position of one stretch; see StreamRecord. It takes 32 bytes.
type hotItem struct {
	base   uint64
	ts     uint64
	offset uint32 // position of the stretch's first command in the segment
	length uint32 // total size of the stretch's commands
	count  uint32
	entry  uint32 // index into hotSegment.entries
}

func (it *hotItem) end() uint64 { return it.base + uint64(it.count) }

// stretchBytes limits the size of a stretch of several batches. A reader has to read the whole
// stretch to get one of its messages.
const stretchBytes = 16 << 10

// add records the position of one batch. If the batch's command directly follows the previous
// command of the same stream, the batch is added to that command's stretch. The boundaries of
// stretches depend only on the log, so all replicas have the same stretches. A transfer relies on
// this when it switches to another source node.
func (h *hotIndex) add(e *Entry, c *Command, name *Stream, base uint64, count uint32, ts uint64) {
	if h.has(e.Pos.Segment) {
		return
	}
	g := h.segment(e.Pos.Segment)
	it := hotItem{base: base, ts: ts, offset: position(e.Pos.Offset + int64(c.Delta)), length: uint32(c.Len), count: count}
	if items := g.items(name); len(items) > 0 && !beforeVersion9(e) {
		last := &items[len(items)-1]
		adjacent := last.offset+last.length == it.offset || planted.Bug == planted.StretchAcrossGap
		if adjacent && last.end() == it.base && joinable(last.length, it.length, last.count, it.count) {
			last.ts = it.ts
			last.length += it.length
			last.count += it.count
			return
		}
	}
	g.add(name, hotEntry{e.Index, e.Term}, it)
}

// joinable reports whether two stretches with these lengths and counts fit into one.
func joinable(length1, length2, count1, count2 uint32) bool {
	return length1+length2 <= stretchBytes && count1 <= math.MaxUint32-count2
}

// has reports whether the segment has an index file.
func (h *hotIndex) has(segment uint64) bool { return h.indexed && segment <= h.unloaded }

// position converts a byte offset in a segment to 32 bits. The offset fits, because no segment is
// larger than 1 GiB. That is the maximum of the setting segmentSize. A segment exceeds the setting
// only to hold one large append, and an append has at most 256 MiB.
func position(offset int64) uint32 {
	if offset < 0 || offset > math.MaxUint32 {
		panic("topics: a log segment of more than 4 GiB")
	}
	return uint32(offset)
}

func (h *hotIndex) segment(number uint64) *hotSegment {
	n := len(h.segments)
	if n > 0 && h.segments[n-1].number == number {
		return h.segments[n-1]
	}
	i, ok := slices.BinarySearchFunc(h.segments, number, func(g *hotSegment, n uint64) int { return cmp.Compare(g.number, n) })
	if !ok {
		h.segments = slices.Insert(h.segments, i, &hotSegment{number: number, streams: map[*Stream]*hotStream{}})
	}
	return h.segments[i]
}

func (g *hotSegment) add(name *Stream, e hotEntry, it hotItem) *hotStream {
	if n := len(g.entries); n == 0 || g.entries[n-1] != e {
		g.entries = append(g.entries, e)
	}
	it.entry = uint32(len(g.entries) - 1)
	s := g.streams[name]
	if s == nil {
		s = &hotStream{}
		g.streams[name] = s
	}
	s.items = append(s.items, it)
	return s
}

func (g *hotSegment) items(name *Stream) []hotItem {
	if s := g.streams[name]; s != nil {
		return s.items
	}
	return nil
}

func (g *hotSegment) located(s Stream, it *hotItem) Located {
	e := g.entries[it.entry]
	return Located{
		Pos: Pos{Segment: g.number, Offset: int64(it.offset)},
		StreamRecord: StreamRecord{
			Stream: s, Base: it.base, Count: it.count, TS: it.ts, Term: e.term, Index: e.index,
			Offset: int64(it.offset), Len: it.length,
		},
	}
}

// oldest returns the first offset of the stream's oldest stretch in memory.
func (h *hotIndex) oldest(name *Stream) (uint64, bool) {
	for _, g := range h.segments {
		if items := g.items(name); len(items) > 0 {
			return items[0].base, true
		}
	}
	return 0, false
}

// scan returns up to limit stretches in ascending order. It starts at the stretch that contains the
// offset given by from. If no stretch contains that offset, it starts at the first stretch after
// it.
func (h *hotIndex) scan(name *Stream, from uint64, limit int) (found []Located) {
	for _, g := range h.segments {
		items := g.items(name)
		for i := sort.Search(len(items), func(i int) bool { return items[i].end() > from }); i < len(items); i++ {
			if len(found) == limit {
				return found
			}
			found = append(found, g.located(*name, &items[i]))
		}
	}
	return found
}

// scanBack returns up to limit stretches, newest first. It returns only stretches that begin below
// the offset given by the parameter before.
func (h *hotIndex) scanBack(name *Stream, before uint64, limit int) (found []Located) {
	for _, g := range slices.Backward(h.segments) {
		items := g.items(name)
		for i := sort.Search(len(items), func(i int) bool { return items[i].base >= before }) - 1; i >= 0; i-- {
			if len(found) == limit {
				return found
			}
			found = append(found, g.located(*name, &items[i]))
		}
	}
	return found
}

// findTime returns the base offset of the first stretch in memory with a timestamp of ts or later.
func (h *hotIndex) findTime(name *Stream, ts uint64) (base uint64, ok bool) {
	for _, g := range h.segments {
		items := g.items(name)
		if i := sort.Search(len(items), func(i int) bool { return items[i].ts >= ts }); i < len(items) {
			return items[i].base, true
		}
	}
	return 0, false
}

// forget removes the batches of a partition whose topic was deleted.
func (h *hotIndex) forget(p *partition) {
	for _, g := range h.segments {
		for _, l := range p.legs() {
			delete(g.streams, l.stream)
		}
	}
}

// unload removes the positions of all segments up to and including the one with this number.
func (h *hotIndex) unload(number uint64) {
	if !h.has(number) {
		h.unloaded, h.indexed = number, true
	}
	h.segments = slices.DeleteFunc(h.segments, func(g *hotSegment) bool { return g.number <= number })
}

// Sealed has the positions of one shard's batches in a sealed segment.
type Sealed struct {
	segment *hotSegment
	streams []sealedStream
}

// sealedStream holds the positions of a stream's batches. The items are never modified.
type sealedStream struct {
	Stream
	items []hotItem
}

// Seal returns the positions of the batches in a sealed segment, for writing its index file. All
// entries of the segment must have been applied before the call. The expensive work is left to
// Sealed.Records, which does not need the shard's lock.
func (b *Broker) Seal(segment uint64) Sealed {
	i := slices.IndexFunc(b.hot.segments, func(g *hotSegment) bool { return g.number == segment })
	if i < 0 {
		return Sealed{}
	}
	g := b.hot.segments[i]
	s := Sealed{segment: g, streams: make([]sealedStream, 0, len(g.streams))}
	for name, h := range g.streams {
		s.streams = append(s.streams, sealedStream{*name, h.items})
	}
	return s
}

// Records appends the positions of the segment's batches to the given slice, and returns the
// result. The positions are sorted by stream, and within a stream by their first offset.
func (s Sealed) Records(to []StreamRecord) []StreamRecord {
	slices.SortFunc(s.streams, func(a, b sealedStream) int {
		return cmp.Or(cmp.Compare(a.UID, b.UID), cmp.Compare(a.Partition, b.Partition))
	})
	for _, l := range s.streams {
		to = slices.Grow(to, len(l.items))
		for i := range l.items {
			to = append(to, s.segment.located(l.Stream, &l.items[i]).StreamRecord)
		}
	}
	return to
}

// Unload drops the in-memory positions of all segments up to and including this one. These segments
// must have index files.
func (b *Broker) Unload(segment uint64) { b.hot.unload(segment) }
