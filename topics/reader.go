package topics

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/wiber/wiber/topics/batch"
)

// HotLog has the methods of the node's log (*wal.WAL) that a Reader needs. FindTime, Scan and
// ScanBack search only the segments that have an index file. A HotLog is safe for concurrent use.
type HotLog interface {
	// ReadAt reads len(p) bytes from a segment.
	ReadAt(p []byte, pos Pos) error
	// FindTime returns a stream's first batch with TS >= ts.
	FindTime(s Stream, ts uint64) (StreamRecord, Pos, bool, error)
	// Scan returns up to max consecutive batches in ascending order. It starts at the batch that
	// contains the offset given by from.
	Scan(s Stream, from uint64, max int) ([]Located, error)
	// ScanBack is like Scan, but returns the batches in descending order. It starts at the batch
	// that contains the offset until-1.
	ScanBack(s Stream, until uint64, max int) ([]Located, error)
	// Pin prevents segments from being freed until Unpin is called.
	Pin()
	Unpin()
}

// ErrNoBatch means that no batch contains the offset: the message has expired, key compaction has
// removed it, or the topic was deleted.
var ErrNoBatch = errors.New("topics: no batch contains this offset")

// ErrNotStored means that the state lists a message that the log does not have.
var ErrNotStored = errors.New("it is neither in memory nor in an index file")

// StoredBatch is a batch in the log, with its position. The offset of a record is Base plus its
// offset delta. Count is the number of offsets up to the last record, which exceeds the number of
// records if the batch has gaps. A copy has the stamp, term and index of its original.
type StoredBatch struct {
	Located
	Stamp
	// ClientTime is set if a client chose the timestamps inside the batch, rather than a node.
	ClientTime bool
	// Batch has the records. It must not be changed.
	Batch []byte
	// Span is nil unless the batch was stored with one. It must not be changed.
	Span *Span
}

// Range returns the offsets for which the batch stands in the log. They include the gaps around it.
func (b *StoredBatch) Range() (from, next uint64) {
	if b.Span != nil {
		return b.Span.From, b.Span.next()
	}
	return b.Base, b.Next()
}

// Reader reads the batches of a shard. It is safe for concurrent use. It needs the shard's lock
// only to look up positions, not to read the log.
//
// Its methods take a partition's own stream, and find the hidden ones (see Cleaning). One scan stays
// within one stream. A pass may move on during a read, because the log is pinned, and because a
// range that was replaced stays a valid, older form of its offsets.
type Reader struct {
	mu     sync.Locker
	broker *Broker
	log    HotLog
}

// NewReader returns a Reader of b, which is protected by mu.
func NewReader(mu sync.Locker, b *Broker, log HotLog) *Reader {
	return &Reader{mu: mu, broker: b, log: log}
}

// lookup is the maximum number of positions that are looked up at once.
const lookup = 256

// positions returns how many positions to look up for a read of the given size.
func positions(bytes int) int {
	return min(lookup, 1+bytes/(HeaderBytes+batch.HeaderBytes))
}

// Read returns batches of a stream until their total size reaches maxBytes, or somewhat fewer. It
// starts at the batch that contains the offset given by the parameter from. If that offset has
// expired or is in a gap, it starts at the next batch. It returns at least one batch if there is one.
func (r *Reader) Read(s Stream, from uint64, maxBytes int) ([]StoredBatch, error) {
	return r.read(s, from, wanted{enough: maxBytes, limit: math.MaxInt})
}

// ReadAtMost is like Read, but stops before the total size would exceed maxBytes. The first batch
// is returned even if it is larger than maxBytes.
func (r *Reader) ReadAtMost(s Stream, from uint64, maxBytes int) ([]StoredBatch, error) {
	return r.read(s, from, wanted{enough: maxBytes, limit: maxBytes})
}

// ReadRanges is like Read, but starts at the Range that contains from, and also returns the spans
// without a batch. These have a Count of 0. So each Range begins where the previous one ends.
func (r *Reader) ReadRanges(s Stream, from uint64, maxBytes int) ([]StoredBatch, error) {
	return r.read(s, from, wanted{enough: maxBytes, limit: math.MaxInt, ranges: true})
}

// wanted describes the result of a read. Batches are added until their total size reaches "enough"
// bytes, but not if that raises it above "limit". The first batch is added whatever its size.
type wanted struct {
	enough, limit int
	ranges        bool // see ReadRanges
}

