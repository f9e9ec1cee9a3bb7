package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// cleaningReporter is an optional part of a Backend. Without it, no partition counts as compacted.
type cleaningReporter interface {
	Cleaning(s topics.Stream) topics.Cleaning
}

// bytesFrom estimates the size of a partition's messages from an offset below x.Next. Offsets are a
// measure of size only where compaction has not removed most of them.
func (s *Server) bytesFrom(p topics.Stream, x topics.Extent, offset uint64) int {
	from, bytes := x.First, x.Bytes
	if b, ok := s.backend.(cleaningReporter); ok {
		if c := b.Cleaning(p); c.Pass > 0 {
			from, bytes = c.FirstUncleaned(), c.Uncleaned()
		}
	}
	if offset < from {
		return int(x.Bytes)
	}
	return int(float64(x.Next-offset) / float64(x.Next-from) * float64(bytes))
}

// commitMarker returns a control batch that ends an empty transaction at an offset. Consumers move
// past it without delivering anything, so it takes them to the end of a partition that ends in a gap.
// An empty batch would do the same, but some clients cannot read one.
func commitMarker(offset uint64, epoch int32) topics.StoredBatch {
	const transactionalControl = 0x30 // attributes
	key := kmsg.ControlRecordKey{Type: kmsg.ControlRecordKeyTypeCommit}
	record := batch.Record{Key: key.AppendTo(nil), Value: new(kmsg.EndTxnMarker).AppendTo(nil), Timestamp: -1}
	var marker kmsg.RecordBatch
	_ = marker.ReadFrom(batch.AppendRecord(nil, &record)) // the batch is valid
	marker.Attributes = transactionalControl
	b := topics.StoredBatch{Batch: marker.AppendTo(nil)}
	batch.Batch(b.Batch).SetProducer(batch.Producer{Sequence: -1}) // also sets the checksum
	b.Base, b.Count, b.Term = offset, 1, uint64(epoch)
	return b
}
