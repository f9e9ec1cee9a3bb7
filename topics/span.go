package topics

import (
	"math"

	"github.com/wiber/wiber/topics/batch"
)

// Span makes a Publish stand for a range of offsets, of which only some have a message. The offset
// of the batch and its stamp are in Publish.Restored. The batch may have gaps, or be absent.
//
// With a Pass, the Publish is a copy: it replaces whole ranges of the partition (see Cleaning). Only
// the last of them may have survivors, and the copy has that range's stamp. With pass 0, the Publish
// appends a range from a backup, and only From and Count are used.
type Span struct {
	Pass uint32
	// Goal is the offset at which the pass ends. The first copy sets it, and the others repeat it.
	Goal uint64
	// From is the first offset of the range, and Count its length.
	From  uint64
	Count uint32
	// Replaced is the size that the replaced ranges have in the log.
	Replaced uint64
	// Term and Index name the entry that first stored the batch.
	Term, Index uint64
	// CopiedUS is the shard's elapsed time at the first copy of the batch.
	CopiedUS uint64
	// Thinned is set if this pass or an earlier one has removed records of the batch.
	Thinned bool
	// Tombstones is set if the batch has a tombstone.
	Tombstones bool
}

// spanBytes is the size of an encoded Span.
const spanBytes = 58

func (s *Span) fields(x *coder) {
	x.u32(&s.Pass, &s.Count)
	x.u64(&s.From, &s.Goal, &s.Replaced, &s.Term, &s.Index, &s.CopiedUS)
	x.bool(&s.Thinned)
	x.bool(&s.Tombstones)
}

func (s *Span) next() uint64 { return s.From + uint64(s.Count) }

// isCopy may be called on nil.
func (s *Span) isCopy() bool { return s != nil && s.Pass != 0 }

// validSpan is valid for a command with a Span.
func (p *Publish) validSpan() bool {
	s, m := p.Span, p.Restored
	if m == nil || s.Count == 0 || s.Pass > maxPass || s.From > math.MaxUint64-uint64(s.Count) || m.Offset > s.next() ||
		s.isCopy() && (p.HasID || p.HasProducer) || !s.isCopy() && m.Offset < s.From {
		return false
	}
	if len(p.Batch) == 0 {
		return !p.HasID
	}
	if !p.Batch.WholeWithGaps() {
		return false
	}
	_, kafka := p.Batch.Producer()
	offsets := uint64(p.Batch.Offsets())
	return !kafka && offsets <= s.next()-m.Offset && m.Offset+offsets > s.From
}

// records returns the number of records of a valid publish.
func (p *Publish) records() uint32 {
	if len(p.Batch) == 0 {
		return 0
	}
	return uint32(p.Batch.Count())
}

// kafkaProducer returns the producer fields of a valid publish's batch, if it has them.
func (p *Publish) kafkaProducer() (batch.Producer, bool) {
	if p.Span != nil {
		return batch.Producer{}, false
	}
	return p.Batch.Producer()
}

// offsets returns the number of offsets that the row of a valid publish counts.
func (p *Publish) offsets() uint32 {
	if p.Span != nil {
		return p.Span.Count
	}
	return uint32(p.Batch.Count())
}

// stream returns the stream that stores the publish.
func (p *Publish) stream() Stream {
	s := stream(p.UID, p.Partition)
	if p.Span != nil {
		return hidden(s, p.Span.Pass)
	}
	return s
}

// Level returns the lowest feature level at which a shard accepts the request.
func (r *Request) Level() Level {
	if r.Kind == KindPublish && len(r.Body) > publishFlagsAt && r.Body[publishFlagsAt]&flagSpan != 0 {
		return CompactionLevel
	}
	return r.Kind.Level()
}

// The copies of a pass form a hidden stream. Its uid is the topic's, with the number of the pass in
// the upper bits. A topic's uid is below 1<<uidBits, also after recoveries (see maxTracedUID).
const (
	uidBits = 36
	maxPass = 1<<(64-uidBits) - 1
)

// hidden returns the stream of a pass over a partition. Pass 0 is the partition's own stream.
func hidden(partition Stream, pass uint32) Stream {
	partition.UID |= uint64(pass) << uidBits
	return partition
}

// owner returns the partition to which a stream belongs.
func owner(s Stream) Stream {
	s.UID &= 1<<uidBits - 1
	return s
}
