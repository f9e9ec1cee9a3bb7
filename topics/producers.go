package topics

import (
	"container/list"
	"math"
	"sort"

	"github.com/wiber/wiber/member/sim/planted"
)

// rememberedSeqs is how many of a producer's newest numbers are remembered with their offsets.
const rememberedSeqs = 1000

// producerSilenceUS is the elapsed time after which a silent producer is forgotten.
const producerSilenceUS = 7 * 24 * 3600 * 1_000_000

// producersOf returns how many producers a shard remembers: 100,000 by default, which need about
// 30 MB.
func producersOf(dedupIDs uint64) int { return int(max(dedupIDs/10, 1)) }

// runsOf returns how many runs all producers can have together. It is enough for rememberedSeqs
// numbers of at least one producer.
func runsOf(dedupIDs uint64) int { return int(dedupIDs) + 4*rememberedSeqs }

// producerTable remembers the numbers of producers, for each partition separately. If there
// is no room for another producer, the one that was silent for longest is forgotten.
type producerTable struct {
	known map[producerKey]*producer
	order *list.List // of *producer, in the order of their last commands
	// heard is the time of the last command of any producer, and forgotten that of the last
	// producer that was forgotten.
	heard, forgotten uint64
	epochs           uint64             // the newest epoch of any producer; epochs are not reused
	runs             int                // of all producers
	long             *list.Element      // producers before it in order have at most one run; nil: all have
	changed          map[*producer]bool // since the last checkpoint
}

type producerKey struct {
	producer Hash
	stream   Stream
}

// producer is the state of a producer in one partition.
type producer struct {
	producerKey
	epoch  uint64 // 0: none was begun
	before uint64 // the last number before the epoch
	last   uint64 // its last number
	heard  uint64 // elapsed time of its last command, a microsecond later than any before
	runs   []run  // ascending; they contain the newest rememberedSeqs numbers, unless shortened
	place  *list.Element
}

// run is a range of numbers with consecutive offsets, or whose messages are elsewhere.
type run struct {
	seq, offset uint64
	count       uint32
}

// elsewhere is the offset of a run whose messages are in other partitions.
const elsewhere = math.MaxUint64

// seqVerdict is the result of checking a batch's numbers. The zero value means that they are
// new.
type seqVerdict struct {
	known    bool // the batch is a duplicate
	located  bool // offset is that of the duplicate
	offset   uint64
	code     Code   // if the numbers are refused
	expected uint64 // the next number, with code Gap
}

// check decides whether a batch with the numbers seq..seq+count-1 is new, a duplicate, or
// refused. A batch of which only a part is known is refused.
//
// Numbers from before the epoch are refused, because they may belong to new messages of a
// program that has started again at 1. The same applies to numbers without an epoch that are too
// old to be remembered.
func (t *producerTable) check(k producerKey, epoch, seq uint64, count uint32) seqVerdict {
	p := t.known[k]
	switch {
	case p == nil && epoch == 0 && seq == 1:
		return seqVerdict{}
	case p == nil:
		return seqVerdict{code: NoProducer}
	case epoch != p.epoch && planted.Bug != planted.EpochsIgnored:
		return seqVerdict{code: Fenced}
	}
	end := seq + uint64(count) - 1
	gap := seqVerdict{code: Gap, expected: p.last + 1}
	switch {
	case seq <= p.before || end < seq || seq <= p.last && end > p.last || seq > p.last+1:
		return gap
	case seq == p.last+1:
		return seqVerdict{}
	}
	v := seqVerdict{known: true}
	if seq+rememberedSeqs > p.last {
		v.offset, v.located = p.offset(seq)
	}
	if !v.located && epoch == 0 {
		return gap
	}
	v.located = v.located && v.offset != elsewhere
	return v
}

// begin begins a new epoch of a producer. It returns the epoch and the producer's next number.
func (t *producerTable) begin(k producerKey, now, dedupIDs uint64) (epoch, next uint64) {
	p := t.hear(k, now, dedupIDs)
	t.epochs++
	t.runs -= len(p.runs)
	p.epoch, p.before, p.runs = t.epochs, p.last, nil
	return p.epoch, p.last + 1
}

