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

// ErrNoBatch means that no batch contains the offset: the message has expired, or the topic was
// deleted.
var ErrNoBatch = errors.New("topics: no batch contains this offset")

// ErrNotStored means that the state lists a message that the log does not have.
var ErrNotStored = errors.New("it is neither in memory nor in an index file")

// StoredBatch is a batch in the log, with its position.
type StoredBatch struct {
	Located
	Stamp
	// ClientTime is set if a client chose the timestamps inside the batch, rather than a node.
	ClientTime bool
	// Batch has the records. It must not be changed.
	Batch []byte
}

// Reader reads the batches of a shard. It is safe for concurrent use. It needs the shard's lock
// only to look up positions, not to read the log.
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

// maxSpan is the maximum size of one read from the log. Two batches are fetched with a single read
// only if the gap between them is at most maxHole bytes.
const (
	maxSpan = 1 << 20
	maxHole = 16 << 10
)

// Read returns batches of a stream until their total size reaches maxBytes. It starts at the batch
// that contains the offset given by the parameter from. If that offset has expired, it starts at
// the oldest batch. It returns at least one batch, unless the offset is at the end of the stream.
func (r *Reader) Read(s Stream, from uint64, maxBytes int) ([]StoredBatch, error) {
	return r.read(s, from, maxBytes, math.MaxInt)
}

// ReadAtMost is like Read, but stops before the total size would exceed maxBytes. The first batch
// is returned even if it is larger than maxBytes.
func (r *Reader) ReadAtMost(s Stream, from uint64, maxBytes int) ([]StoredBatch, error) {
	return r.read(s, from, maxBytes, maxBytes)
}

// read returns batches until their total size reaches "enough" bytes. It stops earlier if the next
// batch would raise the total above "limit" bytes. The first batch is returned whatever its size.
func (r *Reader) read(s Stream, from uint64, enough, limit int) ([]StoredBatch, error) {
	r.log.Pin()
	defer r.log.Unpin()
	found, from, err := r.scan(s, from, enough, limit)
	if err != nil {
		return nil, err
	}
	all, err := r.fetch(found, false)
	return choose(all, from, math.MaxUint64, enough, limit), err
}

// ReadBack reads a stream backwards from the offset given by the parameter before. It returns the
// batches that begin below that offset, newest first, until their total size reaches maxBytes. It
// returns at least one batch, unless the offset is at the start of the stream.
func (r *Reader) ReadBack(s Stream, before uint64, maxBytes int) ([]StoredBatch, error) {
	r.log.Pin()
	defer r.log.Unpin()
	found, start, err := r.scanBack(s, before, maxBytes)
	if err != nil {
		return nil, err
	}
	all, err := r.fetch(found, true)
	return choose(all, start, before, maxBytes, math.MaxInt), err
}

