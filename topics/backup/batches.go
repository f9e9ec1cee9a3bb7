package backup

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"iter"
	"strconv"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// This file converts between single messages and record batches. A batch is a wire.Message whose
// field Records is set. If compaction has removed all its records, it has no Value.

const (
	// maxUnpacked limits the size of a batch's decompressed records. A larger batch is kept only in
	// its compressed form.
	maxUnpacked = 64 << 20
	// joinedBytes limits the size of the batches that Join builds, before compression. It is what
	// Kafka consumers fetch from a partition by default.
	joinedBytes = 1 << 20
	// recordOverhead and headerOverhead are upper bounds for the lengths and other fields of a record
	// and of a header.
	recordOverhead, headerOverhead = 48, 8
)

// Messages yields the messages and batches of a backup, those of a partition in order. An error
// ends it. The consumer may keep what it gets.
type Messages = iter.Seq2[*wire.Message, error]

// Count returns the number of messages that m stands for. It is lower than m.Records if compaction has
// removed some.
func Count(m *wire.Message) (n int) {
	b := batch.Batch(m.Value)
	switch {
	case m.Records == 0:
		return 1
	case isGap(m):
		return 0
	case b.Count() == b.Offsets():
		return m.Records
	case m.Records == b.Offsets():
		return b.Count()
	}
	_ = Split(m, func(*wire.Message) error { n++; return nil }) // compaction has read this batch
	return n
}

// isGap reports whether m stands only for offsets without messages.
func isGap(m *wire.Message) bool { return m.Records > 0 && m.Value == nil }

// gapBefore returns the gap of m as a batch without records.
func gapBefore(m *wire.Message) *wire.Message {
	return &wire.Message{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset - m.Gap, Stamp: m.Stamp, Records: int(m.Gap)}
}

// Split calls do for each message of a batch. do must not keep the message. If the batch cannot be
// decompressed, or has a message that is too large to publish alone, Split fails before it calls do.
func Split(b *wire.Message, do func(*wire.Message) error) error {
	it, err := readable(b)
	if err != nil {
		return fmt.Errorf("%s/%d: offsets %d to %d cannot be read as single messages: %w", b.Topic, b.Partition, b.Offset, b.End()-1, err)
	}
	return each(b, it, do)
}

// readable returns an iterator over the records of a batch, if Split can return all of them.
func readable(b *wire.Message) (batch.Iterator, error) {
	it := batch.Iterate(b.Value, maxUnpacked)
	trial := it
	for trial.Next() {
		if n := trial.Record().Bytes(); n > batch.MaxRecordBytes {
			return it, fmt.Errorf("a record has %d bytes", n)
		}
	}
	return it, trial.Err()
}

func each(b *wire.Message, it batch.Iterator, do func(*wire.Message) error) error {
	base, next := b.End()-uint64(batch.Batch(b.Value).Offsets()), b.Offset-b.Gap
	m := wire.Message{Topic: b.Topic, Partition: b.Partition, Stamp: b.Stamp}
	for it.Next() {
		r := it.Record()
		if m.Offset = base + uint64(r.OffsetDelta); m.Offset < b.Offset {
			continue
		}
		m.Gap, next = m.Offset-next, m.Offset+1
		m.Key, m.ID, m.Headers, m.Value = r.Key, r.ID, r.Headers, r.Value
		m.RecordFields = wire.RecordFields{Null: r.Value == nil}
		if b.HasCreated {
			m.Created, m.HasCreated = r.Timestamp, true
		}
		if err := do(&m); err != nil {
			return err
		}
	}
	return it.Err()
}

// addBatch writes a line for each message of a batch. If the batch is compressed, the first line also
// has the batch itself, from which a restore gets exactly the same bytes. A batch that Split refuses
// gets only one line, without a value.
func (w *Writer) addBatch(b *wire.Message) error {
	stored := batch.Batch(b.Value)
	if !stored.WholeWithGaps() || !stored.Intact() || b.Records > stored.Offsets() || b.End() < uint64(stored.Offsets()) {
		return fmt.Errorf("%s/%d: the batch at offset %d is damaged", b.Topic, b.Partition, b.Offset)
	}
	it, err := readable(b)
	if err != nil {
		whole := wire.Message{Topic: b.Topic, Partition: b.Partition, Offset: b.End() - uint64(stored.Offsets()), Stamp: b.Stamp, Value: stored, Records: stored.Offsets()}
		if whole.Offset < b.Offset { // its first records were deleted, but cannot be taken out of it
			if err := w.Expired(b.Topic, b.Partition, whole.Offset); err != nil {
				return err
			}
		}
		return w.addLine(&whole, stored)
	}
	if !stored.Compressed() || b.Records < stored.Offsets() {
		stored = nil
	}
	return each(b, it, func(m *wire.Message) error {
		err := w.addLine(m, stored)
		stored = nil
		return err
	})
}

