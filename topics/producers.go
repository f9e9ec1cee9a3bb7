package topics

import (
	"container/list"
	"math"
	"sort"

	"github.com/wiber/wiber/member/sim/planted"
)

// rememberedSeqs limits what a shard remembers about a producer: it keeps the offsets of this many
// of the producer's newest sequence numbers.
const rememberedSeqs = 1000

// producerSilenceUS is how long a producer is remembered after its last command, in microseconds of
// the shard's elapsed time.
const producerSilenceUS = 7 * 24 * 3600 * 1_000_000

// producersOf returns the maximum number of producers that a shard remembers, given the cluster's
// setting dedupIds. With the default setting that is 100,000 producers, which need about 30 MB.
func producersOf(dedupIDs uint64) int { return int(max(dedupIDs/10, 1)) }

// runsOf returns the maximum number of runs that a shard keeps for all its producers together. A
// run is a range of sequence numbers with their offsets (see the type run). The maximum is always
// high enough for a single producer to keep all its rememberedSeqs offsets.
func runsOf(dedupIDs uint64) int { return int(dedupIDs) + 4*rememberedSeqs }

// producerTable tracks the sequence numbers of producers, separately for each partition. When it is
// full, it forgets the least recently active producer.
type producerTable struct {
	record byte // the kind of its records in a checkpoint
	known  map[producerKey]*producer
	order  *list.List // of *producer, in the order of their last commands
	// The fields heard and forgotten are elapsed times, like producer.heard. The field heard is the
	// latest time at which any producer was active. The field forgotten is a cutoff: producers that
	// were last active at or before it have been removed from the table.
	heard, forgotten uint64
	epochs           uint64 // the newest epoch of any producer; epochs are not reused
	runs             int    // total number of runs of all producers
	// long is the element of the list t.order at which the next call of t.shorten starts. The
	// producers before that element have at most one run each, so shorten has nothing to drop from
	// them. nil stands for the end of the list.
	long    *list.Element
	changed map[*producer]bool // the producers that have changed since the last checkpoint
}

func newProducerTable(record byte) producerTable {
	return producerTable{record: record, known: map[producerKey]*producer{}, order: list.New(), changed: map[*producer]bool{}}
}

type producerKey struct {
	producer Hash
	stream   Stream
}

// producer is the state of a producer in one partition.
type producer struct {
	producerKey
	epoch  uint64 // 0 if the producer never requested an epoch
	before uint64 // the last sequence number before the epoch began
	last   uint64 // the last sequence number
	heard  uint64 // elapsed time of the last command, raised so that no two producers share a value
	// runs has the offsets of the newest rememberedSeqs sequence numbers, in ascending order. It has
	// fewer if producerTable.shorten has dropped some runs.
	runs  []run
	place *list.Element
}

// run maps consecutive sequence numbers to consecutive offsets. seq is the first sequence number,
// offset is its offset, and count is the length of the run.
type run struct {
	seq, offset uint64
	count       uint32
}

// elsewhere is a special value of run.offset. It means that Skip commands used up the run's
// sequence numbers, so this partition has no messages for them.
const elsewhere = math.MaxUint64

// seqVerdict is the result of checking a batch's sequence numbers. The zero value means that the
// batch is new.
type seqVerdict struct {
	known    bool // the batch is a duplicate
	located  bool // the offset of the original batch is known
	offset   uint64
	code     Code   // why the batch is refused, or OK
	expected uint64 // the next sequence number, if code is Gap
}

// check decides whether a batch with the sequence numbers seq..seq+count-1 is new, a duplicate, or
// refused. A batch that only partly overlaps known numbers is refused.
//
// Numbers from before the current epoch are refused rather than treated as duplicates: they may be
// new messages from a program that has restarted and counts from 1 again. For the same reason, a
// producer that has no epoch is refused if it repeats a number whose offset is no longer
// remembered.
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
	p.epoch = t.epochs
	p.before = p.last
	p.runs = nil
	return p.epoch, p.last + 1
}

// offset returns the offset of the message with sequence number seq. It returns false if that
// number is not remembered.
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

// touch marks the producer as the most recently active one.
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

// pass moves t.long to the next producer if it points at p. Call it before p is moved within the
// list or removed from it.
func (t *producerTable) pass(p *producer) {
	if t.long == p.place {
		t.long = p.place.Next()
	}
}

// hear returns the producer for k and marks it as active. If the producer is new and the table is
// full, the least recently active producer is forgotten first.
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

// add records that count sequence numbers starting at seq were stored at offset.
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

// precedes reports whether offset directly follows the run, so that the run can be extended.
func (r run) precedes(offset uint64) bool {
	if r.offset == elsewhere || offset == elsewhere {
		return r.offset == offset
	}
	return r.offset+uint64(r.count) == offset
}

// trim drops the runs that contain none of the newest rememberedSeqs sequence numbers. Dropping
// runs means moving the remaining ones, so trim does nothing until it can drop more than half.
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

// shorten drops runs until their total number is within the limit given by the parameter most. It
// visits the producers in turn, least recently active first, and keeps only the newest run of each
// producer that it visits.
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

// insert adds a producer as the most recently active one.
func (t *producerTable) insert(p *producer) {
	t.known[p.producerKey] = p
	t.runs += len(p.runs)
	p.place = t.order.PushBack(p)
	if t.long == nil {
		t.long = p.place
	}
}

// silent returns the least recently active producer, or nil if there is none.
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

func (t *producerTable) expires(uint64) bool { return len(t.known) > 0 }
