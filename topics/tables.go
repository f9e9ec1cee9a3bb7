package topics

import "github.com/wiber/wiber/member/sim/planted"

// table is a part of a shard's state that is saved in checkpoints.
type table interface {
	// checkpoint adds the records that have changed since the last checkpoint. If records become
	// obsolete without being deleted, it also registers a filter (see Checkpoint.filter).
	checkpoint(c *Checkpoint)
	// forgetCheckpoints makes the next checkpoint contain all records.
	forgetCheckpoints()
	// restore loads a record. It returns false if records of that kind belong to another table.
	restore(r *restoring) bool
}

// expiringTable is a table whose rows expire as the shard's elapsed time passes.
type expiringTable interface {
	table
	// advance removes the rows that have expired.
	advance(now uint64)
	// expires reports whether any row has yet to expire.
	expires(now uint64) bool
}

// tables lists all tables of a shard. The list is not stored, because Replace copies a Broker.
func (b *Broker) tables() [7]table {
	return [...]table{topicTable{b}, &b.producers, &b.batchers, dedupTable{b}, &b.groups, &b.drops, itemTable{b}}
}

// advance removes the expired rows of all tables.
func (b *Broker) advance() {
	if b.advanced == b.elapsed {
		return
	}
	b.advanced = b.elapsed
	for _, t := range b.tables() {
		if t, ok := t.(expiringTable); ok {
			t.advance(b.elapsed)
		}
	}
}

// forgets reports whether the shard has rows that expire as time passes.
func (b *Broker) forgets() bool {
	for _, t := range b.tables() {
		if t, ok := t.(expiringTable); ok && t.expires(b.elapsed) {
			return true
		}
	}
	return false
}

// Checkpoint copies what has changed since the last checkpoint. Each change is returned only once,
// so the caller must make this checkpoint durable before it takes the next one. If it cannot, it
// must exit.
func (b *Broker) Checkpoint() *Checkpoint {
	c := b.checkpoint(b)
	for _, t := range b.tables() {
		t.checkpoint(c)
	}
	return c
}

// ForgetCheckpoints makes the next checkpoint contain the whole state. Call it when an earlier
// checkpoint is damaged.
func (b *Broker) ForgetCheckpoints() {
	b.machine.forgetCheckpoints()
	if planted.Bug == planted.PartialCheckpoint {
		return
	}
	for _, t := range b.tables() {
		t.forgetCheckpoints()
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

func (b *Broker) restoreRecord(r *restoring) {
	for _, t := range b.tables() {
		if t.restore(r) {
			return
		}
	}
	r.key.fail()
}
