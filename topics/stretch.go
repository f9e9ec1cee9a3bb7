package topics

import (
	"fmt"
	"slices"

	"github.com/wiber/wiber/topics/batch"
)

// maxRead is the maximum size of one read from the log. Two batches are fetched with a single read
// only if the gap between them is at most maxHole bytes.
const (
	maxRead = 1 << 20
	maxHole = 16 << 10
)

// split returns the positions of the commands of a stretch, each with its whole Range. The log must
// be pinned.
func (r *Reader) split(stretch Located) ([]Located, error) {
	if mostBatches(&stretch) == 1 {
		return []Located{stretch}, nil
	}
	batches, err := r.fetch([]Located{stretch}, false)
	found := make([]Located, len(batches))
	for i := range batches {
		from, next := batches[i].Range()
		found[i] = batches[i].Located
		found[i].Base, found[i].Count = from, uint32(next-from)
	}
	return found, err
}

// mostBatches returns an upper bound for the number of batches in a stretch.
func mostBatches(l *Located) int {
	if l.Len > stretchBytes {
		return 1
	}
	return int(min(l.Count, l.Len/(HeaderBytes+batch.HeaderBytes)))
}

// fetch reads the given stretches from the log and returns their batches. If down is set, the
// batches within each stretch are returned newest first.
func (r *Reader) fetch(found []Located, down bool) ([]StoredBatch, error) {
	most := 0
	for i := range found {
		most += mostBatches(&found[i])
	}
	batches := make([]StoredBatch, 0, most)
	err := r.each(found, func(l Located, commands []byte) error {
		n := len(batches)
		err := decodeStretch(commands, l, func(b StoredBatch) { batches = append(batches, b) })
		if down {
			slices.Reverse(batches[n:])
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return batches, nil
}

// each reads stretches and passes each one to decode. If decode returns an error, the stretch is
// reported as damaged. Stretches that lie close together in the log are fetched with a single read.
// If they fill less than half of the read buffer, they are copied out of it, so that the buffer can
// be freed.
func (r *Reader) each(found []Located, decode func(l Located, commands []byte) error) error {
	for i := 0; i < len(found); {
		n, lo, hi := neighbours(found[i:])
		buf := make([]byte, hi-lo)
		if err := r.log.ReadAt(buf, Pos{Segment: found[i].Pos.Segment, Offset: lo}); err != nil {
			return fmt.Errorf("read %d bytes at segment %d offset %d: %w", len(buf), found[i].Pos.Segment, lo, err)
		}
		used := 0
		for _, l := range found[i : i+n] {
			used += int(l.Len)
		}
		for _, l := range found[i : i+n] {
			at := l.Pos.Offset - lo
			commands := buf[at : at+int64(l.Len) : at+int64(l.Len)]
			if used < len(buf)/2 {
				commands = slices.Clone(commands)
			}
			if err := decode(l, commands); err != nil {
				return fmt.Errorf("offset %d of %v: %w", l.Base, l.Stream, &DamagedError{l.Pos, err})
			}
			i++
		}
	}
	return nil
}

// decodeStretch calls fn for each batch in the commands of a stretch. It verifies the checksums of
// the commands, and checks that the batches match the stretch's record in the index. After an
// error, the caller must discard the batches that fn has already received.
func decodeStretch(commands []byte, stretch Located, fn func(StoredBatch)) error {
	l := stretch // the position of the current batch
	for len(commands) > 0 {
		stored, rest, err := nextStored(commands)
		if err != nil {
			return err
		}
		if stored.stream() != l.Stream || stored.Span != nil && stored.Span.From != l.Base {
			return malformed("the batch does not match the index")
		}
		l.Count = stored.offsets()
		l.Len = uint32(len(commands) - len(rest))
		l.TS = stored.Stamp.TS
		b := StoredBatch{Located: l, Stamp: stored.Stamp, ClientTime: stored.ClientTime, Batch: stored.Batch}
		if stored.Span != nil {
			b.setSpan(&stored.Publish)
		}
		fn(b)
		l.Base += uint64(l.Count)
		l.Offset += int64(l.Len)
		l.Pos.Offset += int64(l.Len)
		commands = rest
	}
	if stretch.Count == 0 || l.Base != stretch.Next() || l.TS != stretch.TS {
		return malformed("the batch does not match the index")
	}
	return nil
}

// setSpan narrows the position of a command with a Span to its batch, and hides its stream.
func (b *StoredBatch) setSpan(p *Publish) {
	b.Span, b.UID = p.Span, p.UID
	if len(p.Batch) == 0 {
		b.Count, b.Batch = 0, nil
	} else {
		b.Base, b.Count = p.Restored.Offset, uint32(p.Batch.Offsets())
	}
	if p.Span.isCopy() {
		b.Term, b.Index = p.Span.Term, p.Span.Index
	}
}

// neighbours returns how many leading positions of found can be fetched with a single read, and the
// byte range of that read.
func neighbours(found []Located) (n int, lo, hi int64) {
	lo = found[0].Pos.Offset
	hi = lo + int64(found[0].Len)
	for n = 1; n < len(found); n++ {
		l := &found[n]
		start, end := l.Pos.Offset, l.Pos.Offset+int64(l.Len)
		if l.Pos.Segment != found[0].Pos.Segment || max(end, hi)-min(start, lo) > maxRead || start > hi+maxHole || end < lo-maxHole {
			break
		}
		lo, hi = min(lo, start), max(hi, end)
	}
	return n, lo, hi
}
