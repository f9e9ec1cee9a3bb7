package topics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
)

func (b *Broker) meta(x *coder) {
	x.u64(&b.dedupIDs, &b.elapsed, &b.ids.border, &b.producers.heard, &b.producers.forgotten, &b.producers.epochs, &b.catalogueIndex)
	repeated(x, (*[]clockSample)(&b.samples), maxSamples, (*clockSample).fields)
	if x.optional(b.batchers.heard != 0) {
		x.u64(&b.batchers.heard, &b.batchers.forgotten)
	}
}

// topicTable has the topics and partitions of a shard.
type topicTable struct{ b *Broker }

func (t topicTable) checkpoint(c *Checkpoint) {
	topics, partitions := t.b.changed, make([]partition, len(t.b.dirty))
	for i, p := range t.b.dirty {
		p.dirty = false
		if partitions[i] = *p; p.passes != nil {
			partitions[i].passes = new(*p.passes)
		}
	}
	t.b.changed, t.b.dirty = nil, nil
	c.deferred = append(c.deferred, func() {
		for i := range topics {
			if topics[i].deleted {
				c.delete(stateTopic, &topics[i])
			} else {
				c.add(stateTopic, &topics[i])
			}
		}
		for i := range partitions {
			c.add(statePartition, &partitions[i])
		}
	})
	c.filter(stateTopic, (*StateFilter).addTopic)
	c.filter(statePartition, (*StateFilter).topicExists)
}

func (t topicTable) forgetCheckpoints() {
	t.b.changed = slices.Collect(maps.Values(t.b.topics))
	t.b.dirty = slices.Collect(maps.Values(t.b.partitions))
	for _, p := range t.b.dirty {
		p.dirty = true
	}
}

func (t topicTable) restore(r *restoring) bool {
	b := t.b
	switch r.kind {
	case stateTopic:
		var s topicState
		r.read(&s)
		b.topics[s.uid] = s
	case statePartition:
		p := &partition{}
		if r.read(p) && !b.gone(p.UID) {
			b.partitions[p.Stream] = p
			b.bytes += p.Bytes
			p.round = b.round
			b.touched = append(b.touched, p.Stream)
		}
	default:
		return false
	}
	return true
}

func (t *topicState) key(x *coder) { x.key64(&t.uid) }

func (t *topicState) value(x *coder) {
	x.u32(&t.partitions)
	x.u64(&t.generation, &t.dedupWindowUS)
}

func (x *coder) stream(s *Stream) {
	x.key64(&s.UID)
	x.key32(&s.Partition)
}

func (p *partition) key(x *coder) { x.stream(&p.Stream) }

func (p *partition) value(x *coder) {
	x.u64(&p.First, &p.Next, &p.Bytes, &p.Oldest)
	if planted.Bug == planted.RestoredForgotten && !x.decoding {
		return
	}
	if x.optional(p.restored != 0 || p.aheadMS != 0 || p.passes != nil) {
		x.u64(&p.restored)
	}
	if x.optional(p.aheadMS != 0 || p.passes != nil) {
		x.u64(&p.aheadMS)
	}
	if !x.optional(p.passes != nil) {
		return
	}
	if x.decoding {
		p.passes = &passes{}
	}
	if p.passes.fields(x); x.decoding {
		p.passes.nameStreams(p.Stream)
	}
}

func (k *producerKey) key(x *coder) {
	x.stream(&k.stream)
	x.bytes(k.producer[:])
}

func (p *producer) value(x *coder) {
	x.u64(&p.epoch, &p.before, &p.last, &p.heard)
	const runBytes = 20
	repeatedN(x, &p.runs, (len(x.b)+runBytes-1)/runBytes, MaxStateValueBytes, (*run).fields)
}

func (r *run) fields(x *coder) {
	x.u64(&r.seq, &r.offset)
	x.u32(&r.count)
}

func (t *producerTable) checkpoint(c *Checkpoint) {
	forgotten := t.forgotten
	c.filter(t.record, func(f *StateFilter) bool {
		var heard uint64
		f.value.take(24) // skip the three 8-byte fields "epoch", "before" and "last"
		f.value.u64(&heard)
		return heard > forgotten
	})
	if planted.Bug == planted.DedupInMemory && t.record == stateProducer || planted.Bug == planted.BatchersInMemory && t.record == stateBatcher {
		return
	}
	for p := range t.changed {
		c.add(t.record, p)
	}
	t.changed = map[*producer]bool{}
}

func (t *producerTable) forgetCheckpoints() {
	for _, p := range t.known {
		t.changed[p] = true
	}
}

