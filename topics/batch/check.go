package batch

import (
	"encoding/binary"
	"fmt"
	"math"
)

// Attribute bits. Check refuses a batch that has any bit set other than the codec bits.
const (
	attrCodec         = 0x07
	attrLogAppendTime = 0x08
	attrTransactional = 0x10
	attrControl       = 0x20
)

// limits are the limits of Check.
type limits struct {
	bytes       int // size of the whole batch
	records     int // number of records
	recordBytes int // size of one record, as defined by Record.Bytes
}

// MaxBytes is the size of the largest batch. It has room for a message of 16 MiB.
const MaxBytes = 17 << 20

// MaxRecords is the largest number of records in a batch.
const MaxRecords = 1_000_000

var defaultLimits = limits{bytes: MaxBytes, records: MaxRecords, recordBytes: MaxRecordBytes}

// Check returns an error unless b is exactly one record batch that Wiber can store. It reads all
// records of an uncompressed batch, and none of a compressed one. It does not allocate. The error
// wraps ErrCorrupt, ErrUnsupported or ErrTooLarge.
func Check(b []byte) error { return defaultLimits.check(b) }

// CheckWithGaps is like Check, but also accepts a batch from which Keep has removed records.
func CheckWithGaps(b []byte) error { return defaultLimits.checkBatch(b, Batch.WholeWithGaps) }

// CheckMessages is like Check, and also limits the size of each record as defined by Record.Bytes.
// The records of a compressed batch are not decompressed, so for such a batch the limit applies
// only to the average compressed size of a record.
func CheckMessages(b []byte, recordBytes int) error {
	l := defaultLimits
	l.recordBytes = recordBytes
	return l.check(b)
}

// recordOverhead is the number of bytes by which the average record of a compressed batch may
// exceed the size limit. It allows for the lengths and other fields that Record.Bytes does not
// count.
const recordOverhead = 128

func (l limits) check(b Batch) error { return l.checkBatch(b, Batch.Whole) }

func (l limits) checkBatch(b Batch, whole func(Batch) bool) error {
	err := l.checkHeader(b, whole)
	if err == nil && !b.Compressed() {
		_, _, err = b.walk(b[HeaderBytes:], l.recordBytes)
	}
	return err
}

// checkHeader checks everything that does not need the records. whole is Batch.Whole or
// Batch.WholeWithGaps.
func (l limits) checkHeader(b []byte, whole func(Batch) bool) error {
	if len(b) > l.bytes {
		return fmt.Errorf("%w: %d bytes, the limit is %d", ErrTooLarge, len(b), l.bytes)
	}
	if len(b) < HeaderBytes {
		return fmt.Errorf("%w: %d bytes are less than a header of %d", ErrCorrupt, len(b), HeaderBytes)
	}
	h := Batch(b)
	if m := b[atMagic]; m != magic {
		return fmt.Errorf("%w: magic %d, only %d is stored", ErrUnsupported, m, magic)
	}
	if h.size() != len(b) {
		return fmt.Errorf("%w: header states %d bytes, there are %d", ErrCorrupt, h.size(), len(b))
	}
	if sum := h.sum(); sum != h.crc() {
		return fmt.Errorf("%w: CRC32C is %08x, header states %08x", ErrCorrupt, sum, h.crc())
	}
	if err := checkAttributes(h.attributes()); err != nil {
		return err
	}
	count := h.Count()
	if !whole(h) {
		return fmt.Errorf("%w: %d records with last offset delta %d", ErrCorrupt, count, h.lastOffsetDelta())
	}
	if count > l.records {
		return fmt.Errorf("%w: %d records, the limit is %d", ErrTooLarge, count, l.records)
	}
	if p, ok := h.Producer(); ok && (p.Epoch < 0 || p.Sequence < 0) {
		return fmt.Errorf("%w: producer epoch %d with sequence number %d", ErrUnsupported, p.Epoch, p.Sequence)
	}
	if h.codec() == uncompressed {
		return nil
	}
	if each := (len(b) - HeaderBytes) / count; each > l.recordBytes+recordOverhead {
		return fmt.Errorf("%w: %d compressed bytes per record, the limit is %d", ErrTooLarge, each, l.recordBytes)
	}
	return nil
}

func checkAttributes(a uint16) error {
	switch {
	case a&attrControl != 0:
		return fmt.Errorf("%w: control batch", ErrUnsupported)
	case a&attrTransactional != 0:
		return fmt.Errorf("%w: transactional batch", ErrUnsupported)
	case a&attrLogAppendTime != 0:
		return fmt.Errorf("%w: timestamps of the log's append time", ErrUnsupported)
	case a&^attrCodec != 0:
		return fmt.Errorf("%w: attributes %#04x", ErrUnsupported, a)
	case codec(a&attrCodec) > codecZstd:
		return fmt.Errorf("%w: %v", ErrUnsupported, codec(a&attrCodec))
	}
	return nil
}

