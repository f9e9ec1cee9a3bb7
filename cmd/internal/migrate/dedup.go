package migrate

import "maps"

const second = 1_000_000 // microseconds

// ids are the ids of messages within their dedup windows. An id counts against the shard's limit
// until the end of the second in which it expires.
type ids struct {
	known    map[[16]byte]id
	bySecond map[uint64]uint64 // how many ids expire in each second
	live     uint64            // the sum of bySecond
	second   uint64            // the current second
}

type id struct{ offset, expiry uint64 }

func (t *ids) advance(now uint64) {
	if now/second == t.second {
		return
	}
	if skipped := now/second - t.second; skipped <= uint64(len(t.bySecond)) {
		for i := range skipped {
			t.expire(t.second + i)
		}
	} else {
		for s := range t.bySecond {
			if s < now/second {
				t.expire(s)
			}
		}
	}
	t.second = now / second
	if uint64(len(t.known)) > 2*t.live+1024 {
		maps.DeleteFunc(t.known, func(_ [16]byte, v id) bool { return v.expiry/second < t.second })
	}
}

func (t *ids) expire(second uint64) {
	t.live -= t.bySecond[second]
	delete(t.bySecond, second)
}

func (t *ids) lookup(hash [16]byte, now uint64) (offset uint64, ok bool) {
	v := t.known[hash]
	return v.offset, v.expiry > now
}

func (t *ids) insert(hash [16]byte, v id) {
	if old, ok := t.known[hash]; ok && old.expiry/second >= t.second {
		t.bySecond[old.expiry/second]--
		t.live--
	}
	t.known[hash] = v
	t.bySecond[v.expiry/second]++
	t.live++
}

const (
	// producerSilence is the time after which a producer that has sent nothing is forgotten.
	producerSilence = 7 * 24 * 3600 * second
	// rememberedSeqs is how many of a producer's numbers are remembered with their offsets.
	rememberedSeqs = 1000
)

// producers are the publishers that number their messages.
type producers struct {
	known   map[producerKey]*producer
	sweepAt uint64
}

type producerKey struct {
	name [16]byte
	stream
}

type producer struct {
	epoch       uint32
	last, heard uint64
	runs        []seqRun // they cover at least the newest rememberedSeqs numbers
}

// seqRun says that the numbers from seq on have the offsets from offset on, up to the next run.
type seqRun struct{ seq, offset uint64 }

// find returns the state of a batch's producer, or nil if the batch must begin a new sequence.
func (t *producers) find(p *publish, now uint64) *producer {
	if now >= t.sweepAt {
		t.sweepAt = now + producerSilence
		maps.DeleteFunc(t.known, func(_ producerKey, v *producer) bool { return now-v.heard >= producerSilence })
	}
	from := t.known[producerKey{p.producer, p.stream}]
	if from == nil || now-from.heard >= producerSilence || p.epoch > from.epoch {
		return nil
	}
	return from
}

// check changes res if a batch is a duplicate or out of order.
func (t *producers) check(p *publish, now uint64, res *result) {
	from, end := t.find(p, now), p.seq+uint64(res.count)-1
	switch {
	case from == nil && p.seq == 1, from != nil && p.epoch == from.epoch && p.seq == from.last+1:
	case from == nil || p.epoch < from.epoch || p.seq == 0 || end < p.seq || end > from.last:
		res.code = codeGap
	default:
		from.heard, res.flags = now, flagDuplicate|flagNoOffset
		for _, r := range from.runs {
			if r.seq <= p.seq && p.seq+rememberedSeqs > from.last {
				res.flags, res.base = flagDuplicate, r.offset+p.seq-r.seq
			}
		}
	}
}

func (t *producers) add(p *publish, offset, now uint64) {
	from := t.find(p, now)
	if from == nil {
		from = &producer{epoch: p.epoch}
		t.known[producerKey{p.producer, p.stream}] = from
	}
	from.last, from.heard = p.seq+uint64(p.batch.Count())-1, now
	if n := len(from.runs); n == 0 || from.runs[n-1].offset+p.seq-from.runs[n-1].seq != offset {
		from.runs = append(from.runs, seqRun{p.seq, offset})
	}
	for len(from.runs) > 1 && from.runs[1].seq+rememberedSeqs <= from.last {
		from.runs = from.runs[1:]
	}
}