func (r *Reader) read(s Stream, from uint64, w wanted) ([]StoredBatch, error) {
	r.log.Pin()
	defer r.log.Unpin()
	for {
		found, first, err := r.scan(s, from, w.enough, w.limit)
		if err != nil {
			return nil, err
		}
		all, err := r.fetch(found, false)
		if chosen := w.choose(all, first, math.MaxUint64); len(chosen) > 0 || len(all) == 0 {
			return chosen, err
		}
		from = found[len(found)-1].Next() // the rest of these stretches was a gap
	}
}

// ReadBack reads a stream backwards from the offset given by the parameter before. It returns the
// batches that begin below that offset, newest first, until their total size reaches maxBytes, or
// somewhat fewer. It returns at least one batch if there is one.
func (r *Reader) ReadBack(s Stream, before uint64, maxBytes int) ([]StoredBatch, error) {
	r.log.Pin()
	defer r.log.Unpin()
	w := wanted{enough: maxBytes, limit: math.MaxInt}
	for {
		found, first, err := r.scanBack(s, before, maxBytes)
		if err != nil {
			return nil, err
		}
		all, err := r.fetch(found, true)
		if chosen := w.choose(all, first, before); len(chosen) > 0 || len(all) == 0 {
			return chosen, err
		}
		before = max(first, found[len(found)-1].Base)
	}
}

// choose selects the batches that a read returns. The log is read in whole stretches, so there may
// be unwanted batches at both ends of the given slice. choose keeps the batches that have offsets
// in [lo, hi).
func (w wanted) choose(all []StoredBatch, lo, hi uint64) []StoredBatch {
	chosen, bytes := all[:0], 0
	for i := range all {
		b := &all[i]
		from, next := b.Base, b.Next()
		if w.ranges {
			from, next = b.Range()
		}
		if from == next || next <= lo || from >= hi {
			continue
		}
		if len(chosen) > 0 && (bytes >= w.enough || bytes+int(b.Len) > w.limit) {
			break
		}
		chosen, bytes = append(chosen, *b), bytes+int(b.Len)
	}
	// If the result is only a small part of what was read, copy it, so that it does not keep the
	// whole read buffer in memory.
	if len(chosen) < len(all) && bytes < stretchBytes {
		chosen = slices.Clone(chosen)
		for i := range chosen {
			chosen[i].Batch = slices.Clone(chosen[i].Batch)
		}
	}
	return chosen
}

// BytesAt returns how many bytes must be read from the log to get the message at an offset or, in a
// gap, the next one. It returns 0 if that number is unknown.
func (r *Reader) BytesAt(s Stream, offset uint64) int {
	r.log.Pin()
	defer r.log.Unpin()
	bytes := uint32(0)
	for range gapStretches {
		found, v, _ := r.locate(s, offset, 1)
		if len(found) == 0 {
			break
		}
		// The index does not show whether a stretch ends with a gap.
		if offset, bytes = found[0].Next(), max(bytes, found[0].Len); offset > v.gapsBelow {
			break
		}
	}
	return int(bytes)
}

// gapStretches is the number of stretches within which BytesAt expects the batch after a gap.
const gapStretches = 3

// At returns the batch that has an offset between its Base and its last record, or ErrNoBatch.
func (r *Reader) At(s Stream, offset uint64) (StoredBatch, error) {
	r.log.Pin()
	defer r.log.Unpin()
	found, first, err := r.scan(s, offset, 1, 1)
	if err != nil {
		return StoredBatch{}, err
	}
	if first > offset {
		return StoredBatch{}, ErrNoBatch
	}
	all, err := r.fetch(found, false)
	if err != nil {
		return StoredBatch{}, err
	}
	if all = (wanted{enough: 1, limit: 1}).choose(all, offset, offset+1); len(all) == 0 {
		return StoredBatch{}, ErrNoBatch
	}
	return all[0], nil
}

// scan returns the positions of the stretches that Reader.read has to fetch. It also returns the
// offset at which the read starts. That is the requested offset or, if the message there has
// expired, the stream's oldest offset.
func (r *Reader) scan(s Stream, from uint64, enough, limit int) (found []Located, first uint64, err error) {
	for bytes := 0; bytes < enough; {
		part, v, err := r.locate(s, from, positions(enough-bytes))
		if err != nil {
			return nil, 0, err
		}
		if len(found) > 0 && (from < v.first || v.Stream != found[0].Stream) {
			break // the next batches have expired, which the caller must see, or are in another stream
		}
		if from = max(from, v.first); from >= v.next {
			break
		}
		n := len(found)
		if n == 0 {
			first = from
		}
		for i := range part {
			l := &part[i]
			if bytes >= enough || len(found) > n && l.Base != from {
				break
			}
			if len(found) > 0 && bytes+int(l.Len) > limit {
				return found, first, nil
			}
			found = append(found, *l)
			bytes += share(l, from, l.Next())
			from = l.Next()
		}
		if len(found) == n {
			return nil, 0, fmt.Errorf("look up offset %d of %v: %w, although the next offset is %d", from, v.Stream, ErrNotStored, v.next)
		}
	}
	return found, first, nil
}

