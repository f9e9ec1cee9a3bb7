package member

import (
	"cmp"
	"slices"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics"
)

// compaction replaces a segment by store segments with its live batches, one for each shard. It also
// repairs a damaged segment, because batches that this node cannot read come from other nodes.
type compaction struct {
	fetcher // of the current range
	victim  *usage
	ranges  []wal.GroupRange // still to be copied
	change  wal.Change
}

// compactionRetry is the time after which a failed compaction is tried again.
const compactionRetry = 5 * time.Second

// beginCompaction compacts a damaged one of all segments, or else one of the candidates if that is due.
func (e *Engine) beginCompaction(all, candidates []*usage) {
	victim := cmp.Or(e.damagedSegment(all), e.mostlyDead(candidates))
	if victim == nil {
		return
	}
	c := &compaction{victim: victim, change: wal.Change{Free: []uint64{victim.Number}, AsOf: e.appliedIndexes()}}
	for _, r := range victim.Groups {
		switch {
		case e.groups[r.Group].broker == nil:
		case victim.live == nil || e.diskFull() && victim.live[r.Group] > 0:
			c.ranges = append(c.ranges, r)
		case victim.live[r.Group] > 0:
			c.ranges = append(c.ranges, c.merge(r, all, e.storeBytes()))
		}
	}
	e.reclaim.compaction = c
	e.nextShard(c)
}

// damagedSegment returns a segment to repair, or nil.
func (e *Engine) damagedSegment(segments []*usage) *usage {
	damaged := e.scrub.damages.all()
	if len(damaged) == 0 {
		return nil
	}
	for _, u := range segments {
		if e.c.Mono() >= u.retry && slices.ContainsFunc(u.Names(), func(name string) bool { return damaged[vfs.Join("log", name)].confirmed }) {
			return u
		}
	}
	return nil
}

// mostlyDead returns the segment with the largest dead share if more than a quarter of the log is dead,
// otherwise nil. Less than one segment is not worth it: with retention, the oldest segment is always
// partly dead, and is soon freed without a copy.
func (e *Engine) mostlyDead(segments []*usage) (victim *usage) {
	var total, dead int64
	share := func(u *usage) float64 { return float64(u.dead()) / float64(u.Bytes) }
	for _, u := range segments {
		total += u.Bytes
		if u.dead() <= wal.StoreOverhead && u.IsStore() {
			continue // a copy would be as large
		}
		dead += u.dead()
		if share(u) > 0.25 && e.c.Mono() >= u.retry && (victim == nil || share(u) > share(victim)) {
			victim = u
		}
	}
	if dead > max(total/4, e.log.SegmentBytes()) || e.diskFull() {
		return victim
	}
	return nil
}

// merge extends a range of the victim over neighbouring store segments, up to limit bytes, so that a
// small topic that outlives many segments does not leave a file for each. A neighbour is at most twice
// as large as what it is merged with, so each batch is copied only a logarithmic number of times.
func (c *compaction) merge(r wal.GroupRange, segments []*usage, limit int64) wal.GroupRange {
	of := func(u *usage) wal.GroupRange { own, _ := u.Range(r.Group); return own }
	segments = slices.DeleteFunc(slices.Clone(segments), func(u *usage) bool { return of(u).Last == 0 })
	slices.SortStableFunc(segments, func(a, b *usage) int { return cmp.Compare(of(a).Last, of(b).Last) })
	at, bytes := slices.Index(segments, c.victim), c.victim.live[r.Group]
	for _, step := range []int{-1, 1} {
		for i := at + step; i >= 0 && i < len(segments); i += step {
			u := segments[i]
			if !u.IsStore() || u.live == nil || u.live[r.Group] > min(2*bytes, limit-bytes) {
				break
			}
			bytes += u.live[r.Group]
			c.change.Free = append(c.change.Free, u.Number)
			if planted.Bug != planted.MergedWithoutCopy {
				r.First, r.Last = min(r.First, of(u).First), max(r.Last, of(u).Last)
			}
		}
	}
	return r
}

// nextShard begins to copy the next range. After the last one, it plans to free the old segments.
func (e *Engine) nextShard(c *compaction) {
	if len(c.ranges) == 0 {
		e.reclaim.compaction = nil
		e.reclaim.changes = append(e.reclaim.changes, plannedChange{Change: c.change, compacted: true})
		return
	}
	r := c.ranges[0]
	c.ranges = c.ranges[1:]
	c.fetcher = fetcher{g: e.groups[r.Group], local: true, fetch: topics.Fetch{First: r.First, Last: r.Last}}
}

// compact does the next step of the running compaction.
func (e *Engine) compact() (busy bool, err error) {
	c := e.reclaim.compaction
	if c == nil {
		return false, nil
	}
	chunk, failed := e.poll(&c.fetcher)
	if chunk != nil {
		err = e.write(&c.fetcher, chunk)
	}
	switch {
	case err != nil || c.failures >= len(e.member.Nodes):
		c.abort()
		for _, s := range c.change.Add {
			s.Abort()
		}
		e.reclaim.compaction, c.victim.retry = nil, e.c.Mono()+compactionRetry
	case chunk != nil && !chunk.More:
		c.change.Add = append(c.change.Add, c.store)
		c.change.AsOf[c.store.Group] = max(c.change.AsOf[c.store.Group], c.asOf)
		e.nextShard(c)
	}
	return chunk != nil || failed, err
}
