package client

import (
	"fmt"
	"maps"
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

// merged tracks the position of a History that reads several partitions. After a disconnect, the
// History resumes from a cursor built from this position.
type merged struct {
	next map[int]uint64 // the offset to resume at, by partition
	// ts and partition are the timestamp and the partition of the first message that the History
	// delivered.
	ts        uint64
	partition int
	// begin is the cursor for the position where the History began. Partitions that have no
	// offset in the map above resume from there. It is nil until it is first needed.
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

// place returns the cursor after the messages that were delivered.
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
// that bounds returns, and takes the cursor from its End. That range is either empty or contains
// only messages with the timestamp of the first message.
func (g *merged) findBegin(h *History) error {
	from, until := g.bounds(&h.q)
	b := h.c.History(h.ctx, h.q.Topic.Name, HistoryOptions{From: from, Until: until, MaxValue: 1, Read: h.q.Read})
	defer b.Close()
	for b.Next() {
		// Messages with equal timestamps are ordered by partition. So if m is in a lower partition
		// than the first message that h delivered, it precedes that message, and h must resume
		// after m. Any other partition that has no offset yet resumes at m.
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
	if refused != nil { // no cursor: the topic now has a single partition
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
// a time or a cursor, this is the empty range at that position. If its start depended on the
// current time or end of the topic, as with Last, asking again could give a different position, so
// the range is derived from the first message's timestamp instead.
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
