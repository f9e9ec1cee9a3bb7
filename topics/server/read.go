package server

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// maxUnpacked is the maximum size of the decompressed records of one batch.
const maxUnpacked = 64 << 20

// maxUnpacking limits how many batches are decompressed at the same time. It bounds the memory of
// the decoders, and of the records that batch.IterateReserved decompresses without a reservation.
const maxUnpacking = 4

// storedBytes is the memory overhead of a stored batch: a topics.StoredBatch plus the header of its
// command in the log.
const storedBytes = 208

// mergeBytes limits the memory that the readers of one HISTORY request hold. It is enough for one
// chunk from each of a thousand partitions.
const mergeBytes = 4 << 20

// reader returns the messages in a range of offsets of one partition, one at a time, in
// ascending or descending order. It holds one chunk of batches.
type reader struct {
	s      *session
	large  *largeBatches
	sub    *subscription // nil for HISTORY
	stream topics.Stream
	lo, hi uint64 // the offsets that are left to read: [lo, hi)
	down   bool
	chunk  int    // bytes to read at once
	since  uint64 // messages with smaller timestamps are skipped
	cut    uint64 // if not 0, values are truncated to this length
	// exact decides what happens if the message at lo has expired. If exact is set, the reader
	// returns an error. Otherwise it skips to the first remaining message.
	exact bool
	// asStored makes the reader return whole batches; see reader.stored.
	asStored bool

	parked bool // set by merge if the current message was dropped from memory and must be read again
	// sameBatch is set if the current message is from the same batch as the previous one. The two
	// messages then have the same timestamp, so a merge will send the current one next, and must not
	// drop the batch from memory (see park).
	sameBatch bool
	// unreadableEnd is 0 unless the last call to next failed because a batch is unreadable. In that
	// case it is the first offset after that batch.
	unreadableEnd uint64
	readAhead

	msg wire.Message // the current message; its byte slices point into the batch
}

// readAhead is what a reader has read and not returned yet.
type readAhead struct {
	held    int // approximate memory of the chunk and of the decompressed records of cur
	batches []topics.StoredBatch
	open    bool // cur has records that were not returned
	cur     topics.StoredBatch
	it      batch.Iterator
}

func newReader(s *session, t *topics.Topic, partition uint32, lo, hi uint64, down bool, chunk int) *reader {
	r := &reader{s: s, large: &s.large, stream: t.Stream(partition), lo: lo, hi: hi, down: down, chunk: chunk}
	r.msg = wire.Message{Topic: t.Name, Partition: int(partition), Partitioned: t.Partitions > 1}
	return r
}

// partitionOf returns the name that replies use for a partition. The name omits the partition's
// number if the topic has only one partition.
func partitionOf(t *topics.Topic, partition uint32) wire.TopicSelector {
	if t.Partitions == 1 {
		return wire.TopicSelector{Name: t.Name, Partition: wire.AnyPartition}
	}
	return wire.TopicSelector{Name: t.Name, Partition: int(partition)}
}

// next returns the next message, or nil at the end of the range or of the log.
func (r *reader) next() (*wire.Message, error) {
	r.unreadableEnd = 0
	for r.sameBatch = true; ; r.sameBatch = false {
		if r.open {
			record, err := r.record()
			if err != nil {
				return nil, r.unreadable(err)
			}
			if record != nil {
				return r.message(record), nil
			}
			r.held -= r.it.Memory()
			r.it, r.open = batch.Iterator{}, false
			r.dropMessage()
			if r.down { // the batch may begin with a gap
				r.hi = max(r.lo, min(r.hi, r.cur.Base))
			}
		}
		if r.lo >= r.hi {
			return nil, nil
		}
		if len(r.batches) == 0 {
			r.readAhead = readAhead{} // so that the previous chunk is not kept during the read
			r.dropMessage()
			if err := r.reserveChunk(); err != nil {
				return nil, err
			}
			err := r.load()
			for i := range r.batches {
				r.held += len(r.batches[i].Batch) + storedBytes
			}
			if err != nil {
				r.rest()
				return nil, err
			}
			if r.lo >= r.hi || len(r.batches) == 0 {
				return nil, nil
			}
		}
		r.cur, r.batches = r.batches[0], r.batches[1:]
		if !r.down && r.cur.Base >= r.hi { // the range ends in a gap
			r.lo = r.hi
		} else if r.asStored {
			if m, err := r.stored(); m != nil || err != nil {
				return m, err
			}
		} else if err := r.enter(); err != nil {
			return nil, err
		}
	}
}

