package batch

import (
	"encoding/binary"
	"fmt"
)

// MaxUnpackedBytes limits the size of a batch's records after decompression.
const MaxUnpackedBytes = 64 << 20

// Rules are what a topic requires of a new batch.
type Rules struct {
	// RecordBytes limits the size of a record, as in CheckMessages.
	RecordBytes int
	// Earliest and Latest limit the timestamps of the records, in milliseconds.
	Earliest, Latest int64
	// NeedsKey refuses records whose key is null.
	NeedsKey bool
}

// noTimestamp is the timestamp of a record that has none. No limit applies to it.
const noTimestamp = -1

// TimeError means that records have timestamps outside the limits of the Rules.
type TimeError struct {
	Timestamp        int64 // of the first such record
	Earliest, Latest int64
	// Records has the positions of the first 16 such records in the batch.
	Records []int32
}

const maxTimeErrors = 16

func (e *TimeError) Error() string {
	if e.Timestamp > e.Latest {
		return fmt.Sprintf("record %d has the timestamp %d, and the latest that the topic accepts is %d", e.Records[0], e.Timestamp, e.Latest)
	}
	return fmt.Sprintf("record %d has the timestamp %d, and the earliest that the topic accepts is %d", e.Records[0], e.Timestamp, e.Earliest)
}

// KeyError means that records have no key, although the Rules need one.
type KeyError struct {
	// Records has the positions of the first such records in the batch: up to 16, or for a large batch
	// up to 1,024.
	Records []int32
}

func (e *KeyError) Error() string { return fmt.Sprintf("record %d has no key", e.Records[0]) }

// Admit checks a new batch of a Kafka producer. It is like CheckMessages, but also decompresses the
// records and checks them, and returns a *TimeError or a *KeyError if they break the rules. The
// argument reserve is described at IterateReserved.
//
// If the header's highest timestamp is not that of the records, Admit corrects it and the checksum in
// b, because a search by time relies on it. Admit does not allocate for a valid uncompressed batch.
func Admit(b Batch, rules Rules, reserve func(bytes int) bool) error {
	l := defaultLimits
	l.recordBytes = rules.RecordBytes
	if err := l.checkHeader(b, Batch.Whole); err != nil {
		return err
	}
	records := []byte(b[HeaderBytes:])
	if b.Compressed() {
		w := workspaces.Get().(*workspace)
		defer workspaces.Put(w)
		var err error
		if records, err = (unpacker{maxBytes: MaxUnpackedBytes, reserve: reserve, reuse: w, strict: true}).unpack(b.codec(), records); err != nil {
			return err
		}
		l.recordBytes = MaxUnpackedBytes // as in Kafka, the topic limits only the compressed size
	}
	lowest, highest, err := b.walk(records, l.recordBytes)
	if err != nil {
		return err
	}
	if lowest < rules.Earliest || highest > rules.Latest {
		if err := rules.checkTimes(b, records); err != nil {
			return err
		}
	}
	if rules.NeedsKey {
		if err := checkKeys(b, records); err != nil {
			return err
		}
	}
	if int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])) != highest {
		binary.BigEndian.PutUint64(b[atMaxTimestamp:], uint64(highest))
		binary.BigEndian.PutUint32(b[atCRC:], b.sum())
	}
	return nil
}

// checkTimes checks the timestamps of b's records, which must be valid and decompressed.
func (r Rules) checkTimes(b Batch, records []byte) error {
	e := &TimeError{Earliest: r.Earliest, Latest: r.Latest}
	it := Iterator{rest: records, base: b.baseTimestamp(), left: b.Count(), count: b.Count()}
	for len(e.Records) < maxTimeErrors && it.Next() {
		if ms := it.rec.Timestamp; ms != noTimestamp && (ms < r.Earliest || ms > r.Latest) {
			if e.Records = append(e.Records, it.rec.OffsetDelta); len(e.Records) == 1 {
				e.Timestamp = ms
			}
		}
	}
	if len(e.Records) == 0 {
		return nil
	}
	return e
}

// checkKeys checks that all of b's records, which must be valid and decompressed, have a key.
func checkKeys(b Batch, records []byte) error {
	most := min(max(len(b)/32, 16), 1024) // a small request must not cause a large response
	var keyless []int32
	for len(records) > 0 && len(keyless) < most {
		var r Record
		body, rest, err := splitRecord(records)
		if err == nil {
			_, err = parseRecord(body, &r, false)
		}
		if err != nil {
			return err
		}
		if records = rest; r.Key == nil {
			keyless = append(keyless, r.OffsetDelta)
		}
	}
	if len(keyless) == 0 {
		return nil
	}
	return &KeyError{keyless}
}

// Damaged reports whether b looks as if it had changed on its way: it does not match its checksum, or
// has a length or a version that no producer writes. b may have any size.
func (b Batch) Damaged() bool {
	const shortestOfAnyVersion = prefixBytes + 14
	switch {
	case len(b) <= atMagic:
		return false
	case b.size() < shortestOfAnyVersion || b[atMagic] > magic:
		return true
	}
	return len(b) >= HeaderBytes && b[atMagic] == magic && b.size() == len(b) && !b.Intact()
}

// Transactional reports whether the batch belongs to a transaction.
func (b Batch) Transactional() bool { return b.attributes()&attrTransactional != 0 }
