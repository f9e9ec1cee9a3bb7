package topics

import (
	"fmt"
	"math"
	"slices"

	"github.com/wiber/wiber/topics/wire"
)

// model is a simplified Broker, with which tests compute the results that they expect from the real
// one. It keeps all stored messages, and all sequence numbers of all producers.
type model struct {
	topics    map[uint64]configure
	written   []modelBatch
	producers map[string]*modelProducer // the key is made of the producer's name hash and the stream
	heard     []string                  // the keys of producers, least recently active first
	epochs    uint64
	dedupIDs  int
}

// elapsed returns the elapsed time of a log.
func elapsed(log []Entry) (us uint64) {
	for _, e := range log {
		us += Commands(e.Data).Passed
	}
	return us
}

type modelBatch struct {
	stream Stream
	base   uint64
	count  uint32
	id     Hash
	hasID  bool // set if the batch has an id that is still remembered
	expiry uint64
}

type modelProducer struct {
	epoch, before, last uint64
	offsets             map[uint64]uint64 // maps each sequence number of the current epoch to its offset
	heard               uint64
}

func newModel() *model {
	return &model{topics: map[uint64]configure{}, producers: map[string]*modelProducer{}, dedupIDs: defaultDedupIDs}
}

func (m *model) next(s Stream) (next uint64) {
	for _, w := range m.written {
		if w.stream == s {
			next = w.base + uint64(w.count)
		}
	}
	return next
}

// publish returns the result that a Broker should give for a publish at elapsed time ts. The stamp,
// term and index of the result are not set.
func (m *model) publish(p Publish, count uint32, ts uint64) (r Result) {
	s := stream(p.UID, p.Partition)
	r.UID, r.Partition, r.Count = s.UID, s.Partition, count
	t, ok := m.topics[p.UID]
	if !ok {
		r.Code = NoTopic
		return r
	}
	if p.Partition >= t.Partitions {
		r.Code = OutOfRange
		return r
	}
	key := fmt.Sprint(p.Producer, s)
	base, known := m.byID(p)
	if p.HasProducer {
		if r = m.number(r, key, p, ts); r.Code != OK {
			return r
		}
		if r.Duplicate && known {
			r.Offset, r.NoOffset = base, false
		}
		if r.ByID = r.Duplicate && known; r.Duplicate {
			m.hear(key, ts)
			return r
		}
	}
	w := modelBatch{stream: s, base: m.next(s), count: count}
	switch {
	case known:
		r.Duplicate, r.ByID, r.Offset = true, true, base
	case p.HasID && t.DedupWindowUS > 0 && !m.room(ts):
		r.Code = Busy
		return r
	default:
		if p.HasID && t.DedupWindowUS > 0 {
			w.id, w.hasID, w.expiry = p.ID, true, ts+t.DedupWindowUS
		}
		m.written = append(m.written, w)
		r.Offset = w.base
	}
	if p.HasProducer {
		q := m.hear(key, ts)
		for i := range uint64(count) {
			q.last = p.Seq + i
			q.offsets[q.last] = r.Offset + i
		}
	}
	return r
}

// number checks the epoch and sequence numbers of a publish against the producer's state. It
// returns r, updated if the publish is refused or is a duplicate.
func (m *model) number(r Result, key string, p Publish, ts uint64) Result {
	q := m.producers[key]
	if q != nil && ts-q.heard >= producerSilenceUS {
		q = nil
	}
	end := p.Seq + uint64(r.Count) - 1
	switch {
	case q == nil && (p.Epoch != 0 || p.Seq != 1):
		r.Code = NoProducer
	case q == nil:
	case q.epoch != p.Epoch:
		r.Code = Fenced
	case p.Seq <= q.before, p.Seq > q.last+1, p.Seq <= q.last && end > q.last:
		r.Code, r.Expected = Gap, q.last+1
	case p.Seq <= q.last:
		if p.Seq+rememberedSeqs > q.last {
			r.Duplicate, r.Offset = true, q.offsets[p.Seq]
		} else if p.Epoch == 0 {
			r.Code, r.Expected = Gap, q.last+1
		} else {
			r.Duplicate, r.NoOffset = true, true
		}
	}
	return r
}

// begin starts a new epoch for the producer of p, and returns the result that a Broker should give.
func (m *model) begin(p Publish, ts uint64) Result {
	s := stream(p.UID, p.Partition)
	q := m.hear(fmt.Sprint(p.Producer, s), ts)
	m.epochs++
	q.epoch, q.before, q.offsets = m.epochs, q.last, map[uint64]uint64{}
	return Result{UID: s.UID, Partition: s.Partition, Expected: q.last + 1, Ack: wire.Ack{Offset: q.epoch}}
}

// byID returns the offset of the first message with the same id as p, if that id is still
// remembered.
func (m *model) byID(p Publish) (base uint64, ok bool) {
	for _, o := range m.written {
		if p.HasID && o.hasID && o.id == p.ID {
			return o.base, true
		}
	}
	return 0, false
}

// room forgets ids until there is room for a new one, starting with those whose windows ended
// first. It returns false if the remaining ids are all inside their windows.
func (m *model) room(ts uint64) bool {
	for {
		remembered, first := 0, uint64(math.MaxUint64)
		for _, w := range m.written {
			if w.hasID {
				remembered, first = remembered+1, min(first, w.expiry/1e6)
			}
		}
		if remembered < m.dedupIDs {
			return true
		}
		if first >= ts/1e6 {
			return false
		}
		for i := range m.written {
			if w := &m.written[i]; w.expiry/1e6 == first {
				w.hasID = false
			}
		}
	}
}

// hear records that a producer was active at elapsed time ts, and returns the producer. If the
// producer is new and there is no room for it, the least recently active one is forgotten.
func (m *model) hear(key string, ts uint64) *modelProducer {
	for name, q := range m.producers {
		if ts-q.heard >= producerSilenceUS {
			m.forget(name)
		}
	}
	if m.producers[key] == nil {
		for len(m.heard) >= max(m.dedupIDs/10, 1) {
			m.forget(m.heard[0])
		}
		m.producers[key] = &modelProducer{offsets: map[uint64]uint64{}}
	}
	m.heard = append(slices.DeleteFunc(m.heard, func(k string) bool { return k == key }), key)
	m.producers[key].heard = ts
	return m.producers[key]
}

func (m *model) forget(key string) {
	delete(m.producers, key)
	m.heard = slices.DeleteFunc(m.heard, func(k string) bool { return k == key })
}