// batchSizer is implemented by a Backend that knows the size of a batch without reading it.
type batchSizer interface {
	// BytesAt returns how many bytes have to be read to get the message at an offset, or 0.
	BytesAt(s topics.Stream, offset uint64) int
	// ReadAtMost is like Read, but only the first batch may exceed maxBytes.
	ReadAtMost(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error)
}

// cleaningReporter is implemented by a Backend whose partitions may have gaps.
type cleaningReporter interface {
	Cleaning(s topics.Stream) topics.Cleaning
}

// cleaning returns how far a partition has been compacted.
func (s *Server) cleaning(p topics.Stream) (c topics.Cleaning) {
	if b, ok := s.backend.(cleaningReporter); ok {
		c = b.Cleaning(p)
	}
	return c
}

// reserveChunk waits for the memory of the next chunk's first batch, which may have any size.
func (r *reader) reserveChunk() error {
	log, ok := r.s.srv.backend.(batchSizer)
	if !ok {
		return nil
	}
	offset := r.lo
	if r.down {
		offset = r.hi - 1
	}
	if bytes := log.BytesAt(r.stream, offset); bytes > largeBytes && !r.large.try(bytes+storedBytes) {
		return r.await(bytes + storedBytes)
	}
	return nil
}

// await drops the chunk and waits for memory. The method next then reads the chunk again.
func (r *reader) await(bytes int) error {
	r.rest()
	return r.large.wait(r.s.ctx, bytes)
}

// load reads the next chunk. It advances lo past expired messages, and past a gap at the end of the
// partition.
func (r *reader) load() error {
	next, err := r.readChunk()
	if err != nil || len(r.batches) > 0 || r.down || r.lo >= min(next, r.hi) {
		return err
	}
	// The offsets up to next are a gap, or their messages have arrived after the read.
	if _, err = r.readChunk(); err == nil && len(r.batches) == 0 {
		r.lo = max(r.lo, min(next, r.hi))
	}
	return err
}

// readChunk reads a chunk, and advances lo past expired messages. It returns the partition's next
// offset after the read.
func (r *reader) readChunk() (next uint64, err error) {
	b := r.s.srv.backend
	if r.down {
		r.batches, err = b.ReadBack(r.stream, r.hi, r.chunk)
	} else if log, ok := b.(batchSizer); ok { // reserveChunk has covered only the first batch
		r.batches, err = log.ReadAtMost(r.stream, r.lo, r.chunk)
	} else {
		r.batches, err = b.Read(r.stream, r.lo, r.chunk)
	}
	if err != nil {
		return 0, err
	}
	// Ask for the first unexpired offset. The batches do not show it, because it may be in the middle
	// of a batch, or in a gap.
	first, next, err := b.Bounds(r.stream)
	switch {
	case err != nil:
		return 0, err
	case len(r.batches) == 0 && r.sub == nil && next < r.hi: // the shard has dropped the partition
		return 0, fmt.Errorf("topic %s/%d: the log has nothing of offsets %d to %d", r.msg.Topic, r.msg.Partition, r.lo, r.hi)
	case first <= r.lo:
		return next, nil
	}
	expired := r.lo
	r.lo = first
	if r.exact && !r.down {
		return next, wire.BelowStartError(r.partition(), expired, first)
	}
	return next, nil
}