// choose selects the batches that a read returns. The log is read in whole stretches, so there may
// be unwanted batches at both ends of the given slice. choose keeps the batches that have offsets
// in [lo, hi). The parameters "enough" and "limit" restrict their total size, as in Reader.read.
func choose(all []StoredBatch, lo, hi uint64, enough, limit int) []StoredBatch {
	chosen, bytes := all[:0], 0
	for i := range all {
		b := &all[i]
		if b.Next() <= lo || b.Base >= hi {
			continue
		}
		if len(chosen) > 0 && (bytes >= enough || bytes+int(b.Len) > limit) {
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

// BytesAt returns how many bytes must be read from the log to get the message at an offset. It
// returns 0 if that number is unknown.
func (r *Reader) BytesAt(s Stream, offset uint64) int {
	r.log.Pin()
	defer r.log.Unpin()
	if found, _, _, _ := r.locate(s, offset, 1); len(found) > 0 {
		return int(found[0].Len)
	}
	return 0
}

// At returns the batch that contains an offset, or ErrNoBatch.
func (r *Reader) At(s Stream, offset uint64) (StoredBatch, error) {
	r.log.Pin()
	defer r.log.Unpin()
	found, first, err := r.scan(s, offset, 1, 1)
	if err != nil {
		return StoredBatch{}, err
	}
	if len(found) == 0 || first > offset {
		return StoredBatch{}, ErrNoBatch
	}
	all, err := r.fetch(found, false)
	if err != nil {
		return StoredBatch{}, err
	}
	return choose(all, offset, offset+1, 1, 1)[0], nil
}

// OffsetAt finds a stream's first batch with a timestamp of ts or later, and returns the offset at
// which that batch begins. If there is no such batch, it returns the stream's next offset. It never
// returns less than the stream's first offset.
func (r *Reader) OffsetAt(s Stream, ts uint64) (uint64, error) {
	r.log.Pin()
	defer r.log.Unpin()
	offset, err := r.stretchAt(s, ts)
	if err != nil {
		return 0, err
	}
	found, _, _, err := r.locate(s, offset, 1)
	if err != nil || len(found) == 0 || found[0].TS < ts {
		return offset, err
	}
	batches, err := r.split(found[0])
	for _, b := range batches {
		if b.TS < ts {
			offset = max(offset, b.Next())
		}
	}
	return offset, err
}

// split returns the positions of the batches of a stretch. The log must be pinned.
func (r *Reader) split(stretch Located) ([]Located, error) {
	if mostBatches(&stretch) == 1 {
		return []Located{stretch}, nil
	}
	batches, err := r.fetch([]Located{stretch}, false)
	found := make([]Located, len(batches))
	for i := range batches {
		found[i] = batches[i].Located
	}
	return found, err
}

// stretchAt is like OffsetAt, but returns the offset at which the batch's whole stretch begins.
func (r *Reader) stretchAt(s Stream, ts uint64) (uint64, error) {
	r.mu.Lock()
	m := r.broker.findTime(s, ts)
	r.mu.Unlock()
	if m.certain {
		return m.offset, nil
	}
	// Search the index files. They hold the positions of the older batches, including any positions
	// that were dropped from memory after the lock was released above.
	old, _, ok, err := r.log.FindTime(s, ts)
	if err != nil {
		return 0, fmt.Errorf("find stamp %d of %v: %w", ts, s, err)
	}
	if ok && old.Base < m.next {
		return max(min(old.Base, m.offset), m.start), nil
	}
	return m.offset, nil
}

// timeLookup is the result of a search by time in memory.
type timeLookup struct {
	start, next uint64
	offset      uint64 // where the first matching stretch in memory begins; equals next if none matches
	certain     bool   // set if no index file can contain an earlier match
}

func (b *Broker) findTime(s Stream, ts uint64) timeLookup {
	p := b.partitions[s]
	if p == nil {
		return timeLookup{certain: true}
	}
	m := timeLookup{start: p.First, next: p.Next, offset: p.Next}
	oldest, ok := b.hot.oldest(p)
	if !ok {
		m.certain = p.First == p.Next
		return m
	}
	base, found := b.hot.findTime(p, ts)
	if found {
		m.offset = max(base, p.First)
	}
	m.certain = !found || base > oldest || oldest <= p.First
	return m
}

// scan returns the positions of the stretches that Reader.read has to fetch. It also returns the
// offset at which the read starts. That is the requested offset or, if the message there has
// expired, the stream's oldest offset.
func (r *Reader) scan(s Stream, from uint64, enough, limit int) (found []Located, first uint64, err error) {
	for bytes := 0; bytes < enough; {
		part, start, next, err := r.locate(s, from, positions(enough-bytes))
		if err != nil {
			return nil, 0, err
		}
		if len(found) > 0 && from < start {
			break // the next batches have expired: the caller must see the gap
		}
		if from = max(from, start); from >= next {
			break
		}
		n := len(found)
		if n == 0 {
			first = from
		}
		for i := range part {
			l := &part[i]
			if l.Base >= next || bytes >= enough || len(found) > n && l.Base != from {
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
			return nil, 0, fmt.Errorf("look up offset %d of %v: %w, although the next offset is %d", from, s, ErrNotStored, next)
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

// locate returns the positions of up to limit stretches. It starts at the stretch that contains the
// offset given by from, or at the oldest stretch if that offset has expired. It also returns the
// partition's first and next offset.
func (r *Reader) locate(s Stream, from uint64, limit int) (found []Located, start, next uint64, err error) {
	r.mu.Lock()
	start, next = r.broker.Offsets(s)
	from = max(from, start)
	found, covered := r.broker.scanMemory(s, from, limit)
	r.mu.Unlock()
	if !covered && from < next {
		if found, err = r.log.Scan(s, from, limit); err != nil {
			err = fmt.Errorf("look up offset %d of %v: %w", from, s, err)
		}
	}
	return found, start, next, err
}

// scanMemory returns up to limit batch positions from the hot index, starting at the offset given
// by from. covered is false if the caller must search the index files for that offset instead.
func (b *Broker) scanMemory(s Stream, from uint64, limit int) (found []Located, covered bool) {
	p := b.partitions[s]
	if p == nil {
		return nil, true
	}
	oldest, ok := b.hot.oldest(p)
	if !ok || from < oldest {
		return nil, false
	}
	return b.hot.scan(p, from, limit), true
}

// scanBack returns the positions of the stretches for ReadBack, and the stream's first offset.
func (r *Reader) scanBack(s Stream, before uint64, maxBytes int) (found []Located, first uint64, err error) {
	for bytes := 0; bytes < maxBytes; {
		want := positions(maxBytes - bytes)
		r.mu.Lock()
		start, next := r.broker.Offsets(s)
		before = min(before, next)
		var part []Located
		if p := r.broker.partitions[s]; p != nil && before > start {
			part = r.broker.hot.scanBack(p, before, want)
		}
		r.mu.Unlock()
		if first = start; before <= start {
			break
		}
		if len(part) == 0 {
			if part, err = r.log.ScanBack(s, before, want); err != nil {
				return nil, 0, fmt.Errorf("look up offset %d of %v backwards: %w", before, s, err)
			}
		}
		n := len(found)
		for i := range part {
			if end := part[i].Base + uint64(part[i].Count); bytes >= maxBytes || end <= start || part[i].Base >= before {
				break
			}
			found = append(found, part[i])
			bytes += share(&part[i], 0, before)
			before = part[i].Base
		}
		if len(found) == n {
			return nil, 0, fmt.Errorf("look up the batch below offset %d of %v: %w, although the first offset is %d", before, s, ErrNotStored, start)
		}
	}
	return found, first, nil
}

// mostBatches returns an upper bound for the number of batches in a stretch.
func mostBatches(l *Located) int {
	if l.Len > stretchBytes {
		return 1
	}
	return int(min(l.Count, l.Len/(HeaderBytes+batch.HeaderBytes)))
}

// fetch reads the given stretches from the log and returns their batches. If down is set, the
// batches within each stretch are returned newest first.
func (r *Reader) fetch(found []Located, down bool) ([]StoredBatch, error) {
	most := 0
	for i := range found {
		most += mostBatches(&found[i])
	}
	batches := make([]StoredBatch, 0, most)
	err := r.each(found, func(l Located, commands []byte) error {
		n := len(batches)
		err := decodeStretch(commands, l, func(b StoredBatch) { batches = append(batches, b) })
		if down {
			slices.Reverse(batches[n:])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return batches, nil
}

// each reads stretches and passes each one to decode. If decode returns an error, the stretch is
// reported as damaged. Stretches that lie close together in the log are fetched with a single read.
// If they fill less than half of the read buffer, they are copied out of it, so that the buffer can
// be freed.
func (r *Reader) each(found []Located, decode func(l Located, commands []byte) error) error {
	for i := 0; i < len(found); {
		n, lo, hi := neighbours(found[i:])
		span := make([]byte, hi-lo)
		if err := r.log.ReadAt(span, Pos{Segment: found[i].Pos.Segment, Offset: lo}); err != nil {
			return fmt.Errorf("read %d bytes at segment %d offset %d: %w", len(span), found[i].Pos.Segment, lo, err)
		}
		wanted := 0
		for _, l := range found[i : i+n] {
			wanted += int(l.Len)
		}
		for _, l := range found[i : i+n] {
			at := l.Pos.Offset - lo
			commands := span[at : at+int64(l.Len) : at+int64(l.Len)]
			if wanted < len(span)/2 {
				commands = slices.Clone(commands)
			}
			if err := decode(l, commands); err != nil {
				return fmt.Errorf("offset %d of %v: %w", l.Base, l.Stream, &DamagedError{l.Pos, err})
			}
			i++
		}
	}
	return nil
}

// decodeStretch calls fn for each batch in the commands of a stretch. It verifies the checksums of
// the commands, and checks that the batches match the stretch's record in the index. After an
// error, the caller must discard the batches that fn has already received.
func decodeStretch(commands []byte, stretch Located, fn func(StoredBatch)) error {
	l := stretch // the position of the current batch
	for len(commands) > 0 {
		stored, rest, err := nextStored(commands)
		if err != nil {
			return err
		}
		if stored.UID != l.UID || stored.Partition != l.Partition {
			return malformed("the batch does not match the index")
		}
		l.Count = uint32(stored.Batch.Count())
		l.Len = uint32(len(commands) - len(rest))
		l.TS = stored.Stamp.TS
		fn(StoredBatch{Located: l, Stamp: stored.Stamp, ClientTime: stored.ClientTime, Batch: stored.Batch})
		l.Base += uint64(l.Count)
		l.Offset += int64(l.Len)
		l.Pos.Offset += int64(l.Len)
		commands = rest
	}
	if stretch.Count == 0 || l.Base != stretch.Next() || l.TS != stretch.TS {
		return malformed("the batch does not match the index")
	}
	return nil
}

// neighbours returns how many leading positions of found can be fetched with a single read, and the
// byte range of that read.
func neighbours(found []Located) (n int, lo, hi int64) {
	lo = found[0].Pos.Offset
	hi = lo + int64(found[0].Len)
	for n = 1; n < len(found); n++ {
		l := &found[n]
		start, end := l.Pos.Offset, l.Pos.Offset+int64(l.Len)
		if l.Pos.Segment != found[0].Pos.Segment || max(end, hi)-min(start, lo) > maxSpan || start > hi+maxHole || end < lo-maxHole {
			break
		}
		lo, hi = min(lo, start), max(hi, end)
	}
	return n, lo, hi
}
