package topics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
)

// Checkpoint copies what has changed since the last checkpoint. Each change is returned only once,
// so the caller must make this checkpoint durable before it takes the next one. If it cannot, it
// must exit.
func (b *Broker) Checkpoint() *Checkpoint {
	c := b.checkpoint(b)
	c.ids = b.ids.border
	c.producers, c.batchers = b.producers.forgotten, b.batchers.forgotten
	c.unloaded, c.indexed = b.hot.unloaded, b.hot.indexed
	topics, partitions := b.changed, make([]partition, len(b.dirty))
	for i, p := range b.dirty {
		p.dirty = false
		partitions[i] = *p
	}
	b.changed, b.dirty = nil, nil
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
	if planted.Bug != planted.DedupInMemory {
		b.producers.checkpoint(c, stateProducer)
		b.ids.checkpoint(c)
	}
	if planted.Bug != planted.BatchersInMemory {
		b.batchers.checkpoint(c, stateBatcher)
	}
	b.drops.checkpoint(c)
	b.groups.checkpoint(c)
	b.hot.checkpoint(c)
	return c
}

func (b *Broker) meta(x *coder) {
	x.u64(&b.dedupIDs, &b.elapsed, &b.ids.border, &b.producers.heard, &b.producers.forgotten, &b.producers.epochs, &b.catalogueIndex)
	repeated(x, (*[]clockSample)(&b.samples), maxSamples, (*clockSample).fields)
	if x.optional(b.batchers.heard != 0) {
		x.u64(&b.batchers.heard, &b.batchers.forgotten)
	}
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
	if x.optional(p.restored != 0 || p.aheadMS != 0) {
		x.u64(&p.restored)
	}
	if x.optional(p.aheadMS != 0) {
		x.u64(&p.aheadMS)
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

func (t *producerTable) checkpoint(c *Checkpoint, kind byte) {
	for p := range t.changed {
		c.add(kind, p)
	}
	t.changed = map[*producer]bool{}
}

func (s *idSlot) key(x *coder)   { x.bytes(s.Hash[:]) }
func (s *idSlot) value(x *coder) { x.u64(&s.offset, &s.expiry) }

func (t *idTable) checkpoint(c *Checkpoint) {
	fresh, count := t.fresh, int(t.count)
	if t.manyFresh {
		fresh = slices.Clone(t.slots)
	}
	t.fresh, t.manyFresh = nil, false
	c.deferred = append(c.deferred, func() {
		const recordBytes = 1 + 16 + 16
		c.grow(min(len(fresh), count), recordBytes)
		for i := range fresh {
			if s := &fresh[i]; s.expiry != 0 && s.expiry/second >= c.ids {
				c.add(stateID, s)
			}
		}
	})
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

func (h *hotIndex) checkpoint(c *Checkpoint) {
	for _, g := range h.segments {
		number, entries, unsaved := g.number, g.entries, make([]sealedStream, 0, len(g.streams))
		for p, s := range g.streams {
			unsaved = append(unsaved, sealedStream{p.Stream, s.items[s.saved:]})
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

// Restore loads checkpointed state into a new Broker. Each call of next must return one record, in
// key order, and io.EOF after the last one. If several checkpoints have a record with the same key,
// next must return only the newest. Restore does not retain key or value. After an error the Broker
// must not be used.
func (b *Broker) Restore(next func() (key, value []byte, err error)) error {
	err := b.restore(next, b)
	b.producers.restoreOrder()
	b.batchers.restoreOrder()
	return err
}

func (t *producerTable) restoreRecord(r *restoring) {
	if p := new(producer); r.read(p) && p.heard > t.forgotten {
		t.known[p.producerKey] = p
	}
}

// restoreOrder orders the restored producers by the time of their last commands.
func (t *producerTable) restoreOrder() {
	byTime := func(a, b *producer) int { return cmp.Compare(a.heard, b.heard) }
	for _, p := range slices.SortedFunc(maps.Values(t.known), byTime) {
		t.insert(p)
	}
}

func (b *Broker) restoreRecord(r *restoring) {
	switch r.kind {
	case stateTopic:
		var t topicState
		r.read(&t)
		b.topics[t.uid] = t
	case statePartition:
		p := &partition{}
		if r.read(p) && !b.gone(p.UID) {
			b.partitions[p.Stream] = p
			b.bytes += p.Bytes
			p.round = b.round
			b.touched = append(b.touched, p.Stream)
		}
	case stateProducer:
		b.producers.restoreRecord(r)
	case stateBatcher:
		b.batchers.restoreRecord(r)
	case stateGroup:
		b.groups.restoreGroup(r)
	case stateCommitted:
		b.groups.restoreOffset(r)
	case stateDrops:
		r.read(&b.drops)
	case stateID:
		b.restoreID(r)
	case stateItem:
		b.restoreItem(r)
	default:
		r.key.fail()
	}
}

func (b *Broker) restoreID(r *restoring) {
	var s idSlot
	if !r.read(&s) || s.expiry == 0 || b.ids.forgotten(&s) {
		return
	}
	b.ids.grow(max(b.dedupIDs, b.ids.count+1))
	if b.ids.slots[b.ids.find(&s.Hash)].expiry != 0 {
		r.key.fail() // duplicate record
		return
	}
	b.ids.put(s)
}

func (b *Broker) restoreItem(r *restoring) {
	var it itemRecord
	if !r.read(&it) || b.hot.has(it.segment) {
		return
	}
	if p := b.partitions[it.Stream]; p != nil {
		s := b.hot.segment(it.segment).add(p, it.hotEntry, it.hotItem)
		s.saved = len(s.items)
	}
}
