package server

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// history serves a HISTORY request. It waits for the required consistency, converts the options to
// a range of offsets in each partition, and sends the messages chunk by chunk.
type history struct {
	s *session
	q wire.Request // do not use the slices in q: their memory belongs to the session's request reader

	topic    *topics.Topic
	from     mark
	until    mark
	messages *merge
	progress progress
	far      []uint64 // for each partition, the end of its range in the direction of reading
	end      wire.End
	left     uint64 // how many more messages may be sent
	bytes    uint64 // total size of the messages sent
	reserved int    // bytes taken from session.positions
}

func newHistory(s *session, q *wire.Request) *history { return &history{s: s, q: *q} }

// prepare implements job.
func (h *history) prepare(ctx context.Context) *wire.Error {
	// The timeout covers only catching up. Locating the messages can be slow, but it is local work
	// and must not fail with NO_QUORUM.
	waiting, cancel := context.WithTimeout(ctx, h.s.srv.opts.ReadTimeout)
	defer cancel()
	err := h.catchUp(waiting)
	if err == nil {
		err = h.plan(ctx)
	}
	if err != nil {
		h.s.positions.release(h.reserved)
		return h.s.srv.problem(err, wire.NoQuorum)
	}
	return nil
}

// catchUp finds the topic, and waits until this node has all messages up to the request's from= and
// until= positions.
func (h *history) catchUp(ctx context.Context) (err error) {
	if h.from, err = newMark(h.s.srv.backend, h.q.From); err != nil {
		return err
	}
	if h.until, err = newMark(h.s.srv.backend, h.q.Until); err != nil {
		return err
	}
	t, asOf, err := h.s.resolve(ctx, h.q.Topic, h.q.Read, h.from, h.until)
	if err != nil {
		return err
	}
	h.topic = t
	h.end = wire.End{Topic: t.Name, Partition: max(0, h.q.Topic.Partition), Partitioned: t.Partitions > 1 && !h.merged(), AsOf: asOf}
	for _, m := range []mark{h.from, h.until} {
		if err := m.check(t, h.q.Read); err != nil {
			return err
		}
		if h.merged() && m.Kind == wire.AtOffset {
			return severalOffsets(t)
		}
		for p := range t.Partitions {
			if !h.q.Topic.Matches(t.Name, int(p)) {
				continue
			}
			if err := h.s.awaitPosition(ctx, h.q.Read, t.Stream(p), m); err != nil {
				return err
			}
		}
	}
	return nil
}

// merged reports whether the request reads several partitions, whose messages are merged.
func (h *history) merged() bool {
	return h.topic.Partitions > 1 && h.q.Topic.Partition == wire.AnyPartition
}

