package wal

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
)

// The functions in this file look up batches in the segments that have an index file. They do not
// assume that the segments are in any order, because compaction copies batches: the same batch may
// be in several segments, and an expired batch may be missing from any of them.

// A part is the list of one stream's batches in one index file.
type part struct {
	x *indexFile
	s streamRange
}

// searched returns the segments that lookups search, roughly the oldest first: those with an index
// file, and those whose index file is lost (see Segment.Lost).
func (w *WAL) searched() []*segment {
	w.mu.RLock()
	defer w.mu.RUnlock()
	return slices.DeleteFunc(slices.Concat(w.archive, w.segments), func(s *segment) bool { return s.index == nil && s.lost == nil })
}

// parts calls fn for each part of a stream. As soon as fn returns true and no error, parts stops
// and returns nil. An error, from fn or from a damaged index file, does not stop the search,
// because another segment may have the wanted batch. If the search reaches the end, parts returns
// the first such error, because the batch may be in the file that could not be read.
func (w *WAL) parts(s Stream, fn func(part) (done bool, err error)) (first error) {
	for _, seg := range slices.Backward(w.searched()) {
		if seg.lost != nil {
			first = cmp.Or(first, error(seg.lost))
			continue
		}
		r, done, err := seg.index.stream(s)
		if done {
			done, err = fn(part{seg.index, r})
		}
		if done && err == nil {
			return nil
		}
		first = cmp.Or(first, err)
	}
	return first
}

// seek returns the row number, in the index file, of the part's first batch for which fn returns
// true. If there is no such batch, it returns the number that follows the part's last row.
func (p part) seek(fn func(StreamRecord) bool) (uint64, error) {
	end := p.s.at + p.s.n
	i, row, err := p.x.search(secBatches, p.s.at, end, func(b []byte) bool { return fn(decodeBatch(b, p.s.Stream)) })
	if row == nil {
		return end, err
	}
	return i, nil
}

// baseAt finds the part's first batch that has a message at or above offset, and returns the Base
// of that batch. If there is no such batch, it returns the offset that follows the part's last
// message.
func (p part) baseAt(offset uint64) (uint64, error) {
	if offset <= p.s.first || offset >= p.s.next {
		return min(max(offset, p.s.first), p.s.next), nil
	}
	i, err := p.seek(func(r StreamRecord) bool { return r.Next() > offset })
	if err != nil {
		return 0, err
	}
	l, err := p.x.batch(p.s, i)
	return l.Base, err
}

// Scan returns up to max consecutive batches of a stream in ascending order, starting with the
// batch that contains the offset from.
func (w *WAL) Scan(s Stream, from uint64, max int) ([]Located, error) {
	return w.walk(s, from, max, false)
}

// ScanBack returns up to max consecutive batches of a stream in descending order, starting with the
// batch that contains the offset until-1.
func (w *WAL) ScanBack(s Stream, until uint64, max int) ([]Located, error) {
	return w.walk(s, until-1, max, true)
}

// walk implements Scan and ScanBack. It visits each index file at most once. If an error occurs
// after some batches were found, it returns those batches and no error. The caller gets the error
// from its next lookup.
func (w *WAL) walk(s Stream, offset uint64, max int, back bool) ([]Located, error) {
	k := walker{offset: offset, max: max, back: back}
	var waiting []part // parts that do not contain the current offset, but may be needed later
	err := w.parts(s, func(p part) (bool, error) {
		if waiting = append(waiting, p); !k.in(p) {
			return false, nil
		}
		for i := len(waiting) - 1; i >= 0 && len(k.found) < max; i-- {
			if !k.in(waiting[i]) {
				continue
			}
			if err := k.take(waiting[i]); err != nil {
				return false, err
			}
			waiting = slices.Delete(waiting, i, i+1)
			i = len(waiting)
		}
		return len(k.found) == max, nil
	})
	if len(k.found) > 0 {
		return k.found, nil
	}
	return nil, err
}

// walker collects consecutive batches.
type walker struct {
	offset uint64 // the next batch to collect is the one that contains this message offset
	max    int
	back   bool
	found  []Located
}

func (k *walker) in(p part) bool { return k.offset >= p.s.first && k.offset < p.s.next }