// partition returns the name that replies use for the reader's partition; see partitionOf.
func (r *reader) partition() wire.TopicSelector {
	if !r.msg.Partitioned {
		return wire.TopicSelector{Name: r.msg.Topic, Partition: wire.AnyPartition}
	}
	return wire.TopicSelector{Name: r.msg.Topic, Partition: r.msg.Partition}
}

// unreadable returns the error for a batch whose records cannot be read. If the batch's checksum is
// correct, the batch was already unreadable when the producer sent it. No other node can read it
// either, so the error tells the client how to skip it.
func (r *reader) unreadable(cause error) error {
	if b := batch.Batch(r.cur.Batch); !b.WholeWithGaps() || !b.Intact() {
		return fmt.Errorf("batch at offset %d of topic %s/%d: %w", r.cur.Base, r.msg.Topic, r.msg.Partition, cause)
	}
	r.unreadableEnd, r.msg.Stamp = r.cur.Next(), r.cur.Stamp
	option, offset, ts := "from", r.cur.Next(), r.cur.TS+1
	if r.down {
		option = "until"
		offset, ts = r.cur.Base, r.cur.TS
	}
	e := wire.Errorf(wire.Unreadable, "offsets %d to %d of topic=%s cannot be read (%v): to skip them, continue with %s=%d",
		r.cur.Base, r.cur.Next()-1, r.partition(), cause, option, offset)
	if r.msg.Partitioned {
		e.Text += fmt.Sprintf(" in this partition, or with %s=%s in all partitions", option, wire.Position{Kind: wire.AtTime, Micros: ts})
	}
	return e
}

// rest releases the read-ahead buffers. A later call to next reads the data again.
func (r *reader) rest() {
	r.readAhead = readAhead{}
	r.msg.Headers = nil
	r.dropMessage()
}

// dropMessage removes the references from the current message to its batch.
func (r *reader) dropMessage() {
	r.large.leave(r)
	r.msg.Key = nil
	r.msg.ID = nil
	r.msg.Value = nil
	clear(r.msg.Headers[:cap(r.msg.Headers)])
	r.msg.Headers = r.msg.Headers[:0]
}

// park is like rest, but also rewinds so that next returns the current message again.
func (r *reader) park() {
	head := r.msg.Offset
	r.rest()
	if r.down {
		r.hi = head + 1
	} else {
		r.lo = head
	}
}

// enter starts to read the records of r.cur. If there is no memory for them, it calls await instead.
func (r *reader) enter() error {
	if end := r.cur.Next(); r.cur.TS < r.since || end <= r.lo {
		r.lo = max(r.lo, end)
		if r.down { // the remaining batches are even older
			r.hi = r.lo
		}
		return nil
	}
	need := r.held
	r.it = r.iterate(func(bytes int) bool {
		if need += bytes; !r.large.try(need) {
			return false
		}
		r.large.budget.MakeRoom(bytes)
		return true
	})
	switch err := r.it.Err(); {
	case errors.Is(err, batch.ErrNotReserved):
		return r.await(need)
	case err != nil:
		return r.unreadable(err)
	}
	if r.held += r.it.Memory(); !r.large.try(r.held) {
		return r.await(r.held)
	}
	if r.held > largeBytes {
		r.large.inside = r
	}
	r.open = true
	return nil
}

func (r *reader) iterate(reserve func(bytes int) bool) batch.Iterator {
	b := batch.Batch(r.cur.Batch)
	if b.WholeWithGaps() && b.Compressed() {
		r.s.srv.unpacking <- struct{}{}
		defer func() { <-r.s.srv.unpacking }()
	}
	it := batch.IterateReserved(b, maxUnpacked, reserve)
	if r.down {
		it.Reverse()
	}
	return it
}