// plan determines the range of offsets to read in each partition, and creates readers for them.
func (h *history) plan(ctx context.Context) error {
	t, last, reverse := h.topic, h.q.Last, h.q.Reverse
	// Get the shards' last timestamps first, before h.span gets the end offsets of the partitions.
	// That way, any message beyond those offsets has a greater timestamp. progress.cursor relies on
	// this.
	h.progress.last = lastStamps(h.s.srv.backend, t)
	lo, hi := make([]uint64, t.Partitions), make([]uint64, t.Partitions)
	gaps := false // the newest messages cannot be found by subtracting offsets
	for p := range t.Partitions {
		if !h.q.Topic.Matches(t.Name, int(p)) {
			continue
		}
		var err error
		if lo[p], hi[p], err = h.span(p); err != nil {
			return err
		}
		switch {
		case last == 0 || reverse:
		case h.s.srv.cleaning(t.Stream(p)).HasGaps():
			gaps = true
		default:
			lo[p] = max(lo[p], hi[p]-min(hi[p], last))
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if err := h.reserve(lo, hi); err != nil {
		return err
	}
	if gaps || last > 0 && !reverse && h.merged() {
		if err := h.newest(ctx, lo, hi); err != nil {
			return err
		}
	}
	h.messages = h.merge(lo, hi, reverse)
	now, _ := h.s.srv.backend.Now()
	if reverse {
		h.progress.begin(h.until, hi, wire.Latest, now)
		h.far = lo
	} else {
		h.progress.begin(h.from, lo, wire.Earliest, now)
		h.far = hi
	}
	h.left = cmp.Or(h.q.Limit, math.MaxUint64)
	if last > 0 {
		h.left = min(h.left, last)
	}
	return nil
}

// reserve reserves memory for a merge of so many partitions that small batches alone can fill
// mergeBytes.
func (h *history) reserve(lo, hi []uint64) error {
	readers := 0
	for p := range lo {
		if lo[p] < hi[p] {
			readers++
		}
	}
	if readers*largeBytes <= mergeBytes {
		return nil
	}
	bytes := readers*positionBytes + mergeBytes
	if err := h.s.positions.take(bytes); err != nil {
		return err
	}
	h.reserved = bytes
	return nil
}

// merge returns a merge that reads the offsets [lo[p], hi[p]) of each partition p. If down is set,
// it reads them from newest to oldest.
func (h *history) merge(lo, hi []uint64, down bool) *merge {
	chunk := readBytes
	if h.merged() {
		chunk = max(readBytes/len(lo), 4<<10)
	}
	m := &merge{down: down}
	for p := range lo {
		if lo[p] < hi[p] {
			r := newReader(h.s, h.topic, uint32(p), lo[p], hi[p], down, chunk)
			r.cut = h.q.MaxValue
			r.asStored = h.q.Batches
			r.exact = h.from.Kind == wire.AtOffset
			m.fresh = append(m.fresh, r)
		}
	}
	return m
}

// newest raises the start offsets in lo, so that the ranges of all partitions together contain only
// the newest h.q.Last messages.
func (h *history) newest(ctx context.Context, lo, hi []uint64) error {
	// This is not writeLoop, which may be using the session's reservation or waiting for it.
	large := &largeBatches{budget: h.s.srv.large, copies: 1}
	defer large.release()
	m := h.merge(lo, hi, true)
	for _, r := range m.fresh {
		r.large = large
	}
	copy(lo, hi)
	for n := range h.q.Last {
		msg, err := m.next()
		if err != nil || msg == nil {
			return err
		}
		lo[msg.Partition] = msg.Offset
		if n%1024 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// span converts the request's from= and until= to the range of offsets [lo, hi) in partition p. The
// range may be empty, but lo is never greater than hi.
func (h *history) span(p uint32) (lo, hi uint64, err error) {
	b := h.s.srv.backend
	stream := h.topic.Stream(p)
	first, next, err := b.Bounds(stream)
	if err != nil {
		return 0, 0, err
	}
	now, _ := b.Now()
	if lo, err = offsetOf(b, h.topic, p, h.from, first, first, next, now); err != nil {
		return 0, 0, err
	}
	until := h.until
	if until.Kind == wire.AtOffset {
		until.Offset = max(until.Offset, first) // an expired until= gives an empty range, not an error
	}
	if hi, err = offsetOf(b, h.topic, p, until, next, first, next, now); err != nil {
		return 0, 0, err
	}
	return lo, max(lo, min(hi, next)), nil
}

// offsetOf returns the offset of a position in a partition that has the offsets [first, next). If
// the request gave no position, it returns the value of the parameter unset.
func offsetOf(b backend.Reader, t *topics.Topic, partition uint32, pos mark, unset, first, next, now uint64) (uint64, error) {
	stream := t.Stream(partition)
	switch pos.Kind {
	case wire.Unset:
		return unset, nil
	case wire.Earliest:
		return first, nil
	case wire.Latest:
		return next, nil
	case wire.AtOffset:
		switch {
		case pos.Offset > next:
			return 0, wire.PastEndError(pos.Offset, next)
		case pos.Offset < first:
			return 0, wire.BelowStartError(partitionOf(t, partition), pos.Offset, first)
		}
		return pos.Offset, nil
	case wire.AtCursor:
		return pos.cursor.offset(b, stream, first)
	}
	ts, _ := pos.Time(now)
	return b.Seek(stream, ts)
}

// emit implements job.
func (h *history) emit(dst []byte) (_ []byte, more bool) {
	defer func() {
		if !more {
			h.messages.rest()
			h.s.positions.release(h.reserved)
		}
	}()
	for !h.s.isFull(dst) {
		if h.left == 0 {
			return h.finish(dst), false
		}
		m, err := h.messages.next()
		if err != nil {
			return wire.AppendError(dst, h.s.srv.problem(err, wire.NoQuorum)), false
		}
		if m == nil || h.isFull(m) {
			return h.finish(dst), false
		}
		dst = h.s.appendMessage(dst, "-", m)
		h.end.N++
		h.left--
		h.progress.sent(m, h.q.Reverse)
	}
	return dst, true
}

// isFull adds the size of m to the total size of the answer, and reports whether that total exceeds
// maxbytes=. It returns false for the first message, which is sent whatever its size.
func (h *history) isFull(m *wire.Message) bool {
	h.bytes += uint64(m.Bytes())
	return h.q.MaxBytes > 0 && h.bytes > h.q.MaxBytes && h.end.N > 0
}

func (h *history) finish(dst []byte) []byte {
	var err error
	if h.merged() {
		h.end.Next, err = h.progress.cursor(h.s.srv.backend, h.topic.UID, h.gapEnds())
	} else {
		h.end.Next = wire.OffsetPosition(h.nextOffset())
	}
	if err != nil {
		return wire.AppendError(dst, h.s.srv.problem(err, wire.NoQuorum))
	}
	return wire.AppendEnd(dst, &h.end)
}

// nextOffset returns where the read of a single partition continues. If only a gap is left of the
// range, that is the end of the range, so that a client that reads page by page arrives there.
func (h *history) nextOffset() uint64 {
	p := h.end.Partition
	next, end := h.progress.next[p], h.gapEnds()[p]
	if next == end {
		return next
	}
	if first, _, err := h.s.srv.backend.Bounds(h.topic.Stream(uint32(p))); err != nil || first > min(next, end) {
		return next // the messages may have expired instead
	}
	return end
}

// gapEnds returns for each partition how far the read has looked beyond progress.next without
// finding a message.
func (h *history) gapEnds() []uint64 {
	ends := slices.Clone(h.far)
	for _, r := range h.messages.readers {
		switch p := r.msg.Partition; {
		case r.unreadableEnd != 0:
			ends[p] = h.progress.next[p]
		case r.down:
			ends[p] = r.msg.Offset + 1
		default:
			ends[p] = r.msg.Offset
		}
	}
	for _, r := range h.messages.fresh {
		ends[r.msg.Partition] = h.progress.next[r.msg.Partition]
	}
	return ends
}
