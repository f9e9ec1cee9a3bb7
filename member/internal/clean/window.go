package clean

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// phase is what a window does with the ranges that it reads.
type phase int

const (
	filling  phase = iota // put each key and its newest offset into the table
	checking              // read on through the batch at the goal, and note the keys that appear again
	copying               // read the window again, and copy the records that the table still names
	draining              // wait for the answers
)

// window cleans the offsets from start to end of one partition.
type window struct {
	*partition
	o      *Options
	report *report

	term   uint64
	pass   uint32
	goal   uint64
	keepUS uint64 // how long tombstones are kept

	phase      phase
	start, end uint64    // end is the goal until the table is full
	checkEnd   uint64    // checking ends with the range that reaches this offset
	table      table     // while filling and checking
	keys       [64]keyAt // buffer of eachKey
	newest     offsets   // while copying

	next     uint64               // the offset at which the phase continues
	ranges   []topics.StoredBatch // those from next on that were read already
	unpacked int                  // bytes of records that this step has processed; a small batch can have 64 MiB
	span     topics.Span          // the ranges without survivors that the next copy replaces too
	stamp    wire.Stamp           // of the last of those ranges

	err        error // why the range at next cannot be read
	refused    atomic.Bool
	unanswered atomic.Int64 // bytes
	limit      atomic.Int64 // for unanswered
}

func newWindow(p *partition, state topics.Cleaning, goal, term uint64, settings topics.Compaction, o *Options, r *report) *window {
	w := &window{
		partition: p, o: o, report: r, term: term, pass: state.Pass, goal: goal, keepUS: settings.KeepTombstonesUS,
		start: state.Cursor, end: goal, checkEnd: min(goal+1, state.Next), table: newTable(o.Keys),
	}
	if !state.Running() {
		w.pass, w.start = state.Pass+1, state.First
	}
	w.next = w.start
	return w
}

// ended reports whether the window has nothing more to do, and no unanswered copies.
func (w *window) ended() bool { return w.phase == draining && w.unanswered.Load() == 0 }

// abandoned reports whether the cursor has not reached the end of a window that has ended.
func (w *window) abandoned() bool { return w.refused.Load() }

// step reads at most once, and reports whether another step can make progress now.
func (w *window) step() (busy bool) {
	if w.phase != draining && (w.refused.Load() || w.shard.Term() != w.term || w.shard.NoSpace()) {
		w.abandon()
	}
	w.limit.Store(w.pace.unanswered(w.shard.Cleaning(w.Stream).Bytes, &w.o.Limits))
	if w.phase == draining || w.blocked() {
		return false
	}
	if len(w.ranges) == 0 {
		w.read()
	}
	_, elapsedUS := w.shard.Ages(0)
	for w.unpacked = 0; len(w.ranges) > 0 && !w.blocked() && w.unpacked < w.o.StepBytes; {
		if w.err = w.take(&w.ranges[0], max(elapsedUS, 1)); w.err != nil {
			w.abandon()
		}
	}
	return w.phase != draining && !w.blocked()
}

func (w *window) blocked() bool { return w.unanswered.Load() >= w.limit.Load() }

func (w *window) abandon() {
	w.refused.Store(true)
	w.drain()
}

func (w *window) drain() { w.phase, w.ranges, w.table, w.newest = draining, nil, table{}, offsets{} }

// read reads the next ranges. It abandons the window if the partition was trimmed or deleted, or if
// late copies of an earlier attempt have changed its ranges.
func (w *window) read() {
	if w.ranges, w.err = w.shard.ReadRanges(w.Stream, w.next, w.o.StepBytes); w.err != nil || len(w.ranges) == 0 {
		w.abandon()
		return
	}
	bytes := uint64(0)
	for i := range w.ranges {
		bytes += uint64(w.ranges[i].Len)
	}
	w.report.read.Add(bytes)
	// The partition's first offset may lie inside a range.
	if from, _ := w.ranges[0].Range(); from > w.next || from < w.next && w.next != w.start {
		w.abandon()
	}
}

// take processes the first of w.ranges, and moves on to the next phase after the last range of this one.
func (w *window) take(r *topics.StoredBatch, elapsedUS uint64) (err error) {
	_, next := r.Range()
	switch w.phase {
	case filling:
		var fits bool
		if fits, err = w.fill(r); err == nil && !fits {
			// Keys of r that are in the table already do no harm: checking begins with r.
			w.end, w.phase = w.next, checking
			return nil
		}
	case checking:
		err = w.check(r)
	case copying:
		err = w.copy(r, elapsedUS)
	}
	if err != nil {
		return err
	}
	w.next, w.ranges = next, w.ranges[1:]
	if w.phase == filling && next >= w.end {
		w.phase = checking
	}
	switch {
	case w.phase == checking && next >= w.checkEnd:
		w.phase, w.next, w.ranges = copying, w.start, nil
		w.newest, w.table = w.table.newest(), table{}
	case w.phase == copying && next >= w.end:
		w.flush()
		w.drain()
	}
	return nil
}