// record returns the next record of cur that is in the range, nil if there is none.
func (r *reader) record() (*batch.Record, error) {
	for r.down && r.it.Next() {
		record := r.it.Record()
		switch offset := r.offset(record); {
		case offset < r.lo:
			r.hi = r.lo
			return nil, nil
		case offset < r.hi:
			r.hi = offset
			return record, nil
		}
	}
	for r.it.Next() {
		record := r.it.Record()
		switch offset := r.offset(record); {
		case offset >= r.hi:
			r.lo = r.hi
			return nil, nil
		case offset >= r.lo:
			r.lo = offset + 1
			return record, nil
		}
	}
	return nil, r.it.Err()
}

func (r *reader) offset(record *batch.Record) uint64 {
	return r.cur.Base + uint64(record.OffsetDelta)
}

func (r *reader) message(record *batch.Record) *wire.Message {
	r.exact = true
	m := &r.msg
	m.Offset, m.Stamp = r.offset(record), r.cur.Stamp
	m.RecordFields = wire.RecordFields{Null: record.Value == nil}
	if r.cur.ClientTime {
		m.Created, m.HasCreated = record.Timestamp, true
	}
	m.Key = record.Key
	m.ID = record.ID
	m.Value = record.Value
	m.Size = 0
	if r.cut > 0 && uint64(len(m.Value)) > r.cut {
		m.Cut(int(r.cut))
	}
	m.Headers = append(m.Headers[:0], record.Headers...)
	return m
}

// merge returns the messages of several readers, ordered by timestamp and then by partition, or in
// reverse. Once the readers hold mergeBytes in total, each further reader drops its data and keeps
// only its position. It reads its current message again when that message is the next to be sent.
type merge struct {
	down    bool
	readers []*reader // the readers that are not in fresh, sorted by their current messages
	fresh   []*reader // readers that must advance to their next message
	held    int       // bytes held by all readers
}

// next returns the next message, or nil at the end.
func (m *merge) next() (*wire.Message, error) {
	for _, r := range m.fresh {
		if err := m.insert(r); err != nil {
			return nil, err
		}
	}
	m.fresh = m.fresh[:0]
	if len(m.readers) == 0 {
		return nil, nil
	}
	first := m.readers[0]
	m.readers = slices.Delete(m.readers, 0, 1)
	m.fresh = append(m.fresh, first)
	if !first.parked {
		return &first.msg, nil
	}
	first.parked = false
	head := first.msg.Offset
	msg, err := first.next()
	if err == nil && msg != nil && msg.Offset != head {
		first.park() // the message was removed, and the one after it may have to wait for other partitions
		msg = nil
	}
	m.held += first.held
	if msg == nil && err == nil {
		return m.next()
	}
	return msg, err
}

// rest releases the memory of the readers.
func (m *merge) rest() {
	for _, r := range slices.Concat(m.readers, m.fresh) {
		r.rest()
	}
}

// insert advances a reader and, if it has another message, inserts it into m.readers.
func (m *merge) insert(r *reader) error {
	m.held -= r.held
	msg, err := r.next()
	switch {
	// A batch is unreadable. Queue the reader at that batch's timestamp, so that the earlier messages
	// of other partitions are sent first. When the reader's turn comes, it reads the batch again and
	// returns the error.
	case r.unreadableEnd != 0:
		r.rest()
		r.parked = true
	case err != nil || msg == nil:
		r.rest()
		return err
	// A reader that is alone may exceed mergeBytes, because its message is the next to be sent.
	case len(m.readers)+len(m.fresh) > 1 && m.held+r.held > mergeBytes && !r.sameBatch:
		r.park()
		r.parked = true
	}
	m.held += r.held
	i, _ := slices.BinarySearchFunc(m.readers, r, m.compare)
	m.readers = slices.Insert(m.readers, i, r)
	return nil
}

func (m *merge) compare(a, b *reader) int {
	if m.down {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(a.msg.TS, b.msg.TS), cmp.Compare(a.msg.Partition, b.msg.Partition))
}
