package sim

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// check compares a node's whole copy of a partition with the history. It returns the offsets at
// which the node has messages, or false if the node cannot read them now.
func (h *history) check(n *node) (offsets []uint64, ok bool) {
	c, ok := h.observe(n)
	if !ok {
		return nil, false
	}
	var all []topics.StoredBatch
	for from := c.First; from < c.Next; from = all[len(all)-1].Next() {
		stored, ok := h.read(n, from, 1<<(9+h.w.rnd.IntN(8)))
		if !ok {
			return nil, false
		}
		if len(stored) == 0 {
			h.fail(n, "readers do not reach the end: there is no batch from %d to %d", from, c.Next)
			return nil, false
		}
		if offsets = append(offsets, h.originals(n, stored, from)...); h.w.checks.violation != nil {
			return nil, false
		}
		all = append(all, stored...)
	}
	h.checkRemoved(n, c, offsets)
	h.checkRows(n, c)
	if len(all) > 0 {
		h.checkLookups(n, all)
		if last := all[len(all)-1]; !bytes.Equal(last.Batch, h.messages[c.Next-1].of.data) || c.Goal == c.Next {
			h.fail(n, "readers may not reach the end: a pass includes the last batch, at %d", last.Base)
		}
	}
	h.w.count("replays of compacted partitions")
	return offsets, true
}

// originals checks that the result of a read has only messages with their original offset, stamp
// and content, in order. It returns their offsets, without those below from.
func (h *history) originals(n *node, stored []topics.StoredBatch, from uint64) (offsets []uint64) {
	for _, s := range stored {
		if s.Next() <= from || s.Base >= h.next() {
			h.fail(n, "a batch is not at its original offset: a read at %d returns %d to %d", from, s.Base, s.Next())
			return nil
		}
		b, next := h.messages[s.Base].of, s.Base
		if was := b.stored; s.Base != was.Base || s.Stamp != was.Stamp || s.Term != was.Term || s.Index != was.Index || s.ClientTime != was.ClientTime {
			h.fail(n, "a batch lacks its original offset or stamp: it is %+v, and was %+v", s, was)
			return nil
		}
		it := batch.Iterate(s.Batch, 1<<20)
		for it.Next() {
			r := it.Record()
			offset := s.Base + uint64(r.OffsetDelta)
			if offset < next || int(r.OffsetDelta) >= len(b.records) || !sameRecord(r, &b.records[r.OffsetDelta]) {
				h.fail(n, "the message at %d lacks its original offset or content: %+v", offset, r)
				return nil
			}
			if next = offset + 1; offset >= from {
				offsets = append(offsets, offset)
			}
		}
		if it.Err() != nil || !batch.Batch(s.Batch).Intact() || next == s.Base || next != s.Next() {
			h.fail(n, "the batch from %d to %d is damaged, or its messages end at %d: %v", s.Base, s.Next(), next, it.Err())
		}
		if b.data.Compressed() && batch.Batch(s.Batch).Count() < len(b.records) {
			h.w.count("reads of thinned compressed batches")
		}
		from = s.Next()
	}
	return offsets
}

func sameRecord(a, b *batch.Record) bool {
	same := func(x, y []byte) bool { return bytes.Equal(x, y) && (x == nil) == (y == nil) }
	return same(a.Key, b.Key) && same(a.Value, b.Value) && a.Timestamp == b.Timestamp
}

// checkRemoved checks that a replay of the given offsets gives each key's latest value, and that no
// message was removed too early.
func (h *history) checkRemoved(n *node, c topics.Cleaning, offsets []uint64) {
	settings, replayed := h.topic.spec.Compaction, table{}
	replayed.replay(h, offsets)
	if key, differs := replayed.differs(h, c.First, c.Next); differs {
		h.fail(n, "a replay up to %d does not give the latest value of key %q: it has %v", c.Next, key, replayed)
	}
	for offset := c.First; offset < c.Next; offset++ {
		if len(offsets) > 0 && offsets[0] == offset {
			offsets = offsets[1:]
			continue
		}
		switch m := h.messages[offset]; {
		case h.age(m) < settings.MinLagUS:
			h.fail(n, "the message at %d is removed within minLag", offset)
		case m.replacedBelow(c.Next):
		case !m.tombstone():
			h.fail(n, "the message at %d is removed, but no other has replaced it", offset)
		case h.age(m) < settings.KeepTombstonesUS:
			h.fail(n, "the tombstone at %d is removed within keepTombstones", offset)
		case !h.w.calm:
			h.w.count("replays without a dropped tombstone")
		}
	}
}

