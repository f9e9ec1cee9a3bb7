package batch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
)

// Keep returns a batch with the records of b for which keep returns true, or nil if there are none.
// The records keep their offset deltas, so the result may have gaps. It ends at its last record, has
// the codec of b, and has no producer. Keep does not change b, and may return b itself.
//
// keep is called once for each record, in order. The Record and its bytes are valid only during the
// call. The error wraps ErrCorrupt, ErrUnsupported or ErrTooLarge.
func Keep(b Batch, keep func(*Record) bool) (Batch, error) {
	if err := CheckWithGaps(b); err != nil {
		return nil, err
	}
	records, room := []byte(b[HeaderBytes:]), []byte(nil)
	if b.Compressed() {
		w := workspaces.Get().(*workspace)
		defer workspaces.Put(w)
		var err error
		if records, err = (unpacker{maxBytes: MaxUnpackedBytes, reuse: w}).unpack(b.codec(), records); err != nil {
			return nil, err
		}
		if _, _, err = b.walk(records, MaxUnpackedBytes); err != nil {
			return nil, err
		}
		room = records[:0]
	}
	s := selectRecords(room, records, b.baseTimestamp(), keep)
	_, hasProducer := b.Producer()
	switch {
	case s.count == 0:
		return nil, nil
	case s.count == b.Count() && !hasProducer:
		return b, nil
	case s.count == b.Count():
		kept := Batch(bytes.Clone(b))
		kept.SetProducer(noProducer)
		return kept, nil
	}
	kept := Batch(b.appendPacked(bytes.Clone(b[:HeaderBytes]), s.records))
	binary.BigEndian.PutUint32(kept[atLength:], uint32(len(kept)-prefixBytes))
	binary.BigEndian.PutUint32(kept[atLastDelta:], uint32(s.lastDelta))
	binary.BigEndian.PutUint64(kept[atMaxTimestamp:], uint64(s.highest))
	binary.BigEndian.PutUint32(kept[atCount:], uint32(s.count))
	kept.SetProducer(noProducer)
	// The producer may have compressed the records much better.
	if err := defaultLimits.checkHeader(kept, Batch.WholeWithGaps); err != nil {
		return nil, fmt.Errorf("compress the remaining records: %w", err)
	}
	return kept, nil
}

var noProducer = Producer{ID: -1, Epoch: -1, Sequence: -1}

// selection is the records that Keep keeps.
type selection struct {
	records   []byte
	count     int
	lastDelta int32
	highest   int64 // timestamp
}

// selectRecords returns the records of p, which must be valid, that keep accepts. If it has to move
// some, it appends the result to room, which may be p[:0].
func selectRecords(room, p []byte, base int64, keep func(*Record) bool) selection {
	s := selection{highest: math.MinInt64}
	var r Record
	moved := false
	for at := 0; at < len(p); {
		body, rest, _ := splitRecord(p[at:])
		_, _ = parseRecord(body, &r, true)
		r.Timestamp += base
		start := at
		if at = len(p) - len(rest); !keep(&r) {
			continue
		}
		s.count, s.lastDelta, s.highest = s.count+1, r.OffsetDelta, max(s.highest, r.Timestamp)
		if start == len(s.records) {
			s.records = p[:at]
			continue
		}
		if !moved {
			s.records, moved = append(room, s.records...), true
		}
		s.records = append(s.records, p[start:at]...)
	}
	return s
}
