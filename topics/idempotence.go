package topics

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics/batch"
)

// This file deduplicates the batches of Kafka's idempotent producers (KIP-98). These producers are
// kept in a producerTable of their own, Broker.batchers, because their rules differ from those of
// Wiber's own producers, which identify themselves by a name. A Kafka producer's sequence numbers
// start at 0 and wrap at 2^31, and the client chooses the epoch. Only its last five batches are
// remembered, each as one element of producer.runs.

// rememberedBatches is the number of batches that a Kafka producer may have in flight.
const rememberedBatches = 5

// earlySequences is the most records that a producer can have in flight. A producer that sends a
// batch with this sequence number or a higher one must therefore already have received the answer
// to its first batch.
const earlySequences = rememberedBatches * batch.MaxRecords

// publishOnce stores a batch that has a Kafka producer id, unless the batch is a duplicate or is
// out of order.
func (b *Broker) publishOnce(e *Entry, c *Command, p *Publish, id batch.Producer, r *Result) {
	key := producerKey{stream: stream(p.UID, p.Partition)}
	binary.BigEndian.PutUint64(key.producer[:], uint64(id.ID))
	v := b.batchers.checkBatch(key, id, r.Count)
	if b.batchers.known[key] == nil && b.mayStartLate(p, id) {
		v = seqVerdict{}
	}
	switch {
	case v.known:
		r.Duplicate, r.Offset = true, v.offset
		b.batchers.touch(b.batchers.known[key], b.elapsed)
	case v.code != OK:
		r.Code, r.Expected = v.code, v.expected
	default:
		b.store(e, c, p, r)
		b.batchers.addBatch(b.batchers.hear(key, b.elapsed, b.dedupIDs), id, r.Offset, r.Count)
	}
}

// mayStartLate reports whether to accept a batch from an unknown producer although the batch's
// sequence number is not 0. Normally such a batch is refused, because it has probably overtaken the
// producer's first batch. It is accepted if the shard may have known the producer and forgotten it,
// if the producer may have written to an earlier topic of the same name, or if the sequence number is
// so high that the producer must have been running for a while. If p.Follows is set, an earlier batch
// of the producer is still unanswered, so the batch is refused even in these cases.
func (b *Broker) mayStartLate(p *Publish, id batch.Producer) bool {
	_, next := b.Offsets(stream(p.UID, p.Partition))
	mayBeForgotten := next > 0 && b.batchers.forgotten != 0
	return !p.Follows && (mayBeForgotten || p.Recreated || id.Sequence >= earlySequences)
}

// KafkaProducer is what a partition remembers about an idempotent Kafka producer.
type KafkaProducer struct {
	Stream
	ID           int64
	Epoch        int16
	LastSequence int32
	// HeardTS is about the time of the producer's last batch, in microseconds. It is too late by any
	// time for which the shard has since been without a leader.
	HeardTS uint64
}

// KafkaProducers returns the Kafka producers of the wanted partitions, in no particular order. It
// takes time in proportion to all producers of the shard.
func (b *Broker) KafkaProducers(wanted func(Stream) bool) (found []KafkaProducer) {
	for key, p := range b.batchers.known {
		if wanted(key.stream) {
			silence := b.elapsed - min(p.heard, b.elapsed)
			found = append(found, KafkaProducer{
				Stream: key.stream, ID: int64(binary.BigEndian.Uint64(key.producer[:])), Epoch: int16(p.epoch), LastSequence: int32(p.last),
				HeardTS: b.last.TS - min(silence, b.last.TS),
			})
		}
	}
	return found
}

// checkBatch decides whether a batch is new, a duplicate, or refused.
func (t *producerTable) checkBatch(k producerKey, id batch.Producer, count uint32) seqVerdict {
	p, seq, epoch := t.known[k], uint64(id.Sequence), uint64(id.Epoch)
	expected := uint64(0)
	switch {
	case p == nil || epoch > p.epoch:
	case epoch < p.epoch:
		return seqVerdict{code: Fenced}
	default:
		for _, r := range p.runs {
			if r.seq == seq && r.count == count {
				return seqVerdict{known: true, offset: r.offset}
			}
		}
		expected = (p.last + 1) & math.MaxInt32
	}
	if seq != expected && planted.Bug != planted.FollowsIgnored {
		return seqVerdict{code: Gap, expected: expected}
	}
	return seqVerdict{}
}

// addBatch records that a producer's batch was stored at offset.
func (t *producerTable) addBatch(p *producer, id batch.Producer, offset uint64, count uint32) {
	t.runs -= len(p.runs)
	if epoch := uint64(id.Epoch); epoch != p.epoch {
		p.epoch, p.runs = epoch, nil
	}
	if len(p.runs) == rememberedBatches || planted.Bug == planted.OnlyLastBatch && len(p.runs) > 0 {
		p.runs = slices.Delete(p.runs, 0, 1)
	}
	p.runs = append(p.runs, run{seq: uint64(id.Sequence), offset: offset, count: count})
	p.last = (uint64(id.Sequence) + uint64(count) - 1) & math.MaxInt32
	t.runs += len(p.runs)
}