// offset returns the offset of a remembered number.
func (p *producer) offset(seq uint64) (uint64, bool) {
	i := sort.Search(len(p.runs), func(i int) bool { return p.runs[i].seq+uint64(p.runs[i].count) > seq })
	if i == len(p.runs) || p.runs[i].seq > seq {
		return 0, false
	}
	if r := p.runs[i]; r.offset != elsewhere {
		return r.offset + seq - r.seq, true
	}
	return elsewhere, true
}

// touch records a command of the producer.
func (t *producerTable) touch(p *producer, now uint64) {
	t.pass(p)
	t.order.MoveToBack(p.place)
	if t.long == nil {
		t.long = p.place
	}
	t.heard = max(now, t.heard+1)
	p.heard = t.heard
	t.changed[p] = true
}

// pass updates long before a producer is moved or removed.
func (t *producerTable) pass(p *producer) {
	if t.long == p.place {
		t.long = p.place.Next()
	}
}

// hear is touch for a producer that may be new. A new one replaces the one that was silent for
// longest, if there are too many.
func (t *producerTable) hear(k producerKey, now, dedupIDs uint64) *producer {
	p := t.known[k]
	if p == nil {
		for len(t.known) >= producersOf(dedupIDs) {
			t.forget(t.silent())
		}
		p = &producer{producerKey: k}
		t.insert(p)
	}
	t.touch(p, now)
	return p
}

// add records new numbers.
func (t *producerTable) add(k producerKey, seq, offset uint64, count uint32, now, dedupIDs uint64) {
	p := t.hear(k, now, dedupIDs)
	had := len(p.runs)
	p.last = seq + uint64(count) - 1
	if n := len(p.runs); n > 0 && p.runs[n-1].precedes(offset) && p.runs[n-1].count < 1<<30 {
		p.runs[n-1].count += count
	} else {
		p.runs = append(p.runs, run{seq: seq, offset: offset, count: count})
	}
	p.trim()
	t.runs += len(p.runs) - had
	t.shorten(runsOf(dedupIDs))
}

// precedes reports whether the run can be extended with a number that has this offset.
func (r run) precedes(offset uint64) bool {
	if r.offset == elsewhere || offset == elsewhere {
		return r.offset == offset
	}
	return r.offset+uint64(r.count) == offset
}

// trim removes runs without any of the newest numbers, when they are more than half, so that the
// cost of moving the others is amortised.
func (p *producer) trim() {
	if len(p.runs) < 8 || p.last < rememberedSeqs {
		return
	}
	oldest := p.last - rememberedSeqs + 1
	old := 0
	for half := len(p.runs) / 2; old <= half && p.runs[old].seq+uint64(p.runs[old].count) <= oldest; {
		old++
	}
	if old > len(p.runs)/2 {
		p.runs = append(p.runs[:0], p.runs[old:]...)
	}
}

// shorten reduces producers to their newest run, beginning with those that were silent for
// longest, until there are at most so many runs.
func (t *producerTable) shorten(most int) {
	for ; t.runs > most && t.long != nil; t.long = t.long.Next() {
		p := t.long.Value.(*producer)
		if n := len(p.runs); n > 1 {
			p.runs = []run{p.runs[n-1]}
			t.runs -= n - 1
			t.changed[p] = true
		}
	}
}

// insert adds a producer as the one that was heard last.
func (t *producerTable) insert(p *producer) {
	t.known[p.producerKey] = p
	t.runs += len(p.runs)
	p.place = t.order.PushBack(p)
	if t.long == nil {
		t.long = p.place
	}
}

// silent returns the producer that was silent for longest, nil if there is none.
func (t *producerTable) silent() *producer {
	if e := t.order.Front(); e != nil {
		return e.Value.(*producer)
	}
	return nil
}

func (t *producerTable) forget(p *producer) {
	t.pass(p)
	t.order.Remove(p.place)
	t.forgotten = p.heard
	t.runs -= len(p.runs)
	delete(t.known, p.producerKey)
	delete(t.changed, p)
}

// advance forgets the producers that were silent for too long.
func (t *producerTable) advance(now uint64) {
	for p := t.silent(); p != nil && now >= p.heard+producerSilenceUS; p = t.silent() {
		t.forget(p)
	}
}
