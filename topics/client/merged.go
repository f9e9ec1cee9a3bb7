package client

import (
	"fmt"
	"maps"
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

// merged tracks the position of a History that reads several partitions. After a disconnect, the
// History resumes from a cursor (a wire.Cursor, which is a position in all partitions of a topic)
// that is built from this state.
type merged struct {
	next map[int]uint64 // the offset to resume at, by partition
	// ts and partition are the timestamp and the partition of the first message that the History
	// delivered.
	ts        uint64
	partition int
	// begin is the cursor for the position where the History began. A partition without an entry in
	// next resumes from there. begin is nil until it is first needed.
	begin *wire.Cursor
}

func newMerged(first *wire.Message) *merged {
	return &merged{next: make(map[int]uint64), ts: first.TS, partition: first.Partition}
}

// gave records a delivered message.
func (g *merged) gave(m *wire.Message, reverse bool) {
	g.next[m.Partition] = m.Offset + 1
	if reverse {
		g.next[m.Partition] = m.Offset
	}
}

// place returns a cursor for the position just after the delivered messages.
func (g *merged) place(h *History) (wire.Position, error) {
	if g.begin == nil {
		if err := g.findBegin(h); err != nil {
			return wire.Position{}, err
		}
	}
	c := *g.begin
	c.Offsets = nil
	for _, p := range slices.Sorted(maps.Keys(g.next)) {
		c.Offsets = append(c.Offsets, wire.PartitionOffset{Partition: uint32(p), Offset: g.next[p]})
	}
	return wire.Position{Kind: wire.AtCursor, Cursor: c.String()}, nil
}

// findBegin gets the cursor for the position where h began. It runs a second History over the range
// that merged.bounds returns, and takes the cursor from the End of that History. The range is
// either empty, or contains only messages with the same timestamp as the first message that h
// delivered.
func (g *merged) findBegin(h *History) error {
	from, until := g.bounds(&h.q)
	b := h.c.History(h.ctx, h.q.Topic.Name, HistoryOptions{From: from, Until: until, MaxValue: 1, Read: h.q.Read})
	defer b.Close()
	for b.Next() {
		// Messages with equal timestamps are ordered by partition. So if m is in a lower partition
		// than the first message that h delivered, m precedes that message, and its partition must
		// resume after m. Otherwise its partition resumes at m, unless g.next already has an offset
		// for that partition.
		m := b.Message()
		next, known := g.next[m.Partition]
		if m.Partition < g.partition {
			g.next[m.Partition] = max(next, m.Offset+1)
		} else if !known {
			g.next[m.Partition] = m.Offset
		}
	}
	if b.Err() != nil {
		return b.Err()
	}
	c, refused := wire.ParseCursor(b.End().Next.Cursor)
	// If the answer has no cursor, the topic now has a single partition. It had several before, and
	// a topic never loses partitions, so it must have been deleted and created again.
	if refused != nil {
		return fmt.Errorf("client: HISTORY %v: the topic was deleted", h.q.Topic)
	}
	for _, o := range c.Offsets {
		if _, known := g.next[int(o.Partition)]; !known {
			g.next[int(o.Partition)] = o.Offset
		}
	}
	g.begin = &c
	return nil
}

// bounds returns the range that findBegin reads. If the History began at a fixed position, such as
// a time or a cursor, this is the empty range at that position. But the start may also have
// depended on the current time or on the end of the topic, as it does with HistoryOptions.Last.
// Asking again could then give a different position, so the range is derived from the timestamp of
// the first delivered message instead.
func (g *merged) bounds(q *wire.Request) (from, until wire.Position) {
	at := q.From
	if q.Reverse {
		at = q.Until
	} else if at.Kind == wire.Unset {
		at.Kind = wire.Earliest
	}
	after := wire.Position{Kind: wire.AtTime, Micros: g.ts + 1}
	stays := at.Kind == wire.AtTime || at.Kind == wire.AtCursor || at.Kind == wire.Earliest
	switch {
	case stays && (q.Reverse || q.Last == 0):
		return at, at
	case q.Reverse:
		return after, after
	}
	return wire.Position{Kind: wire.AtTime, Micros: g.ts}, after
}
