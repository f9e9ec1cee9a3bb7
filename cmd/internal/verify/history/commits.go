package history

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
)

// checkCommits checks that each lookup returned the offset of a commit that may have been the
// latest. Offsets alone do not tell, because a group may commit a lower offset after a rebalance.
func (c *checker) checkCommits() {
	type position struct {
		partition int
		offset    int64
	}
	sources := map[position][]*Commit{}
	acknowledged := map[int][]*Commit{}
	for i := range c.Commits {
		commit := &c.Commits[i]
		if commit.Outcome != Refused {
			at := position{commit.Partition, commit.Offset}
			sources[at] = append(sources[at], commit)
		}
		if commit.Outcome == Acknowledged {
			acknowledged[commit.Partition] = append(acknowledged[commit.Partition], commit)
		}
	}
	for _, list := range acknowledged {
		slices.SortFunc(list, func(a, b *Commit) int { return cmp.Compare(a.End, b.End) })
	}
	for i := range c.Lookups {
		l := &c.Lookups[i]
		var last *Commit // the last one that was acknowledged before the lookup
		list := acknowledged[l.Partition]
		if n := sort.Search(len(list), func(i int) bool { return list[i].End >= l.Start }); n > 0 {
			last = list[n-1]
		}
		explains := func(s *Commit) bool {
			return s.Start <= l.End && (last == nil || s.Outcome == Unknown || s.End >= last.Start)
		}
		if l.Offset == -1 && last == nil || slices.ContainsFunc(sources[position{l.Partition, l.Offset}], explains) {
			continue
		}
		c.report(LostCommit, l.End, func() (string, []Operation) {
			lookup := Operation{l.Span, c.Clients[l.Client].Name, fmt.Sprintf("read the committed offset of partition %d: %d", l.Partition, l.Offset)}
			text := fmt.Sprintf("the group's offset in partition %d is %d", l.Partition, l.Offset)
			if l.Offset == -1 {
				text = fmt.Sprintf("the group has no offset in partition %d", l.Partition)
			}
			if last == nil {
				return text + ", which was never committed", []Operation{lookup}
			}
			return fmt.Sprintf("%s, although the commit of %d had been acknowledged", text, last.Offset), []Operation{c.commit(last), lookup}
		})
	}
}
