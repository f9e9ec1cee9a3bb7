package storage

import (
	"cmp"
	"slices"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// compaction copies the live batches of some segments into new store segments, so that the old
// segments can be freed. It copies one shard at a time. It also repairs damaged segments, by
// fetching unreadable batches from other nodes.
type compaction struct {
	fetcher // copies the current range
	victims []*usage
	ranges  []span // the ranges of entries that are still to be copied
	change  wal.Change
}

// compactionRetry is the time after which a failed compaction is tried again.
const compactionRetry = 5 * time.Second

// beginCompaction starts a compaction. The parameter all lists all segments, and candidates lists
// those that may be compacted. If any segment is damaged, the compaction repairs that segment.
// Otherwise it compacts some of the candidates, provided that enough of their data is dead or is
// stored twice.
func (k *Keeper) beginCompaction(all, candidates []*usage) {
	c := &compaction{}
	if i := slices.IndexFunc(all, func(u *usage) bool { return u.damaged && k.c.Mono() >= u.retry }); i >= 0 {
		c.victims = all[i : i+1]
	} else if c.victims = k.mostlyDead(candidates); c.victims == nil {
		c.victims = k.overlapping(candidates)
	}
	if c.victims == nil {
		return
	}
	c.change.AsOf = k.appliedIndexes()
	for _, u := range c.victims {
		c.change.Free = append(c.change.Free, u.Number)
	}
	for _, g := range k.shards {
		for _, s := range k.spans(g, all, c.victims) {
			c.ranges, c.change.Free = append(c.ranges, s), append(c.change.Free, s.merged...)
		}
	}
	k.reclaim.compaction = c
	k.nextSpan(c)
}

// mostlyDead returns the segments with the largest share of dead bytes, or nil if there are too few
// dead bytes in total. The dead bytes must exceed both a quarter of the total size of the given
// segments and the size of one segment. Compacting for fewer would be wasted work: with retention,
// the oldest segment is always partly dead, and will soon be freed without copying. This minimum
// does not apply when the disk is full.
//
// The share of dead bytes is rounded down to a multiple of 10%, so that segments with similar
// shares, which are often neighbours, are compacted together. The live batches of the returned
// segments fit into one segment.
func (k *Keeper) mostlyDead(segments []*usage) (victims []*usage) {
	var total, dead, best int64
	room := k.space.roomForCopies()
	for _, u := range segments {
		total += u.Bytes
		if u.IsStore() && u.dead() <= wal.StoreOverhead {
			// The dead bytes may be just the overhead that every store segment has, so a copy would
			// be no smaller.
			continue
		}
		dead += u.dead()
		switch share := 10 * u.dead() / u.Bytes; {
		case !k.worthCopying(u, room) || u.damaged || k.c.Mono() < u.retry:
		case share > best:
			victims, best = []*usage{u}, share
		case share == best:
			victims = append(victims, u)
		}
	}
	if dead <= max(total/4, k.log.SegmentBytes()) && !k.DiskFull() {
		return nil
	}
	live := int64(0)
	for i, u := range victims {
		live += u.Bytes - u.dead()
		room -= u.copyBytes()
		if i > 0 && (live > k.storeBytes() || room < 0) {
			return victims[:i]
		}
	}
	return victims
}

// worthCopying reports whether enough of a segment is dead to compact it. Normally more than a
// quarter must be dead. On a full disk, it is enough that the copy needs at most room bytes and
// saves more than 1/64 of the segment's size. The minimum saving keeps the same data from being
// copied over and over: compacting a freshly written store segment again would save less than 1/64.
func (k *Keeper) worthCopying(u *usage, room int64) bool {
	if u.dead() > u.Bytes/4 {
		return true
	}
	if u.live == nil || !k.DiskFull() {
		return false
	}
	saved := u.Bytes + u.IndexBytes - u.copyBytes()
	return saved > u.Bytes/64 && u.copyBytes() <= room
}

// copyBytes estimates the disk space for a copy of the segment's live batches. The estimate is on
// the high side, because it assumes that the copy's index file is as large as the original's.
func (u *usage) copyBytes() int64 {
	const perStore = 32 << 10 // the header of a store segment, and the padding of its index file
	bytes := u.IndexBytes
	for _, live := range u.live {
		if live > 0 {
			bytes += live + perStore
		}
	}
	return bytes
}

// span is a range of a shard's entries in neighbouring segments.
type span struct {
	wal.GroupRange
	bytes  int64    // size of the live batches
	copied bool     // set if the span must be copied, because it includes a segment chosen for compaction
	merged []uint64 // the numbers of the neighbouring store segments that are merged into the copy
	ahead  *outlook // if set, it decides which batches are live, and not this node's state
}

// spans returns the ranges of a shard's entries that must be copied before the victims can be
// freed. The victims are the segments chosen for compaction. The ranges include neighbouring store
// segments, so that a small, long-lived topic ends up in few files.
func (k *Keeper) spans(g *replica, segments, victims []*usage) (list []span) {
	group, ahead := uint64(g.id), g.lookout.outlook
	of := func(u *usage) wal.GroupRange { r, _ := u.Range(group); return r }
	segments = slices.DeleteFunc(slices.Clone(segments), func(u *usage) bool { return of(u).Last == 0 || u.live != nil && u.live[group] == 0 })
	slices.SortStableFunc(segments, func(a, b *usage) int { return cmp.Compare(of(a).Last, of(b).Last) })
	for _, u := range segments {
		s := span{GroupRange: of(u), bytes: u.Bytes, copied: slices.Contains(victims, u)}
		if ahead.covers(s.GroupRange) {
			s.ahead = &ahead
		}
		if u.live != nil {
			s.bytes = u.live[group]
		}
		if !s.copied && u.IsStore() && !u.damaged && !k.DiskFull() {
			s.merged = []uint64{u.Number}
		}
		for len(list) > 0 && s.join(list[len(list)-1], k.storeBytes()) {
			list = list[:len(list)-1]
		}
		list = append(list, s)
	}
	return disjoint(slices.DeleteFunc(list, func(s span) bool { return !s.copied }))
}

// join tries to merge the previous span into s, and reports whether it did. A store segment that
// was not chosen for compaction is merged only if the other span is at least half as large as that
// segment. So each time a batch is copied just for a merge, it ends up in a file that is at least
// 1.5 times as large as before. The number of such copies of a batch therefore grows only
// logarithmically with the file size.
func (s *span) join(previous span, limit int64) bool {
	takes := func(a, b span) bool { return a.copied && (b.copied || b.merged != nil && b.bytes <= 2*a.bytes) }
	if s.bytes+previous.bytes > limit || s.ahead != previous.ahead || !takes(*s, previous) && !takes(previous, *s) {
		return false
	}
	if planted.Bug != planted.MergedWithoutCopy {
		s.First = min(s.First, previous.First)
	}
	s.bytes += previous.bytes
	s.copied, s.merged = true, append(s.merged, previous.merged...)
	return true
}

// nextSpan begins to copy the next range. If no range is left, it ends the compaction, and queues
// the change of the log that replaces the old segments with the copies.
func (k *Keeper) nextSpan(c *compaction) {
	if len(c.ranges) == 0 {
		k.reclaim.compaction = nil
		k.reclaim.changes = append(k.reclaim.changes, plannedChange{Change: c.change, compacted: true})
		return
	}
	r := c.ranges[0]
	c.ranges = c.ranges[1:]
	c.fetcher = fetcher{g: k.byID[r.Group], local: true, ahead: r.ahead, fetch: topics.Fetch{First: r.First, Last: r.Last}}
	c.fetch.Point = c.g.PointAt(r.Last)
}

// compact does the next step of the running compaction.
func (k *Keeper) compact() (busy bool, err error) {
	c := k.reclaim.compaction
	if c == nil {
		return false, nil
	}
	chunk, failed := k.poll(&c.fetcher)
	if chunk != nil {
		err = k.write(&c.fetcher, chunk)
	}
	switch {
	case err != nil || c.failures >= k.copies(c.g.id):
		c.abort()
		for _, s := range c.change.Add {
			s.Abort()
		}
		for _, u := range c.victims {
			if u.retry = k.c.Mono() + compactionRetry; u.damaged && k.copies(c.g.id) == 1 {
				// A single node has no other copy to repair from, so retry rarely. The repair fails
				// until the damaged messages expire.
				u.retry += time.Hour
			}
		}
		k.reclaim.compaction = nil
	case chunk != nil && !chunk.More:
		c.change.Add = append(c.change.Add, c.store)
		c.change.AsOf[c.store.Group] = max(c.change.AsOf[c.store.Group], c.asOf)
		k.nextSpan(c)
	}
	return chunk != nil || failed, err
}
