package topics

import (
	"cmp"
	"slices"
)

// Change is a change to a topic that the topic's shards have to apply. It stays pending in the
// catalogue until a Confirm command is applied.
type Change struct {
	// Index is the index of the catalogue's entry with the change.
	Index  uint64
	UID    uint64
	Shards []uint32
	// Request is the Drop or Configure request that must be sent to each shard in Shards. Applying
	// it more than once, or after a later change, has no effect.
	Request Request
}

// earlier records the number of partitions that a topic had before more were added. The partition
// of a message id depends on the number of partitions, so the old number is needed to find the ids
// that were stored before the change.
type earlier struct {
	partitions uint32
	// until is the elapsed time at which the old number is no longer needed, because the dedup
	// windows of all ids from before the change have ended.
	until uint64
}

// MaxEarlier limits how often partitions can be added to a topic within its dedupWindow.
const MaxEarlier = 16

// place identifies a pending change by the index of its catalogue entry and the uid of its topic.
type place struct{ index, uid uint64 }

// Pending returns, in log order, the pending changes that were made by catalogue entries above the
// given index. The parameter "most" limits how many are returned. The changes of one entry are
// always returned together, even if that exceeds the limit.
func (c *Catalogue) Pending(index uint64, most int) (changes []Change) {
	i, _ := slices.BinarySearchFunc(c.pending, index+1, func(p place, at uint64) int { return cmp.Compare(p.index, at) })
	for ; i < len(c.pending); i++ {
		p := c.pending[i]
		if n := len(changes); n >= most && changes[n-1].Index != p.index {
			break
		}
		if rec := c.waits(p); rec != nil {
			r := Request{Catalogue: p.index, Kind: KindConfigure, Body: encode(&configureRequest{p.uid})}
			if rec.deleted {
				r.Kind, r.Body = KindDrop, encode(&drop{p.uid, p.index})
			}
			changes = append(changes, Change{Index: p.index, UID: p.uid, Shards: c.shards(rec), Request: r})
		}
	}
	return changes
}

// Confirmed reports whether the shards have applied all changes of a topic.
func (c *Catalogue) Confirmed(uid uint64) bool {
	rec := c.byUID[uid]
	return rec == nil || rec.pending == 0
}

// Deleting returns the uid of a topic with this name whose deletion is still pending. If there are
// several, it returns the one deleted last.
func (c *Catalogue) Deleting(name string) (uid uint64, ok bool) {
	for _, p := range slices.Backward(c.pending) {
		if rec := c.waits(p); rec != nil && rec.deleted && rec.name == name {
			return rec.uid, true
		}
	}
	return 0, false
}

// waits returns the topic of a change if the change is still pending, otherwise nil.
func (c *Catalogue) waits(p place) *topicRecord {
	if rec := c.byUID[p.uid]; rec != nil && rec.pending == p.index {
		return rec
	}
	return nil
}

// shards returns the shards that store the topic's partitions. It leaves out partitions that are
// being added and are not in use yet.
func (c *Catalogue) shards(rec *topicRecord) []uint32 {
	shards := make([]uint32, min(rec.partitions, c.info.Shards))
	for p := range shards {
		shards[p] = Shard(stream(rec.uid, uint32(p)), c.info.Shards)
	}
	return shards
}

// wait marks the topic's change at index as pending.
func (c *Catalogue) wait(rec *topicRecord, index uint64) {
	rec.pending = index
	c.pending = append(c.pending, place{index, rec.uid})
}

func (c *Catalogue) confirm(_ *Entry, cmd *Command, r *Result) {
	var f Confirm
	if !cmd.read(&f, r) {
		return
	}
	r.UID = f.UID
	rec := c.waits(place{f.Index, f.UID})
	if rec == nil {
		return // already confirmed, or superseded by a later change
	}
	rec = c.modify(rec)
	rec.pending = 0
	r.Effect = Confirmed
	switch {
	case rec.deleted:
		delete(c.byUID, f.UID)
	case rec.partitions != rec.spec.Partitions:
		rec.earlier = append(slices.DeleteFunc(slices.Clone(rec.earlier), c.forgotten), earlier{rec.partitions, c.elapsed + min(rec.window, maxWindowUS)})
		rec.partitions = rec.spec.Partitions
		c.grown = append(c.grown, rec.uid)
	}
	if c.settled++; c.settled > len(c.pending)/2 {
		c.settled = 0
		c.pending = slices.DeleteFunc(c.pending, func(p place) bool { return c.waits(p) == nil })
	}
}

func (c *Catalogue) forgotten(e earlier) bool { return e.until <= c.elapsed }

// remembered returns the topic's earlier partition counts that are still needed to look up ids.
func (c *Catalogue) remembered(rec *topicRecord) (partitions []uint32) {
	for _, e := range rec.earlier {
		if !c.forgotten(e) {
			partitions = append(partitions, e.partitions)
		}
	}
	return partitions
}

// nextExpiry returns the next elapsed time at which any topic's former partition count expires (see
// the type "earlier"). ok is false if no topic has such a count.
func (c *Catalogue) nextExpiry() (us uint64, ok bool) {
	c.grown = slices.DeleteFunc(c.grown, func(uid uint64) bool {
		rec := c.byUID[uid]
		if rec == nil {
			return true
		}
		live := false
		for _, e := range rec.earlier {
			if !c.forgotten(e) {
				live = true
				if !ok || e.until < us {
					us, ok = e.until, true
				}
			}
		}
		return !live
	})
	return us, ok
}