// share estimates how many bytes of a stretch belong to the offsets in [lo, hi).
func share(l *Located, lo, hi uint64) int {
	if l.Len > stretchBytes {
		return int(l.Len) // a stretch of this size is a single batch, which is returned whole
	}
	return max(1, int(uint64(l.Len)*(min(hi, l.Next())-max(lo, l.Base))/uint64(l.Count)))
}

// legView is a leg as it was at one moment.
type legView struct {
	Stream
	first, next uint64
	gapsBelow   uint64 // see Cleaning
}

func (p *partition) view(l leg) legView {
	v := legView{Stream: *l.stream, first: l.first, next: l.next}
	if p.passes != nil {
		v.gapsBelow = p.passes.gapsBelow
	}
	return v
}

// locate returns the positions of up to limit stretches of one leg, and that leg. It starts at the
// stretch that contains the offset given by from, or at the oldest stretch if that offset has
// expired.
func (r *Reader) locate(s Stream, from uint64, limit int) (found []Located, v legView, err error) {
	r.mu.Lock()
	found, v, covered := r.broker.scanMemory(s, from, limit)
	r.mu.Unlock()
	if from = max(from, v.first); !covered && from < v.next {
		if found, err = r.log.Scan(v.Stream, from, limit); err != nil {
			err = fmt.Errorf("look up offset %d of %v: %w", from, v.Stream, err)
		}
	}
	for len(found) > 0 && found[len(found)-1].Base >= v.next { // the index files may be ahead of the state
		found = found[:len(found)-1]
	}
	return found, v, err
}

// scanMemory is the part of locate that uses the hot index. covered is false if the caller must
// search the index files instead.
func (b *Broker) scanMemory(s Stream, from uint64, limit int) (found []Located, v legView, covered bool) {
	p := b.partitions[s]
	if p == nil {
		return nil, legView{Stream: s}, true
	}
	from = max(from, p.First)
	l := p.legAt(from)
	if oldest, ok := b.hot.oldest(l.stream); !ok || from < oldest {
		return nil, p.view(l), false
	}
	return b.hot.scan(l.stream, from, limit), p.view(l), true
}

// scanBack returns the positions of the stretches for ReadBack, and the first offset of their leg.
func (r *Reader) scanBack(s Stream, before uint64, maxBytes int) (found []Located, first uint64, err error) {
	for bytes := 0; bytes < maxBytes; {
		want := positions(maxBytes - bytes)
		r.mu.Lock()
		part, v, ok := r.broker.scanMemoryBack(s, before, want)
		r.mu.Unlock()
		if !ok || len(found) > 0 && v.Stream != found[0].Stream {
			break
		}
		if first, before = v.first, min(before, v.next); len(part) == 0 {
			if part, err = r.log.ScanBack(v.Stream, before, want); err != nil {
				return nil, 0, fmt.Errorf("look up offset %d of %v backwards: %w", before, v.Stream, err)
			}
		}
		n := len(found)
		for i := range part {
			if bytes >= maxBytes || part[i].Next() <= first || part[i].Base >= before {
				break
			}
			found = append(found, part[i])
			bytes += share(&part[i], 0, before)
			before = part[i].Base
		}
		if len(found) == n {
			return nil, 0, fmt.Errorf("look up the batch below offset %d of %v: %w, although the first offset is %d", before, v.Stream, ErrNotStored, first)
		}
	}
	return found, first, nil
}

// scanMemoryBack returns the leg with the offset before-1, and up to limit of its stretches from the
// hot index. ok is false if the partition has no offset below "before".
func (b *Broker) scanMemoryBack(s Stream, before uint64, limit int) (found []Located, v legView, ok bool) {
	p := b.partitions[s]
	if p == nil || min(before, p.Next) <= p.First {
		return nil, v, false
	}
	before = min(before, p.Next)
	l := p.legAt(before - 1)
	return b.hot.scanBack(l.stream, before, limit), p.view(l), true
}
