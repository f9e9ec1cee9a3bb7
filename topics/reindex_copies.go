package topics

import (
	"cmp"
	"fmt"

	"github.com/wiber/wiber/raftnode/wal"
)

// look sets p.Extent, and returns the beginning of a gap at the first live offset.
func (p *lostPartition) look(b *Broker) gap {
	l, ok := b.legOf(p.Stream)
	if !ok {
		return gap{}
	}
	part := b.partitions[owner(p.Stream)]
	if p.Extent = part.Extent; l.first == part.First {
		p.Next = l.next
		return gap{from: l.first}
	}
	// A copy has the stamp of the last batch that it replaces, so uncleaned batches are newer.
	p.Extent = Extent{First: l.first, Next: l.next}
	return gap{from: l.first, after: max(part.passes.current.newest, part.passes.previous.newest)}
}

// appendPlaced appends the commands whose rows were salvaged.
func (p *lostPartition) appendPlaced(covers []wal.Cover) []wal.Cover {
	for i := range p.commands {
		if l := &p.commands[i]; l.placed {
			covers = append(covers, wal.Cover{First: l.base, Next: l.next(), LastTerm: l.term})
		}
	}
	return covers
}

// fillCopies is fill for a hidden stream. A copy has its offsets, so the only question is which
// copies Apply has accepted. At each cursor, that is the first one that arrived there.
func (p *lostPartition) fillCopies(g gap) error {
	// The gap may begin inside a copy. If several have that offset, a trim has voided the lower ones.
	start := -1
	for i := range p.commands {
		if l := &p.commands[i]; l.base <= g.from && g.from < l.next() && (start < 0 || l.base > p.commands[start].base) {
			start = i
		}
	}
	next := g.from
	for i := max(start, 0); i < len(p.commands); i++ {
		if l := &p.commands[i]; i == start || l.base == next && next < g.until {
			g.term = cmp.Or(l.term, g.term, 1)
			l.placed, l.stored, l.term, next = true, true, g.term, l.next()
			p.out.Inferred = p.out.Inferred || l.index == 0
		}
	}
	if next != g.until {
		return fmt.Errorf("the copies from offset %d end at %d, not at %d", g.from, next, g.until)
	}
	for i := range p.commands {
		l := &p.commands[i]
		rival := !l.placed && l.base < g.until && l.next() > g.from
		p.out.Inferred = p.out.Inferred || rival
	}
	return nil
}