// fill puts the keys of a range into the table, and reports whether all of them fit.
func (w *window) fill(r *topics.StoredBatch) (fits bool, err error) {
	if w.table.keys == 0 && r.Batch != nil {
		w.table.limit = max(w.o.Keys, batch.Batch(r.Batch).Count()) // a window has at least one batch
	}
	fits = true
	err = w.eachKey(r, func(k keyAt) { fits = fits && w.table.put(k.key, k.offset) })
	return fits, err
}

func (w *window) check(r *topics.StoredBatch) error {
	if planted.Bug == planted.WindowNotChecked {
		return nil
	}
	return w.eachKey(r, func(k keyAt) { w.table.replace(k.key) })
}

// eachKey calls f for the records of a range that have a key.
func (w *window) eachKey(r *topics.StoredBatch, f func(keyAt)) error {
	if r.Batch == nil {
		return nil
	}
	it := batch.Iterate(r.Batch, batch.MaxUnpackedBytes)
	for it.More() {
		keys := w.keys[:0]
		for len(keys) < len(w.keys) && it.Next() {
			if rec := it.Record(); rec.Key != nil {
				keys = append(keys, keyAt{hashKey(rec.Key), r.Base + uint64(rec.OffsetDelta)})
			}
		}
		w.table.prefetch(keys)
		for _, k := range keys {
			f(k)
		}
	}
	w.unpacked += it.Memory()
	return unreadable(r, it.Err())
}

func unreadable(r *topics.StoredBatch, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot read the batch at offset %d: %w", r.Base, err)
}

// copy adds a range to the next copy, and submits that copy if the range has survivors.
func (w *window) copy(r *topics.StoredBatch, elapsedUS uint64) error {
	copiedUS, dropTombstones := elapsedUS, planted.Bug == planted.TombstoneDroppedAtOnce
	if r.Span != nil && r.Span.Pass > 0 {
		copiedUS = r.Span.CopiedUS
		dropTombstones = dropTombstones || expired(copiedUS, elapsedUS, w.keepUS)
	}
	kept, tombstones, err := w.survivors(r, dropTombstones)
	if err != nil {
		return unreadable(r, err)
	}
	_, next := r.Range()
	if uint64(w.span.Count)+next-w.next > math.MaxUint32 {
		w.flush()
	}
	s := &w.span
	if s.Count == 0 {
		*s = topics.Span{Pass: w.pass, Goal: w.goal, From: w.next}
	}
	s.Count, s.Replaced = uint32(next-s.From), s.Replaced+uint64(r.Len)
	s.Term, s.Index, s.CopiedUS, w.stamp = r.Term, r.Index, copiedUS, r.Stamp
	if kept != nil {
		s.Tombstones = tombstones
		s.Thinned = r.Span != nil && r.Span.Thinned || kept.Count() < batch.Batch(r.Batch).Count()
		w.submit(r.Base, kept, r.ClientTime)
	}
	return nil
}

// survivors returns the records of a range that stay, or nil, and whether there are tombstones among
// them. Records without a key are from before the topic was compacted, and always stay.
func (w *window) survivors(r *topics.StoredBatch, dropTombstones bool) (kept batch.Batch, tombstones bool, err error) {
	if r.Batch == nil {
		return nil, false, nil
	}
	kept, err = batch.Keep(r.Batch, func(rec *batch.Record) bool {
		offset := r.Base + uint64(rec.OffsetDelta)
		w.unpacked += rec.Bytes()
		switch {
		case offset < w.start:
			return false
		case rec.Key == nil:
			return true
		case rec.Value == nil && dropTombstones, !w.newest.has(offset):
			return false
		}
		tombstones = tombstones || rec.Value == nil
		return true
	})
	return kept, tombstones, err
}

// flush submits the ranges that no survivor follows, as a copy without a batch.
func (w *window) flush() {
	if w.span.Count > 0 {
		w.submit(w.span.From, nil, false)
	}
}

// copyOverhead is about what a copy takes in the log in addition to its batch.
const copyOverhead = 160

func (w *window) submit(base uint64, b batch.Batch, clientTime bool) {
	span, bytes := w.span, int64(len(b)+copyOverhead)
	w.span = topics.Span{}
	p := topics.Publish{UID: w.UID, Partition: w.Partition, Span: &span, Restored: &wire.Restored{Offset: base, Stamp: w.stamp}, ClientTime: clientTime, Batch: b}
	w.unanswered.Add(bytes)
	w.shard.Submit(p, w.term, func(applied bool) {
		if applied {
			w.report.copied.Add(uint64(bytes))
			w.pace.applied(bytes, int64(span.Replaced))
		} else {
			w.refused.Store(true)
		}
		half := w.limit.Load() / 2
		if left := w.unanswered.Add(-bytes); left == 0 || left <= half && left+bytes > half {
			w.o.Wake()
		}
	})
}
