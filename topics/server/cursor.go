package server

import (
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// mark is a position from a request. If the position is a cursor, the mark also has its decoded
// form.
type mark struct {
	wire.Position
	cursor *cursor // nil unless Kind is wire.AtCursor
}

// cursor is a position in all partitions of a topic at once; progress.cursor describes how it
// works. It adds maps to wire.Cursor for looking up the timestamps and offsets.
type cursor struct {
	wire.Cursor
	stamps  map[uint64]uint64 // for each group, the timestamp after which its partitions continue
	offsets map[uint32]uint64 // the partitions that continue at an explicit offset instead
}

func newMark(b backend.Reader, pos wire.Position) (mark, error) {
	if pos.Kind != wire.AtCursor {
		return mark{Position: pos}, nil
	}
	read, err := wire.ParseCursor(pos.Cursor)
	if err != nil {
		return mark{}, err
	}
	c := &cursor{Cursor: read, stamps: make(map[uint64]uint64), offsets: make(map[uint32]uint64)}
	groups := groupsOf(b, c.UID, c.Partitions)
	if len(groups) != len(c.Stamps) {
		return mark{}, wire.Errorf(wire.Range, "the cursor belongs to another cluster: start from a time or an offset")
	}
	for i, group := range groups {
		c.stamps[group] = c.Stamps[i]
	}
	for _, o := range c.Offsets {
		c.offsets[o.Partition] = o.Offset
	}
	return mark{pos, c}, nil
}

// groupsOf returns the groups that store a topic's partitions. It lists each group once, in the
// order in which partitions 0, 1, … first use them.
func groupsOf(b backend.Reader, uid uint64, partitions uint32) (groups []uint64) {
	seen := make(map[uint64]bool)
	for p := range partitions {
		if group := b.Group(topics.Stream{UID: uid, Partition: p}); !seen[group] {
			seen[group] = true
			groups = append(groups, group)
		}
	}
	return groups
}

// newer reports whether the cursor is newer than topic t: it belongs to a topic that was created
// later under the same name, or it has more partitions than t. Both suggest that this node's
// catalogue is behind.
func (m mark) newer(t *topics.Topic) bool {
	return m.cursor != nil && (m.cursor.UID > t.UID || m.cursor.UID == t.UID && m.cursor.Partitions > t.Partitions)
}

// check refuses a cursor that belongs to another topic. Unless the read is local, the caller must
// have caught up with the leader.
func (m mark) check(t *topics.Topic, consistency wire.Consistency) error {
	switch {
	case m.newer(t) && consistency == wire.ReadLocal:
		return wire.Errorf(wire.Range, "the cursor does not belong to topic %s, or this node is behind: read without read=local", t.Name)
	case m.newer(t) || m.cursor != nil && m.cursor.UID < t.UID:
		return wire.Errorf(wire.Range, "the cursor does not belong to topic %s, or belongs to a deleted topic of that name: start again with from=earliest", t.Name)
	}
	return nil
}

// isAhead reports whether the position is past the end of this node's copy of the partition.
func (m mark) isAhead(b backend.Reader, s topics.Stream) (bool, error) {
	if m.Kind != wire.AtOffset && m.cursor == nil {
		return false, nil
	}
	_, next, err := b.Bounds(s)
	if err != nil || m.cursor == nil {
		return m.Offset > next, err
	}
	if offset, ok := m.cursor.offsets[s.Partition]; ok {
		return offset > next, nil
	}
	return m.cursor.since(b, s) > b.LastTS(b.Group(s))+1, nil
}

// since returns the timestamp from which to continue reading a partition. It returns 0 if the
// cursor has an explicit offset for the partition, or if the partition was added after the cursor
// was made.
func (c *cursor) since(b backend.Reader, s topics.Stream) uint64 {
	if _, ok := c.offsets[s.Partition]; ok || s.Partition >= c.Partitions {
		return 0
	}
	return c.stamps[b.Group(s)] + 1
}

// offset returns the offset at which the cursor continues in a partition. first is the partition's
// oldest unexpired offset.
func (c *cursor) offset(b backend.Reader, s topics.Stream, first uint64) (uint64, error) {
	if offset, ok := c.offsets[s.Partition]; ok {
		return max(offset, first), nil
	}
	if s.Partition >= c.Partitions {
		return first, nil
	}
	return b.Seek(s, c.since(b, s))
}

// progress tracks how far a history of several partitions has been read.
type progress struct {
	// next has, for each partition, the next offset to send. In a reverse read, it has the last
	// offset that was sent.
	next []uint64
	// last holds each group's last timestamp at the start of the read. Later messages have greater
	// timestamps.
	last map[uint64]uint64
	// stamp is roughly the timestamp that the read has reached. It need not be exact: if it is off,
	// the cursor is still correct, but is longer because more partitions need an explicit offset.
	stamp uint64
}

// lastStamps returns the last timestamp of each group that stores a topic.
func lastStamps(b backend.Reader, t *topics.Topic) map[uint64]uint64 {
	stamps := make(map[uint64]uint64)
	for _, group := range groupsOf(b, t.UID, t.Partitions) {
		stamps[group] = b.LastTS(group)
	}
	return stamps
}

// begin initialises the progress for a read that starts at the given mark. next holds the offset at
// which the read starts in each partition. If the request gave no position, the parameter unset
// says which kind of position to assume.
func (p *progress) begin(at mark, next []uint64, unset wire.PositionKind, now uint64) {
	p.next = slices.Clone(next)
	kind := at.Kind
	if kind == wire.Unset {
		kind = unset
	}
	switch kind {
	case wire.Latest:
		for _, ts := range p.last {
			p.stamp = max(p.stamp, ts)
		}
	case wire.AtCursor:
		p.stamp = slices.Max(at.cursor.Stamps)
	default:
		ts, _ := at.Time(now)
		p.stamp = max(ts, 1) - 1
	}
}

// sent records that a message was sent.
func (p *progress) sent(m *wire.Message, reverse bool) {
	if reverse {
		p.next[m.Partition], p.stamp = m.Offset, m.TS-1
		return
	}
	p.next[m.Partition], p.stamp = m.End(), max(p.stamp, m.TS)
}

// cursor returns the current position as a cursor. The cursor has a timestamp for each group, and a
// partition normally continues at its first message after that timestamp. For partitions where that
// would be the wrong message, the cursor has an explicit offset. The cursor stays valid when
// messages are added, because its timestamps are at most those in p.last, and all new messages get
// greater timestamps.
//
// A partition has no messages between p.next and its element of gapEnds, so any offset from the one
// to the other is the same position.
func (p *progress) cursor(b backend.Reader, uid uint64, gapEnds []uint64) (wire.Position, error) {
	c := wire.Cursor{UID: uid, Partitions: uint32(len(p.next))}
	stamps := make(map[uint64]uint64)
	for _, group := range groupsOf(b, uid, c.Partitions) {
		stamps[group] = min(p.stamp, p.last[group])
		c.Stamps = append(c.Stamps, stamps[group])
	}
	for i, next := range p.next {
		s := topics.Stream{UID: uid, Partition: uint32(i)}
		offset, err := b.Seek(s, stamps[b.Group(s)]+1)
		if err != nil {
			return wire.Position{}, err
		}
		if offset < min(next, gapEnds[i]) || offset > max(next, gapEnds[i]) {
			c.Offsets = append(c.Offsets, wire.PartitionOffset{Partition: s.Partition, Offset: next})
		}
	}
	return wire.Position{Kind: wire.AtCursor, Cursor: c.String()}, nil
}
