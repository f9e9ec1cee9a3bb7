package storage

import (
	"cmp"
	"slices"

	"github.com/wiber/wiber/raftnode/wal"
)

// A replica that is fetching batches may get the same entries from a new leader instead. Its store
// segments then repeat batches of its log, and both count as live. The ranges of entries reveal
// that, but do not prove that either segment has all batches. So both are compacted, into copies
// that do not overlap.

// overlapping returns a segment and those that repeat its batches, or nil. The repeated bytes must
// exceed an eighth of the largest of them.
func (k *Keeper) overlapping(segments []*usage) []*usage {
	if k.DiskFull() {
		return nil
	}
	repeated, others := map[*usage]int64{}, map[*usage][]*usage{}
	note := func(u, other *usage, bytes int64) {
		if repeated[u] += bytes; !slices.Contains(others[u], other) {
			others[u] = append(others[u], other)
		}
	}
	for _, g := range k.shards {
		var parts []part
		for _, u := range segments {
			r, _ := u.Range(uint64(g.id))
			if u.live[r.Group] > 0 && r.Last > 0 && !u.damaged && k.c.Mono() >= u.retry && g.catchUp == nil && !g.lookout.covers(r) {
				parts = append(parts, part{u, r})
			}
		}
		slices.SortStableFunc(parts, func(a, b part) int { return cmp.Compare(a.First, b.First) })
		for i, a := range parts {
			for _, b := range parts[i+1:] {
				if b.First > a.Last {
					break
				}
				if a.in.IsStore() || b.in.IsStore() { // two segments of the log overlap only in replaced entries
					entries := min(a.Last, b.Last) + 1 - b.First
					bytes := min(a.bytesOf(entries), b.bytesOf(entries))
					note(a.in, b.in, bytes)
					note(b.in, a.in, bytes)
				}
			}
		}
	}
	for _, u := range segments {
		bytes := u.Bytes
		for _, o := range others[u] {
			bytes = max(bytes, o.Bytes)
		}
		if repeated[u] > bytes/8 {
			return append(others[u], u)
		}
	}
	return nil
}

// part is a group's share of a segment.
type part struct {
	in *usage
	wal.GroupRange
}

// bytesOf estimates the live bytes of some of the part's entries.
func (p part) bytesOf(entries uint64) int64 {
	return int64(float64(p.in.live[p.Group]) * float64(entries) / float64(p.Last+1-p.First))
}

// disjoint shortens or drops the spans whose entries are in others. All spans must be copied.
func disjoint(spans []span) (list []span) {
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.First, b.First) })
	for _, s := range spans {
		if n := len(list); n > 0 && list[n-1].ahead == s.ahead {
			previous := &list[n-1]
			if s.Last <= previous.Last {
				previous.merged = append(previous.merged, s.merged...)
				continue
			}
			s.First = max(s.First, previous.Last+1)
		}
		list = append(list, s)
	}
	return list
}
