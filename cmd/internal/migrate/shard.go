package migrate

import (
	"errors"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// stream is a partition of a topic.
type stream struct {
	uid       uint64
	partition uint32
}

// storedFunc receives a batch that has been given offsets. b is valid during the call.
type storedFunc func(at stream, offset uint64, stamp wire.Stamp, b batch.Batch) error

// shard is the state machine that gives offsets to messages and recognises duplicates.
type shard struct {
	machine
	stored    storedFunc
	topics    map[uint64]shardTopic
	next      map[stream]uint64
	maxIDs    uint64
	ids       ids
	producers producers
}

type shardTopic struct {
	partitions uint32
	generation uint64
	window     uint64 // the dedup window in microseconds
}

func newShard(stored storedFunc) *shard {
	s := &shard{stored: stored, topics: map[uint64]shardTopic{}, next: map[stream]uint64{}, maxIDs: 1_000_000,
		ids: ids{known: map[[16]byte]id{}, bySecond: map[uint64]uint64{}}, producers: producers{known: map[producerKey]*producer{}}}
	s.machine = machine{origins: map[uint64]origin{}, execute: s.execute}
	return s
}

func (s *shard) execute(c *command) (res result, err error) {
	r := &c.body
	switch c.kind {
	case kindPublish:
		return s.publish(c)
	case kindConfigure:
		return s.configure(r), nil
	case kindDrop:
		return s.drop(r), nil
	case kindClock:
		return s.clock(r)
	case kindRefused:
		// That release hashed the fields even if the command was malformed.
		if res = (result{code: r.u8(), uid: r.u64(), partition: r.u32()}); !r.done() || res.code == codeOK {
			res.code = codeMalformed
		}
		return res, nil
	case kindLimits:
		if limit := r.u64(); r.done() && limit <= 1<<28 {
			s.maxIDs = limit
			return result{base: limit}, nil
		}
	}
	return malformed, nil
}

// publish is the body of a command that publishes a batch.
type publish struct {
	stream
	hasID, hasProducer bool
	id, producer       [16]byte
	epoch              uint32
	seq                uint64
	batch              batch.Batch
}

func readPublish(r *reader) (p publish, ok bool) {
	p.stream = stream{r.u64(), r.u32()}
	flags := r.u8()
	if p.hasID = flags&1 != 0; p.hasID {
		p.id = r.hash()
	}
	if p.hasProducer = flags&2 != 0; p.hasProducer {
		p.producer, p.epoch, p.seq = r.hash(), r.u32(), r.u64()
	}
	p.batch = r.rest
	return p, !r.failed && flags <= 3 && p.batch.Whole()
}

func (s *shard) publish(c *command) (result, error) {
	p, ok := readPublish(&c.body)
	if !ok {
		return malformed, nil
	}
	res := result{uid: p.uid, partition: p.partition, count: uint32(p.batch.Count())}
	t, ok := s.topics[p.uid]
	switch {
	case !ok:
		res.code = codeNoTopic
	case p.partition >= t.partitions:
		res.code = codeOutOfRange
	case p.hasProducer:
		s.producers.check(&p, s.elapsed, &res)
	}
	if res.code != codeOK || res.flags != 0 {
		return res, nil
	}
	res.base = s.next[p.stream]
	if p.hasID {
		s.ids.advance(s.elapsed)
		if first, known := s.ids.lookup(p.id, s.elapsed); known {
			res.flags, res.base = flagDuplicate, first
		} else if s.ids.live >= s.maxIDs {
			res.code, res.base = codeBusy, 0
			return res, nil
		} else if t.window > 0 {
			s.ids.insert(p.id, id{res.base, s.elapsed + min(t.window, 1<<60)})
		}
	}
	if p.hasProducer {
		s.producers.add(&p, res.base, s.elapsed)
	}
	if res.flags != 0 {
		return res, nil
	}
	s.next[p.stream] += uint64(res.count)
	return res, s.stored(p.stream, res.base, c.stamp, p.batch)
}

func (s *shard) configure(r *reader) result {
	uid, t := r.u64(), shardTopic{r.u32(), r.u64(), r.u64()}
	if !r.done() || t.partitions > maxPartitions {
		return malformed
	}
	res := result{uid: uid, base: t.generation, count: t.partitions}
	if old, ok := s.topics[uid]; !ok || old.generation < t.generation {
		s.topics[uid], res.effect = t, effectConfigured
	}
	return res
}

func (s *shard) drop(r *reader) result {
	uid := r.u64()
	if !r.done() {
		return malformed
	}
	t, ok := s.topics[uid]
	if !ok {
		return result{code: codeNoTopic, uid: uid}
	}
	delete(s.topics, uid)
	for p := range t.partitions {
		delete(s.next, stream{uid, p})
	}
	return result{effect: effectDeleted, uid: uid}
}

// clock compares the chain with the one that the leader had at an earlier index.
func (s *shard) clock(r *reader) (result, error) {
	leader := checkpoint{r.u64(), r.hash()}
	if !r.done() {
		return malformed, nil
	}
	if own := s.recent[leader.index%uint64(len(s.recent))]; own.index == leader.index && own.index != 0 && own != leader {
		return result{}, errors.New("the result differs from the one that the leader has recorded")
	}
	return result{base: leader.index}, nil
}