func (t *producerTable) restore(r *restoring) bool {
	if r.kind != t.record {
		return false
	}
	if p := new(producer); r.read(p) && p.heard > t.forgotten {
		t.known[p.producerKey] = p
	}
	return true
}

// restoreOrder orders the restored producers by the time of their last commands.
func (t *producerTable) restoreOrder() {
	byTime := func(a, b *producer) int { return cmp.Compare(a.heard, b.heard) }
	for _, p := range slices.SortedFunc(maps.Values(t.known), byTime) {
		t.insert(p)
	}
}

func (s *idSlot) key(x *coder)   { x.bytes(s.Hash[:]) }
func (s *idSlot) value(x *coder) { x.u64(&s.offset, &s.expiry) }

// dedupTable has the message ids of a shard.
type dedupTable struct{ b *Broker }

func (dedupTable) advance(uint64)            {} // ids are forgotten only to make room
func (t dedupTable) expires(now uint64) bool { return t.b.ids.inWindow(now) }
func (t dedupTable) forgetCheckpoints()      { t.b.ids.fresh, t.b.ids.manyFresh = nil, true }

func (t dedupTable) checkpoint(c *Checkpoint) {
	ids := &t.b.ids
	fresh, count, border := ids.fresh, int(ids.count), ids.border
	c.filter(stateID, func(f *StateFilter) bool {
		var s idSlot
		s.value(&f.value)
		return s.expiry/second >= border
	})
	if planted.Bug == planted.DedupInMemory {
		return
	}
	if ids.manyFresh {
		fresh = slices.Clone(ids.slots)
	}
	ids.fresh, ids.manyFresh = nil, false
	c.deferred = append(c.deferred, func() {
		const recordBytes = 1 + 16 + 16
		c.grow(min(len(fresh), count), recordBytes)
		for i := range fresh {
			if s := &fresh[i]; s.expiry != 0 && s.expiry/second >= border {
				c.add(stateID, s)
			}
		}
	})
}

func (t dedupTable) restore(r *restoring) bool {
	if r.kind != stateID {
		return false
	}
	ids := &t.b.ids
	var s idSlot
	if !r.read(&s) || s.expiry == 0 || ids.forgotten(&s) {
		return true
	}
	ids.grow(max(t.b.dedupIDs, ids.count+1))
	if ids.slots[ids.find(&s.Hash)].expiry != 0 {
		r.key.fail() // duplicate record
	} else {
		ids.put(s)
	}
	return true
}

// itemRecord is the record in a checkpoint that says where in the log a batch is stored.
type itemRecord struct {
	segment uint64
	Stream
	hotEntry
	hotItem
}

func (r *itemRecord) key(x *coder) {
	x.key64(&r.segment)
	x.stream(&r.Stream)
	x.key64(&r.base)
}

func (r *itemRecord) value(x *coder) {
	x.u64(&r.ts, &r.term, &r.index)
	x.u32(&r.count, &r.offset, &r.length)
}

// itemTable has the positions of the batches that are not in index files yet.
type itemTable struct{ b *Broker }

func (t itemTable) checkpoint(c *Checkpoint) {
	h := &t.b.hot
	indexed := hotIndex{unloaded: h.unloaded, indexed: h.indexed}
	c.filter(stateItem, func(f *StateFilter) bool {
		var segment uint64
		f.key.key64(&segment)
		return !indexed.has(segment)
	})
	for _, g := range h.segments {
		number, entries, unsaved := g.number, g.entries, make([]sealedStream, 0, len(g.streams))
		for name, s := range g.streams {
			unsaved = append(unsaved, sealedStream{*name, s.items[s.saved:]})
			s.saved = len(s.items)
		}
		c.deferred = append(c.deferred, func() {
			var r itemRecord
			for _, s := range unsaved {
				c.grow(len(s.items), 29+36)
				for _, it := range s.items {
					r = itemRecord{number, s.Stream, entries[it.entry], it}
					c.add(stateItem, &r)
				}
			}
		})
	}
}

func (t itemTable) forgetCheckpoints() {
	for _, g := range t.b.hot.segments {
		for _, s := range g.streams {
			s.saved = 0
		}
	}
}

func (t itemTable) restore(r *restoring) bool {
	if r.kind != stateItem {
		return false
	}
	var it itemRecord
	if !r.read(&it) || t.b.hot.has(it.segment) {
		return true
	}
	if l, ok := t.b.legOf(it.Stream); ok {
		s := t.b.hot.segment(it.segment).add(l.stream, it.hotEntry, it.hotItem)
		s.saved = len(s.items)
	}
	return true
}
