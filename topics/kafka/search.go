package kafka

import (
	"context"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// The producer sets the timestamps of records, but the index has only the stamps that the leader
// assigned. So the index can only give an offset at which to start, and a search reads the log from
// there. Little has to be read unless the producer's timestamps are far from the leader's stamps.

const (
	// maxSearches limits how many searches by time may run at once.
	maxSearches = 2
	// searchBytes is how much a search by time reads at once.
	searchBytes = 256 << 10
)

// timedOffset is the offset and the timestamp of a record.
type timedOffset struct{ offset, ms int64 }

var noRecord = timedOffset{-1, -1}

// findTime returns the first record whose timestamp is ms or later, or noRecord.
func (s *Server) findTime(ctx context.Context, p ledPartition, ms int64) (timedOffset, error) {
	found := noRecord
	err := s.search(ctx, p, p.First, ms, func(r timedOffset) bool {
		found = r
		return false
	})
	return found, err
}

// findHighestTime returns the first record that has the highest timestamp, or noRecord if no record
// has a timestamp. The timestamp at the last offset is a lower bound that usually rules out most of the log.
func (s *Server) findHighestTime(ctx context.Context, p ledPartition) (timedOffset, error) {
	found := noRecord
	keepHighest := func(r timedOffset) bool {
		if r.ms > found.ms || r.ms == found.ms && r.offset < found.offset {
			found = r
		}
		return true
	}
	err := s.search(ctx, p, p.Next-1, 0, keepHighest)
	if err == nil {
		err = s.search(ctx, p, p.First, max(found.ms, 0), keepHighest)
	}
	return found, err
}

// search calls visit for the records from an offset to p.Next whose timestamp is ms or later, until
// visit returns false.
func (s *Server) search(ctx context.Context, p ledPartition, from uint64, ms int64, visit func(timedOffset) bool) error {
	if err := ctx.Err(); err != nil { // earlier searches in the same request have used up the timeout
		return err
	}
	if _, err := s.searches.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.searches.Release(1)
	start, err := s.backend.SeekClientTime(p.stream, uint64(ms))
	for from = max(from, start); err == nil && from < p.Next; {
		if err := ctx.Err(); err != nil {
			return err
		}
		var batches []topics.StoredBatch
		if batches, err = s.backend.Read(p.stream, from, searchBytes); len(batches) == 0 {
			break
		}
		for i := range batches {
			if more, err := s.searchBatch(ctx, &batches[i], from, ms, visit); !more || err != nil {
				return err
			}
		}
		from = batches[len(batches)-1].Next()
	}
	return err
}

// searchBatch is search for one batch, and reports whether to continue. If the records cannot be
// decoded, the first one counts as having the header's highest timestamp.
func (s *Server) searchBatch(ctx context.Context, b *topics.StoredBatch, from uint64, ms int64, visit func(timedOffset) bool) (more bool, err error) {
	records := batch.Batch(b.Batch)
	if records.Before(ms) {
		return true, nil
	}
	memory := s.sending.NewLease()
	defer memory.Release()
	it := batch.IterateReserved(records, batch.MaxUnpackedBytes, func(bytes int) bool {
		if err = memory.Grow(ctx, int64(len(records)+bytes)); err == nil {
			s.sending.MakeRoom(bytes)
		}
		return err == nil
	})
	for it.Next() {
		r := it.Record()
		if at := b.Base + uint64(r.OffsetDelta); at >= from && r.Timestamp >= ms && !visit(timedOffset{int64(at), r.Timestamp}) {
			return false, nil
		}
	}
	return err == nil && (it.Err() == nil || visit(timedOffset{int64(max(b.Base, from)), records.MaxTimestamp()})), err
}
