package wire

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"strings"
)

// Cursor is a position in all partitions of a topic. Clients receive it as next= in the reply to
// HISTORY, or in the error that ends a subscription. They send it back as from= or until=.
//
// Timestamps increase within a shard, so one timestamp describes the position in all partitions of
// that shard. If a partition is at a different position than this timestamp implies, the cursor
// also stores an offset for that partition.
type Cursor struct {
	UID uint64 // the topic's uid
	// Partitions is the number of partitions when the cursor was created. Partitions that were added
	// later are read from their start.
	Partitions uint32
	// Stamps has one timestamp for each shard that holds partitions of the topic. The shards are
	// ordered by the lowest partition number that each of them holds. In shard i of this order, the
	// cursor points just after the last message whose timestamp is at most Stamps[i].
	Stamps []uint64
	// Offsets overrides the position for individual partitions. It is sorted by partition.
	Offsets []PartitionOffset
}

// PartitionOffset is an offset in one partition.
type PartitionOffset struct {
	Partition uint32
	Offset    uint64
}

const (
	cursorPrefix = "c1_" // the digit is the version of the format
	// MaxCursorBytes is the maximum length of a cursor's text. A cursor takes about 40 bytes for 4
	// shards and up to 11 KiB for 1,024 shards. With offsets for MaxPartitions partitions it takes
	// 700 KiB.
	MaxCursorBytes = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// String returns the cursor as the text that ParseCursor reads. The text needs no escaping in URLs.
func (c *Cursor) String() string {
	top := uint64(0)
	for _, ts := range c.Stamps {
		top = max(top, ts)
	}
	b := binary.AppendUvarint(nil, c.UID)
	b = binary.AppendUvarint(b, uint64(c.Partitions))
	b = binary.AppendUvarint(b, top)
	b = binary.AppendUvarint(b, uint64(len(c.Stamps)))
	for _, ts := range c.Stamps {
		b = binary.AppendUvarint(b, top-ts)
	}
	for _, o := range c.Offsets {
		b = binary.AppendUvarint(b, uint64(o.Partition))
		b = binary.AppendUvarint(b, o.Offset)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return cursorPrefix + base64.RawURLEncoding.EncodeToString(b)
}

// isCursor reports whether a position is a cursor of any version.
func isCursor(s string) bool {
	return len(s) > 2 && s[0] == 'c' && s[1] >= '0' && s[1] <= '9'
}

// ParseCursor parses the result of String.
func ParseCursor(s string) (Cursor, *Error) {
	damaged := Errorf(Syntax, "%s is not a complete cursor: use the value of next unchanged", quote(s))
	text, ok := strings.CutPrefix(s, cursorPrefix)
	switch {
	case !ok:
		return Cursor{}, Errorf(Syntax, "%s is a cursor of another version: start from a time or an offset", quote(s))
	case len(s) > MaxCursorBytes:
		return Cursor{}, Errorf(Syntax, "a cursor has at most %d characters, but this one has %d", MaxCursorBytes, len(s))
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < crc32.Size {
		return Cursor{}, damaged
	}
	b, sum := b[:len(b)-crc32.Size], binary.BigEndian.Uint32(b[len(b)-crc32.Size:])
	if sum != crc32.Checksum(b, castagnoli) {
		return Cursor{}, damaged
	}
	f := uvarints{b: b}
	c := Cursor{UID: f.next(1<<64 - 1), Partitions: uint32(f.next(MaxPartitions))}
	top := f.next(1<<63 - 1)
	for range f.next(uint64(len(f.b))) { // each timestamp takes at least one byte
		c.Stamps = append(c.Stamps, top-f.next(top))
	}
	for least := uint64(0); len(f.b) > 0 && !f.bad; {
		o := PartitionOffset{Partition: uint32(f.next(MaxPartitions)), Offset: f.next(1<<64 - 1)}
		f.bad = f.bad || uint64(o.Partition) < least
		least = uint64(o.Partition) + 1
		c.Offsets = append(c.Offsets, o)
	}
	if f.bad || c.Partitions == 0 || len(c.Stamps) == 0 {
		return Cursor{}, damaged
	}
	return c, nil
}

// uvarints reads a sequence of numbers.
type uvarints struct {
	b   []byte
	bad bool // set once a number was malformed or above its limit
}

func (f *uvarints) next(most uint64) uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 || v > most {
		f.b, f.bad = nil, true
		return 0
	}
	f.b = f.b[n:]
	return v
}
