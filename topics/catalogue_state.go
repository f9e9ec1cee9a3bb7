package topics

import (
	"cmp"
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

// Checkpoint copies what has changed since the last checkpoint; see Broker.Checkpoint.
func (c *Catalogue) Checkpoint() *Checkpoint {
	p := c.checkpoint(c)
	if c.layout.Revision > 0 {
		p.add(stateLayout, &c.layout)
	}
	c.withheld.checkpoint(p)
	c.deleted.checkpoint(p)
	changed := c.changed
	c.changed = nil
	p.deferred = append(p.deferred, func() {
		for _, t := range changed {
			if t.isGone() {
				p.delete(stateTopic, t)
			} else {
				p.add(stateTopic, t)
			}
		}
	})
	return p
}

func (c *Catalogue) meta(x *coder) {
	x.bool(&c.formed)
	x.bytes(c.info.ID[:])
	x.u32(&c.info.Shards)
	x.u64(&c.nextUID, &c.elapsed)
	if repeated(x, &c.layout.Nodes, maxNodes, (*Node).fields); x.decoding {
		c.layout.Founders = uint32(len(c.layout.Nodes)) // unless a record of the layout follows
	}
	if c.formed && (c.info.Shards == 0 || c.info.Shards > maxShards) {
		x.fail()
	}
}

func (t *topicRecord) key(x *coder) { x.key64(&t.uid) }

func (t *topicRecord) value(x *coder) {
	x.u64(&t.generation, &t.created)
	x.str(&t.name, wire.MaxTopicBytes)
	t.spec.fields(x)
	x.annotations(&t.annotations)
	x.u64(&t.pending)
	x.bool(&t.deleted)
	x.u32(&t.partitions)
	x.u64(&t.window)
	repeated(x, &t.earlier, MaxEarlier, (*earlier).fields)
	if x.optional(t.spec.Compacted()) {
		t.spec.Compaction.fields(x)
	}
}

func (e *earlier) fields(x *coder) {
	x.u32(&e.partitions)
	x.u64(&e.until)
}

// Restore loads checkpointed state into a new Catalogue; see Broker.Restore.
func (c *Catalogue) Restore(next func() (key, value []byte, err error)) error {
	err := c.restore(next, c)
	c.sortPending()
	return err
}

func (c *Catalogue) sortPending() {
	slices.SortFunc(c.pending, func(a, b place) int { return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.uid, b.uid)) })
}

func (c *Catalogue) restoreRecord(r *restoring) {
	switch r.kind {
	case stateLayout:
		r.read(&c.layout)
		return
	case stateDeletedNames:
		r.read(&c.deleted)
		return
	case stateWithheld:
		r.read(&c.withheld)
		return
	}
	t := &topicRecord{settings: &settings{}}
	if r.kind != stateTopic || !r.read(t) {
		r.key.fail()
		return
	}
	switch {
	case c.byName[t.name] != nil && !t.deleted, t.isGone(), t.uid >= c.nextUID,
		t.partitions == 0, t.partitions > t.spec.Partitions, wire.CheckTopicName(t.name) != nil:
		r.key.fail()
		return
	}
	t.settings = newSettings(t.spec, t.annotations)
	c.insert(t)
	if len(t.earlier) > 0 {
		c.grown = append(c.grown, t.uid)
	}
	if t.pending != 0 {
		c.pending = append(c.pending, place{t.pending, t.uid})
	}
}