// appendLine appends the JSON of a message, with the field gap if it follows one, and the field batch
// unless stored is nil. The line of a batch or of a gap has no value.
func appendLine(dst []byte, m *wire.Message, stored batch.Batch) []byte {
	line, end := *m, `}`
	if isGap(m) {
		line.Offset, line.Gap = m.End(), uint64(m.Records)
	}
	if m.Records > 0 {
		line.Value, end = nil, `,"value":""}`
	}
	dst = line.AppendJSON(dst)
	dst = dst[:len(dst)-len(end)]
	if line.Gap > 0 {
		dst = strconv.AppendUint(append(dst, `,"gap":`...), line.Gap, 10)
	}
	if stored != nil {
		stored = bytes.Clone(stored)
		stored.SetProducer(batch.Producer{ID: -1, Epoch: -1, Sequence: -1}) // another cluster has other producers
		dst = append(base64.StdEncoding.AppendEncode(append(dst, `,"batch":"`...), stored), '"')
	}
	return append(dst, '}')
}

// Join replaces the messages that a Kafka client has published in one batch with such a batch, so
// that they need no more space than before. It recognizes them by their common stamp. If compress is
// set, it compresses the batches.
func Join(from Messages, compress bool) Messages {
	return func(yield func(*wire.Message, error) bool) {
		j := joiner{compress: compress}
		for m, err := range from {
			if len(j.waiting) > 0 && (err != nil || !j.fits(m)) && !yield(j.take()) {
				return
			}
			if err == nil && m.Records == 0 && m.HasCreated {
				j.waiting, j.bytes = append(j.waiting, m), j.bytes+recordBytes(m)
			} else if !yield(m, err) || err != nil {
				return
			}
		}
		if len(j.waiting) > 0 {
			yield(j.take())
		}
	}
}

// joiner collects the messages of one batch.
type joiner struct {
	compress bool
	waiting  []*wire.Message
	bytes    int
}

func recordBytes(m *wire.Message) int {
	return m.Bytes() + recordOverhead + headerOverhead*len(m.Headers)
}

// fits reports whether m belongs to the same batch as the waiting messages.
func (j *joiner) fits(m *wire.Message) bool {
	last := j.waiting[len(j.waiting)-1]
	return m.Records == 0 && m.HasCreated && m.Stamp == last.Stamp && m.Offset-m.Gap == last.End() &&
		m.Offset-j.waiting[0].Offset < batch.MaxRecords &&
		m.Partition == last.Partition && m.Topic == last.Topic && j.bytes+recordBytes(m) <= joinedBytes
}

// take returns the waiting messages as a batch. A single message stays one if compression is of no
// use, or if it has an id, because a shard remembers only the ids of single messages.
func (j *joiner) take() (*wire.Message, error) {
	all, first := j.waiting, j.waiting[0]
	j.waiting, j.bytes = j.waiting[:0], 0
	if len(all) == 1 && (!j.compress || first.ID != nil) {
		return first, nil
	}
	records := make([]batch.Record, len(all))
	for i, m := range all {
		records[i] = batch.Record{Key: m.Key, ID: m.ID, Headers: m.Headers, Value: m.Value, Timestamp: m.Created, OffsetDelta: int32(m.Offset - first.Offset)}
		if m.Null {
			records[i].Value = nil
		}
	}
	b, err := batch.BuildWithGaps(nil, records)
	if err != nil {
		return nil, err
	}
	if j.compress {
		b = batch.Compress(b)
	}
	return asBatch(first, b), nil
}

// asBatch returns b as one message. first has its base offset, its stamp and the gap before it.
func asBatch(first *wire.Message, b batch.Batch) *wire.Message {
	return &wire.Message{
		Topic: first.Topic, Partition: first.Partition, Offset: first.Offset, Gap: first.Gap, Stamp: first.Stamp,
		RecordFields: wire.RecordFields{Created: b.MaxTimestamp(), HasCreated: true}, Value: b, Records: b.Offsets(),
	}
}
