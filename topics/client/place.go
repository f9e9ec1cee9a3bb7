package client

import (
	"math"
	"strconv"
	"strings"

	"github.com/wiber/wiber/topics/wire"
)

// place is the position of a Subscription to one topic, or to one partition. It is
// written as
//
//	<uid>[/<partition>]:<offset>,<offset>…[@<position>]
//
// with the next offset of each partition, for example 3:17. The offset is empty for a partition
// that has delivered no messages. The subscription reads such a partition from <position>, which
// defaults to earliest.
type place struct {
	uid       uint64 // the uid of the topic that the offsets belong to; 0 if the topic did not exist
	partition int    // the only partition, or wire.AnyPartition if the offsets are for all partitions
	next      []uint64
	from      wire.Position
}

const (
	unknownOffset = math.MaxUint64
	// maxPlace limits the length of an encoded place. It is enough for the offsets of the maximum
	// number of partitions, plus a <position> that is a wire.Cursor.
	maxPlace = 4 << 20
)

// String encodes the place.
func (p *place) String() string {
	b := strconv.AppendUint(nil, p.uid, 10)
	if p.partition != wire.AnyPartition {
		b = strconv.AppendInt(append(b, '/'), int64(p.partition), 10)
	}
	b = append(b, ':')
	for i, next := range p.next {
		if i > 0 {
			b = append(b, ',')
		}
		if next != unknownOffset {
			b = strconv.AppendUint(b, next, 10)
		}
	}
	if p.from.Kind != wire.Earliest {
		b = append(append(b, '@'), p.from.String()...)
	}
	return string(b)
}

// parsePlace is the inverse of place.String.
func parsePlace(text string) (*place, *wire.Error) {
	p := &place{partition: wire.AnyPartition, from: wire.Position{Kind: wire.Earliest}}
	offsets, from, based := strings.Cut(text, "@")
	topic, offsets, ok := strings.Cut(offsets, ":")
	uid, partition, single := strings.Cut(topic, "/")
	number := func(s string, bits int) uint64 {
		n, err := strconv.ParseUint(s, 10, bits)
		ok = ok && err == nil && n != unknownOffset
		return n
	}
	ok = ok && len(text) <= maxPlace && strings.Count(offsets, ",") < wire.MaxPartitions
	p.uid = number(uid, 64)
	if single {
		p.partition = int(number(partition, 31))
		ok = ok && !strings.Contains(offsets, ",")
	}
	if ok && offsets != "" {
		for s := range strings.SplitSeq(offsets, ",") {
			next := uint64(unknownOffset)
			if s != "" {
				next = number(s, 64)
			}
			p.next = append(p.next, next)
		}
	}
	if !ok {
		return nil, wire.Errorf(wire.Syntax, "%.40q is not the id of a streamed message", text)
	}
	if based {
		var err *wire.Error
		if p.from, err = wire.ParsePosition(from); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// offset returns the next offset of a partition, or unknownOffset.
func (p *place) offset(partition int) uint64 {
	if p.partition != wire.AnyPartition {
		partition -= p.partition
	}
	if partition < 0 || partition >= len(p.next) {
		return unknownOffset
	}
	return p.next[partition]
}

// Place returns the position after the messages that Next has delivered. To continue there, pass it
// as SubscribeOptions.After. The result is "" if the subscription has not begun yet, or if it is
// for several topics or a pattern.
func (s *Subscription) Place() string {
	if !s.begun || len(s.asked) != 1 || s.asked[0].IsPattern() {
		return ""
	}
	t := s.asked[0]
	p := place{partition: t.Partition, from: s.opt.From}
	// With Latest, the partitions that existed when the subscription began already have offsets. So
	// p.from applies only to partitions created later, which are read from their beginning.
	if p.from.Kind == wire.Latest {
		p.from.Kind = wire.Earliest
	}
	first, end := 0, s.partitions
	if t.Partition != wire.AnyPartition {
		first, end = t.Partition, t.Partition+1
	}
	for i := first; i < end; i++ {
		if c := s.cursors[stream{t.Name, i}]; c != nil {
			p.uid = max(p.uid, c.uid)
		}
	}
	for i := first; i < end; i++ {
		next := uint64(unknownOffset)
		if c := s.cursors[stream{t.Name, i}]; c != nil && c.known && c.uid == p.uid {
			next = c.next
		}
		p.next = append(p.next, next)
	}
	return p.String()
}