// walk checks that p, the decompressed records of b, has as many records as the header states, and
// that their offset deltas ascend to the header's last one. It returns the range of their timestamps.
func (b Batch) walk(p []byte, recordBytes int) (lowest, highest int64, err error) {
	count, last, base, previous := b.Count(), b.lastOffsetDelta(), b.baseTimestamp(), -1
	lowest, highest = math.MaxInt64, math.MinInt64
	for i := range count {
		body, rest, err := splitRecord(p)
		if err != nil {
			return 0, 0, fmt.Errorf("record %d: %w", i, err)
		}
		var r Record
		size, err := parseRecord(body, &r, false)
		if err != nil {
			return 0, 0, fmt.Errorf("record %d: %w", i, err)
		}
		delta, following := int(r.OffsetDelta), count-1-i
		if delta <= previous || delta > last-following || following == 0 && delta != last {
			return 0, 0, fmt.Errorf("%w: record %d has offset delta %d", ErrCorrupt, i, delta)
		}
		previous = delta
		if size > recordBytes {
			return 0, 0, fmt.Errorf("%w: record %d has %d bytes, the limit is %d", ErrTooLarge, i, size, recordBytes)
		}
		if size -= len(r.Value); size > MaxRecordBytes { // they must fit into a line of the text protocol
			return 0, 0, fmt.Errorf("%w: the key and headers of record %d have %d bytes, the limit is %d", ErrTooLarge, i, size, MaxRecordBytes)
		}
		lowest, highest = min(lowest, base+r.Timestamp), max(highest, base+r.Timestamp)
		p = rest
	}
	if len(p) != 0 {
		return 0, 0, fmt.Errorf("%w: %d bytes after the last record", ErrCorrupt, len(p))
	}
	return lowest, highest, nil
}

// splitRecord returns the first record, and the bytes after it.
func splitRecord(p []byte) (body, rest []byte, err error) {
	n, p, err := varint(p)
	if err != nil {
		return nil, nil, err
	}
	if n < 0 || n > int64(len(p)) {
		return nil, nil, fmt.Errorf("%w: record length %d, %d bytes are left", ErrCorrupt, n, len(p))
	}
	return p[:n], p[n:], nil
}

// parseRecord parses a record into r without copying its bytes. It sets r.Timestamp to the
// difference from the batch's base timestamp. It fills r.Headers only if keep is set. It returns
// the record's size as defined by Record.Bytes.
func parseRecord(p []byte, r *Record, keep bool) (int, error) {
	if len(p) < 1 {
		return 0, fmt.Errorf("%w: empty record", ErrCorrupt)
	}
	p = p[1:] // skip the record's attributes byte, which is unused
	var delta, n int64
	var err error
	if r.Timestamp, p, err = varint(p); err != nil {
		return 0, err
	}
	if delta, p, err = varint(p); err != nil {
		return 0, err
	}
	if delta < 0 || delta > 1<<31-1 {
		return 0, fmt.Errorf("%w: offset delta %d", ErrCorrupt, delta)
	}
	r.OffsetDelta = int32(delta)
	if r.Key, p, err = nullable(p); err != nil {
		return 0, fmt.Errorf("key: %w", err)
	}
	if r.Value, p, err = nullable(p); err != nil {
		return 0, fmt.Errorf("value: %w", err)
	}
	if n, p, err = varint(p); err != nil {
		return 0, err
	}
	if n < 0 || n > int64(len(p))/2 { // a header takes two bytes at least
		return 0, fmt.Errorf("%w: %d headers in %d bytes", ErrCorrupt, n, len(p))
	}
	if n > MaxHeaders {
		return 0, fmt.Errorf("%w: %d headers, the limit is %d", ErrTooLarge, n, MaxHeaders)
	}
	r.ID, r.Headers = nil, r.Headers[:0]
	size := len(r.Key) + len(r.Value)
	for range n {
		var h Header
		if h.Name, p, err = nullable(p); err != nil {
			return 0, fmt.Errorf("header: %w", err)
		}
		if h.Name == nil {
			return 0, fmt.Errorf("%w: header without a name", ErrCorrupt)
		}
		if h.Value, p, err = nullable(p); err != nil {
			return 0, fmt.Errorf("header: %w", err)
		}
		if r.ID == nil && string(h.Name) == IDHeader && len(h.Value) > 0 && len(h.Value) <= MaxIDBytes {
			r.ID = h.Value
			continue
		}
		size += len(h.Name) + len(h.Value)
		if keep {
			r.Headers = append(r.Headers, h)
		}
	}
	if len(p) != 0 {
		return 0, fmt.Errorf("%w: %d bytes after the last header", ErrCorrupt, len(p))
	}
	return size, nil
}

// varint returns a zigzag-encoded number, and the bytes after it.
func varint(p []byte) (int64, []byte, error) {
	if len(p) > 1 && p[0]&p[1] < 0x80 { // fast path: most varints have one or two bytes
		u, n := int64(p[0]), 1
		if u >= 0x80 {
			u, n = u&0x7f|int64(p[1])<<7, 2
		}
		return u>>1 ^ -(u & 1), p[n:], nil
	}
	v, n := binary.Varint(p)
	if n <= 0 {
		return 0, nil, fmt.Errorf("%w: bad varint", ErrCorrupt)
	}
	return v, p[n:], nil
}

// nullable returns a length-prefixed field and the bytes after it. A length of -1 means null, which
// is returned as nil.
func nullable(p []byte) (v, rest []byte, err error) {
	n, p, err := varint(p)
	if err != nil {
		return nil, nil, err
	}
	if n == -1 {
		return nil, p, nil
	}
	if n < 0 || n > int64(len(p)) {
		return nil, nil, fmt.Errorf("%w: length %d, %d bytes are left", ErrCorrupt, n, len(p))
	}
	return p[:n:n], p[n:], nil
}