// checkRows checks that every offset from the first to the next lies in exactly one row (Dense), and
// that Bytes is the size of these rows.
func (h *history) checkRows(n *node, c topics.Cleaning) {
	var size, copied uint64
	for at := c.First; at < c.Next; {
		rows, err := n.engine.Ranges(h.stream, at, 1<<30)
		if !h.readable(n, at, err) {
			return
		}
		if len(rows) == 0 {
			h.fail(n, "offset %d lies in no row", at)
			return
		}
		for _, r := range rows {
			from, next := r.Range()
			if max(from, c.First) != at || next <= at || next > c.Next {
				h.fail(n, "the offsets do not lie in exactly one row: after %d comes one from %d to %d", at, from, next)
				return
			}
			if at, size = next, size+uint64(r.Len); r.Span != nil {
				copied += uint64(r.Len)
			}
		}
	}
	if c.Bytes != size || c.CopyBytes != copied {
		h.fail(n, "the size of the live batches is %d, with %d in copies, but the state is %+v", size, copied, c)
	}
}

// checkLookups checks that a read backwards from a random offset, and a search by time, find the
// same batches as the read forwards did.
func (h *history) checkLookups(n *node, all []topics.StoredBatch) {
	i := h.w.rnd.IntN(len(all))
	b, gapEnd := all[i], all[i].Next()
	if i+1 < len(all) {
		gapEnd = all[i+1].Base
	}
	until := b.Next() + h.w.rnd.Uint64N(gapEnd-b.Next()+1)
	back, err := n.engine.ReadBack(h.stream, until, 2<<10)
	slices.Reverse(back)
	same := func(x, y topics.StoredBatch) bool { return x.Base == y.Base && bytes.Equal(x.Batch, y.Batch) }
	if h.readable(n, until, err) && (len(back) == 0 || len(back) > i+1 || !slices.EqualFunc(back, all[i+1-len(back):i+1], same)) {
		h.fail(n, "a read backwards from %d does not return the batches up to the one at %d: %+v", until, b.Base, back)
	}
	offset, err := n.engine.Seek(h.stream, b.TS)
	if h.readable(n, b.Base, err) && (i > 0 && (offset < all[i-1].Next() || offset > b.Base) || offset >= b.Next()) {
		h.fail(n, "a search for the timestamp of the batch at %d gives offset %d", b.Base, offset)
	}
}

// table is what a reader builds from a compacted partition: the offset of each key's value.
type table map[string]uint64

func (t table) replay(h *history, offsets []uint64) {
	for _, offset := range offsets {
		if m := h.messages[offset]; m.tombstone() {
			delete(t, string(m.Key))
		} else if m.Key != nil {
			t[string(m.Key)] = offset
		}
	}
}

// differs returns a key for which t differs from a replay of all messages from first to next.
func (t table) differs(h *history, first, next uint64) (key string, differs bool) {
	want := table{}
	for offset := first; offset < next; offset++ {
		if m := h.messages[offset]; m.Key != nil && !m.tombstone() && !m.replacedBelow(next) {
			want[string(m.Key)] = offset
		}
	}
	if maps.Equal(t, want) {
		return "", false
	}
	keys := slices.Sorted(maps.Keys(h.latest))
	return keys[slices.IndexFunc(keys, func(key string) bool {
		got, has := t[key]
		offset, wanted := want[key]
		return has != wanted || got != offset
	})], true
}

// slowReader replays a partition in small steps while passes change it, with a random node for each
// step. At the end it begins again.
type slowReader struct {
	of        *history
	table     table // nil between two replays
	first, at uint64
	end       uint64        // the highest next offset that a node has reported
	since     time.Duration // when the oldest state that was read was the current one
}

func (r *slowReader) read() {
	h, w := r.of, r.of.w
	n := h.k.anyNode()
	if n == nil {
		return
	}
	c, ok := h.observe(n)
	if !ok || c.Next < r.end || c.First == c.Next {
		return
	}
	if r.table == nil || r.at < c.First {
		*r = slowReader{of: h, table: table{}, first: c.First, at: c.First, since: w.now}
	}
	group := w.group(h.stream)
	_, index := n.engine.Chain(group)
	r.end, r.since = c.Next, min(r.since, w.checks.entries[indexKey{group, index}].since)

	stored, _ := h.read(n, r.at, w.rnd.IntN(2<<10)+1)
	offsets := h.originals(n, stored, r.at)
	if len(offsets) == 0 {
		return
	}
	r.table.replay(h, offsets)
	if r.at = offsets[len(offsets)-1] + 1; r.at < c.Next {
		return
	}
	// A tombstone's time begins when the cleaner copies it, and the reader may see the deleted value
	// until that copy is committed. Half of the time is left for this.
	if took := w.now - r.since; uint64(took.Microseconds()) < h.topic.spec.Compaction.KeepTombstonesUS/2 {
		w.count("slow replays within keepTombstones")
		if key, differs := r.table.differs(h, r.first, r.at); differs {
			h.fail(n, "a reader has reached the end within keepTombstones, after %v, but has a deleted or outdated key %q: %v", took, key, r.table)
		}
	}
	r.table = nil
}
