package topics

import "fmt"

// OffsetAt finds a stream's first batch with a timestamp of ts or later, and returns the offset at
// which that batch begins, or an offset in the gap before it. If there is no such batch, it returns
// the stream's next offset, or an offset in a gap at its end. It never returns less than the stream's
// first offset.
func (r *Reader) OffsetAt(s Stream, ts uint64) (uint64, error) {
	r.log.Pin()
	defer r.log.Unpin()
	offset, err := r.stretchAt(s, ts)
	if err != nil {
		return 0, err
	}
	found, _, err := r.locate(s, offset, 1)
	if err != nil || len(found) == 0 || found[0].TS < ts {
		return offset, err
	}
	batches, err := r.split(found[0])
	for _, b := range batches {
		if b.TS < ts {
			offset = max(offset, b.Next())
		}
	}
	return offset, err
}

// stretchAt is like OffsetAt, but returns the offset at which the batch's whole stretch begins.
func (r *Reader) stretchAt(s Stream, ts uint64) (offset uint64, err error) {
	r.mu.Lock()
	legs := r.broker.findTime(s, ts)
	r.mu.Unlock()
	for _, m := range legs {
		if offset = m.offset; !m.certain {
			// Search the index files. They hold the positions of the older batches, including any
			// positions that were dropped from memory after the lock was released above.
			old, _, ok, err := r.log.FindTime(m.Stream, ts)
			if err != nil {
				return 0, fmt.Errorf("find stamp %d of %v: %w", ts, m.Stream, err)
			}
			if ok {
				offset = max(min(old.Base, offset), m.first)
			}
		}
		if offset < m.next {
			break
		}
	}
	return offset, nil
}

// timeLookup is the result of a search by time in the memory of one leg.
type timeLookup struct {
	legView
	offset  uint64 // where the first matching stretch in memory begins; equals next if none matches
	certain bool   // set if no index file can contain an earlier match
}

// findTime returns a timeLookup for each leg of a partition.
func (b *Broker) findTime(s Stream, ts uint64) (legs []timeLookup) {
	p := b.partitions[s]
	if p == nil {
		return nil
	}
	for _, l := range p.legs() {
		if l.stream == nil {
			continue
		}
		m := timeLookup{legView: p.view(l), offset: l.next, certain: l.first == l.next}
		if oldest, ok := b.hot.oldest(l.stream); ok && !m.certain {
			base, found := b.hot.findTime(l.stream, ts)
			if found {
				m.offset = max(base, l.first)
			}
			m.certain = !found || base > oldest || oldest <= l.first
		}
		legs = append(legs, m)
	}
	return legs
}