// take collects consecutive batches from p, starting at k.offset. It stops at the end of p, at a
// gap in the offsets, or when k.max batches have been collected.
func (k *walker) take(p part) error {
	i, err := p.seek(func(r StreamRecord) bool { return r.Next() > k.offset })
	for i >= p.s.at && i < p.s.at+p.s.n && len(k.found) < k.max {
		l, err := p.x.batch(p.s, i)
		if err != nil || k.offset < l.Base || k.offset >= l.Next() {
			return err
		}
		if k.found = append(k.found, l); k.back {
			i, k.offset = i-1, l.Base-1
		} else {
			i, k.offset = i+1, l.Next()
		}
	}
	return err
}

// FindTime returns the first batch of a stream with TS >= ts.
func (w *WAL) FindTime(s Stream, ts uint64) (StreamRecord, Pos, bool, error) {
	var best Located
	older := uint64(0) // all messages below this offset are older than ts
	err := w.parts(s, func(p part) (bool, error) {
		i, err := p.seek(func(r StreamRecord) bool { return r.TS >= ts })
		var before, l Located
		if err == nil && i > p.s.at {
			before, err = p.x.batch(p.s, i-1)
		}
		if err == nil && i < p.s.at+p.s.n {
			l, err = p.x.batch(p.s, i)
		}
		if l.Count > 0 && (best.Count == 0 || l.Base < best.Base) {
			best = l
		}
		older = max(older, before.Next())
		return best.Count > 0 && best.Base == older, err
	})
	return best.StreamRecord, best.Pos, best.Count > 0 && err == nil, err
}

// eachPart calls fn with all parts of a segment.
func (s *segment) eachPart(fn func(part) error) error {
	if s.lost != nil {
		return s.lost
	}
	for i := range s.index.foot.rows[secStreams] {
		row, err := s.index.row(secStreams, i)
		if err != nil {
			return err
		}
		r := decodeStream(row)
		if !r.valid(s.index.foot) {
			return s.index.corrupt(secStreams, i, errors.New("a stream has no batches"))
		}
		if err := fn(part{s.index, r}); err != nil {
			return err
		}
	}
	return nil
}

// Usage describes the batches of a stream in one segment.
type Usage struct {
	Stream
	First, Next uint64 // the offset of the first message, and the offset after the last one
	Bytes       int64
	// Live is the offset at which the first batch with live messages starts. It equals Next if no
	// batch has live messages.
	Live uint64
}

// Usage calls fn for each stream that has batches in the given segment. The segment must be one of
// those that WAL.Segments returns. The parameter first is a function that returns the offset of a
// stream's first live message.
func (w *WAL) Usage(number uint64, first func(Stream) uint64, fn func(Usage)) error {
	w.mu.RLock()
	seg := w.segmentLocked(number)
	w.mu.RUnlock()
	if seg == nil {
		return fmt.Errorf("wal: there is no segment %d", number)
	}
	return seg.eachPart(func(p part) error {
		live, err := p.baseAt(first(p.s.Stream))
		if err != nil {
			return err
		}
		u := Usage{p.s.Stream, p.s.first, p.s.next, int64(p.s.bytes), live}
		for i := uint64(0); p.s.bytes == 0 && i < p.s.n; i++ { // version 1 of the index file lacks the total size
			l, err := p.x.batch(p.s, p.s.at+i)
			if err != nil {
				return err
			}
			u.Bytes += int64(l.Len)
		}
		fn(u)
		return nil
	})
}

// Batches returns the live batches of the entries in r. The result is not sorted, and may contain a
// batch more than once. The parameter first is a function that returns the offset of a stream's
// first live message, or math.MaxUint64 if the stream does not belong to r.Group.
func (w *WAL) Batches(r GroupRange, first func(Stream) uint64) (found []Located, err error) {
	overlaps := func(o GroupRange) bool { return o.Group == r.Group && o.First <= r.Last && o.Last >= r.First }
	for _, seg := range w.searched() {
		if !slices.ContainsFunc(seg.ranges, overlaps) {
			continue
		}
		err := seg.eachPart(func(p part) error {
			from := first(p.s.Stream)
			if from >= p.s.next || planted.Bug == planted.FreedWhileLive && from > p.s.first {
				return nil
			}
			i, err := p.seek(func(b StreamRecord) bool { return b.Next() > from && b.Index >= r.First })
			for ; i < p.s.at+p.s.n; i++ {
				l, err := p.x.batch(p.s, i)
				if err != nil || l.Index > r.Last {
					return err
				}
				found = append(found, l)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}
