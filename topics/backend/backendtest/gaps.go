package backendtest

import (
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// Compact removes the messages of a partition for whose offsets keep returns false, as key
// compaction does. The first and the next offset stay the same. keep must not use the Fake.
func (f *Fake) Compact(topic string, partition uint32, keep func(offset uint64) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.partitionLocked(topic, partition)
	var copies []topics.StoredBatch
	for _, b := range p.batches {
		kept, err := batch.Keep(b.Batch, func(r *batch.Record) bool {
			offset := b.Base + uint64(r.OffsetDelta)
			return offset >= p.first && keep(offset)
		})
		if err != nil {
			panic(err)
		}
		if kept != nil {
			b.Batch, b.Count = kept, uint32(kept.Offsets())
			copies = append(copies, b)
		}
	}
	p.batches = copies
	c := &p.cleaning
	c.Pass, c.Goal, c.Cursor, c.Cleaned, c.GapsBelow = c.Pass+1, p.next, p.next, c.Goal, p.next
}

// Skip adds a gap of n offsets to the end of a partition, as a restore does.
func (f *Fake) Skip(topic string, partition uint32, n uint64) {
	f.mu.Lock()
	s := f.topics[topic].Stream(partition)
	p := f.parts[s]
	p.next += n
	p.cleaning.GapsBelow = p.next
	f.mu.Unlock()
	f.wakeStream(s)
}

// Cleaning returns the state of a partition's key compaction. Each call of Compact is a whole pass.
func (f *Fake) Cleaning(s topics.Stream) topics.Cleaning {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := f.parts[s]
	if p == nil {
		return topics.Cleaning{}
	}
	c := p.cleaning
	c.Extent = p.extent()
	for _, b := range p.batches {
		if b.Base < c.Goal {
			c.CopyBytes += uint64(len(b.Batch))
		}
	}
	return c
}
