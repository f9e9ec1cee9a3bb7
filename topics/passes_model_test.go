package topics

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// modelRange is the test's own record of a live command. Without a batch, Count is 0.
type modelRange struct {
	from, next uint64
	StoredBatch
}

// passing is a compacted partition whose passes remove random records, and a plain list of what it
// must contain. It is also the lock of its Reader, so that a pass can move on during a read.
type passing struct {
	*group
	rnd      *rand.Rand
	s        Stream
	r        *Reader
	first    uint64
	ranges   []modelRange
	disk     files
	live     map[Stream]uint64 // the last result of FirstLive
	unlocked func()
}

func newPassing(t testing.TB, seed uint64) *passing {
	p := &passing{group: newGroup(t), rnd: rand.New(rand.NewPCG(seed, 31)), disk: files{}, live: map[Stream]uint64{}}
	p.leader.o.Level = func() Level { return CompactionLevel }
	p.cat.level = CompactionLevel
	p.log.limit = 2500
	p.s = stream(p.topic("a", func(s *Spec) { s.Partitions = 2 }), 1)
	p.setPolicy(CompactAndExpire)
	p.r = NewReader(p, p.broker, p.log)
	return p
}

func (p *passing) setPolicy(policy CompactionPolicy) {
	rec := p.cat.modify(p.cat.byUID[p.s.UID])
	spec := rec.spec
	spec.Compaction.Policy = policy
	rec.settings = newSettings(spec, nil)
}

func (p *passing) Lock() {}

func (p *passing) Unlock() {
	if f := p.unlocked; f != nil {
		p.unlocked = nil
		f()
		p.unlocked = f
	}
}

// store publishes, and returns the ranges that the publishes must have stored.
func (p *passing) store(ps ...Publish) (stored []modelRange) {
	p.t.Helper()
	for i, r := range p.together(ps...) {
		if r.Code != OK || r.Duplicate {
			p.t.Fatalf("publish with the span %+v: %+v", ps[i].Span, r)
		}
		b := StoredBatch{Stamp: r.Stamp, Batch: ps[i].Batch, Span: ps[i].Span}
		b.Stream, b.Base, b.Term, b.Index, b.Len = p.s, r.Offset, r.Term, r.Index, uint32(HeaderBytes+len(encode(&ps[i])))
		if m := ps[i].Restored; m != nil {
			b.Base, b.Stamp = m.Offset, m.Stamp
		}
		if b.Span.isCopy() {
			b.Term, b.Index = b.Span.Term, b.Span.Index
		}
		if b.Batch != nil {
			b.Count = uint32(ps[i].Batch.Offsets())
		}
		from, next := b.Range()
		stored = append(stored, modelRange{from, next, b})
	}
	return stored
}

func (p *passing) write() {
	ps := make([]Publish, 1+p.rnd.IntN(4))
	for i := range ps {
		ps[i] = Publish{UID: p.s.UID, Partition: p.s.Partition, Batch: makeBatch(p.t, 1+p.rnd.IntN(4), fmt.Sprint(p.rnd.Uint32()))}
	}
	p.ranges = append(p.ranges, p.store(ps...)...)
}

func (p *passing) thin(b batch.Batch) batch.Batch {
	if b == nil {
		return nil
	}
	kept, err := batch.Keep(b, func(*batch.Record) bool { return p.rnd.IntN(3) > 0 })
	if err != nil {
		p.t.Fatal(err)
	}
	return kept
}

// restore appends a gap, which may be as long as a span allows, and mostly a batch.
func (p *passing) restore() {
	_, from := p.broker.Offsets(p.s)
	gap := []uint32{1, 7, math.MaxUint32 - 4}[p.rnd.IntN(3)]
	pub := Publish{UID: p.s.UID, Partition: p.s.Partition, Batch: p.thin(makeBatch(p.t, 3, "old")), Span: &Span{From: from, Count: gap + 3}}
	pub.Restored = &wire.Restored{Offset: from + uint64(gap), Stamp: Stamp{TS: 1 + uint64(len(p.ranges))/2}}
	p.ranges = append(p.ranges, p.store(pub)...)
}

// at returns the position in p.ranges of the range with an offset.
func (p *passing) at(offset uint64) int {
	i, _ := slices.BinarySearchFunc(p.ranges, offset, func(m modelRange, offset uint64) int {
		if m.next <= offset {
			return -1
		}
		return 1
	})
	return i
}

// nextCopies returns up to n copies that continue the pass, or begin one.
func (p *passing) nextCopies(n int) (ps []Publish) {
	c := p.broker.Cleaning(p.s)
	if !c.Running() {
		i := p.at(c.Goal)
		if i == len(p.ranges) {
			return nil
		}
		c.Pass, c.Cursor, c.Goal = c.Pass+1, p.first, p.ranges[i+p.rnd.IntN(len(p.ranges)-i)].from
	}
	for i := p.at(c.Cursor); len(ps) < n && c.Cursor < c.Goal; i++ {
		s := Span{Pass: c.Pass, Goal: c.Goal, From: c.Cursor, Replaced: uint64(p.ranges[i].Len)}
		for p.ranges[i].next < c.Goal && p.ranges[i+1].next-s.From <= math.MaxUint32 && p.rnd.IntN(4) == 0 {
			i++
			s.Replaced += uint64(p.ranges[i].Len)
		}
		last := p.ranges[i]
		s.Count, s.Term, s.Index = uint32(last.next-s.From), last.Term, last.Index
		pub := Publish{UID: p.s.UID, Partition: p.s.Partition, Span: &s, Batch: p.thin(last.Batch), Restored: &wire.Restored{Offset: last.Base, Stamp: last.Stamp}}
		if pub.Batch == nil || last.Base+uint64(pub.Batch.Offsets()) <= s.From {
			pub.Batch, pub.Restored.Offset = nil, s.From
		}
		ps, c.Cursor = append(ps, pub), last.next
	}
	return ps
}

func (p *passing) copy(ps []Publish) {
	p.t.Helper()
	stored := p.broker.Stored()
	for _, m := range p.store(ps...) {
		p.ranges = slices.Replace(p.ranges, p.at(m.from), p.at(m.next), m)
	}
	if p.broker.Stored() != stored {
		p.t.Fatal("copies were counted as new messages")
	}
}

// cut computes a cut, and applies it, possibly after copies. It reports whether the cut took effect.
func (p *passing) cut() bool {
	if len(p.ranges) == 0 {
		return false
	}
	m := p.ranges[p.rnd.IntN(1+len(p.ranges)/3)]
	offset := max(p.first+1, min(m.from+p.rnd.Uint64N(4), m.next))
	c, err := p.r.CutBefore(p.s, offset)
	if err != nil || c.First != offset {
		p.t.Fatalf("the cut before %d is %+v, %v", offset, c, err)
	}
	before := p.broker.Cleaning(p.s)
	p.copy(p.nextCopies(p.rnd.IntN(3)))
	after := p.broker.Cleaning(p.s)
	valid := before == after || before.Pass == after.Pass && offset < before.Cursor
	if r := p.send1(NewTrim(c)); (r.Offset == 1) != valid {
		p.t.Fatalf("the cut %+v, computed at %+v and applied at %+v: %+v", c, before, after, r)
	}
	if valid {
		p.first, p.ranges = offset, p.ranges[p.at(offset):]
	}
	return valid
}

// settle writes the next index file, and removes the rows that a node may free.
func (p *passing) settle() {
	if n := uint64(len(p.log.index) + 1); n < p.log.current {
		p.log.index[n] = p.broker.Seal(n).Records(nil)
		p.broker.Unload(n)
	}
	for n, rows := range p.log.index {
		p.log.index[n] = p.liveRows(rows)
	}
}

func (p *passing) liveRows(rows []StreamRecord) []StreamRecord {
	return slices.DeleteFunc(slices.Clone(rows), func(r StreamRecord) bool { return r.Next() <= p.broker.FirstLive(r.Stream) })
}

func (p *passing) restart(t *testing.T) {
	p.disk.save(t, p.broker.Checkpoint(), p.rnd.IntN(2) == 0)
	b, want := NewBroker(), p.broker.Cleaning(p.s)
	b.hot.unloaded, b.hot.indexed = p.broker.hot.unloaded, p.broker.hot.indexed
	if err := b.Restore(p.disk.reader()); err != nil || b.Cleaning(p.s) != want {
		t.Fatalf("restored %+v, %v; want %+v", b.Cleaning(p.s), err, want)
	}
	*p.broker = *b
}

// run does one random step.
func (p *passing) run(t *testing.T) {
	p.now += p.rnd.Int64N(3)
	switch n := p.rnd.IntN(20); {
	case n < 6:
		p.write()
	case n < 13:
		ps := p.nextCopies(1 + p.rnd.IntN(4))
		if p.copy(ps); len(ps) > 0 && p.rnd.IntN(4) == 0 {
			if r := p.publish(ps[0]); r.Code != Conflict {
				t.Fatalf("a repeated copy: %+v", r)
			}
		}
	case n < 15:
		p.cut()
	case n < 19:
		p.settle()
	default:
		p.restart(t)
	}
}

// batches returns the batches that readers must get.
func (p *passing) batches() (all []StoredBatch) {
	for _, m := range p.ranges {
		if m.Count > 0 && m.Next() > p.first {
			all = append(all, m.StoredBatch)
		}
	}
	return all
}

func sameBatch(a, b StoredBatch) bool {
	return a.Stream == b.Stream && a.Base == b.Base && a.Count == b.Count && a.Len == b.Len && a.Stamp == b.Stamp &&
		a.Term == b.Term && a.Index == b.Index && bytes.Equal(a.Batch, b.Batch) && reflect.DeepEqual(a.Span, b.Span)
}

func (p *passing) checkState() {
	p.t.Helper()
	c := p.broker.Cleaning(p.s)
	var size, copies, oldest uint64
	for _, m := range slices.Backward(p.ranges) {
		if size, oldest = size+uint64(m.Len), m.Stamp.TS; m.Span.isCopy() {
			copies += uint64(m.Len)
		}
		if m.Span != nil && m.next > c.GapsBelow {
			p.t.Fatalf("%+v has a span that ends at %d", c, m.next)
		}
	}
	if c.First != p.first || c.Bytes != size || p.broker.Bytes() != size || c.CopyBytes != copies || c.Oldest != oldest {
		p.t.Fatalf("%+v; want the first offset %d, %d bytes, %d in copies, and the oldest stamp %d", c, p.first, size, copies, oldest)
	}
	listed := map[Stream]uint64{}
	for _, r := range p.broker.FirstOffsets() {
		listed[r.Stream] = r.Base
	}
	for pass := range c.Pass + 1 {
		s := hidden(p.s, pass)
		first, ok := listed[s]
		if live := p.broker.FirstLive(s); live < p.live[s] || ok && live != first || !ok && live != math.MaxUint64 && c.Next > 0 {
			p.t.Fatalf("pass %d is live from %d, was from %d, and is listed with %d, %v", pass, live, p.live[s], first, ok)
		} else if ok {
			p.live[s] = live
		}
	}
	// What a transfer sends is exactly the live ranges, and is accepted by its receiver.
	rows := p.broker.Unindexed(1, p.index)()
	for n, list := range p.log.index {
		for _, r := range p.liveRows(list) {
			rows = append(rows, Located{StreamRecord: r, Pos: Pos{Segment: n, Offset: r.Offset}})
		}
	}
	slices.SortFunc(rows, func(a, b Located) int { return a.Compare(b.StreamRecord) })
	chunk, offsets := Chunk{Last: p.index, AsOf: p.index}, uint64(0)
	if err := errors.Join(p.r.Fill(&chunk, rows, 1<<30), chunk.Check(&Fetch{First: 1}), p.broker.CheckBatches(chunk.Batches)); err != nil {
		p.t.Fatal(err)
	}
	for _, r := range chunk.Batches {
		offsets += r.Next() - max(r.Base, p.broker.FirstLive(r.Stream))
	}
	if offsets != c.Next-c.First {
		p.t.Fatalf("the live rows have %d offsets of %+v", offsets, c)
	}
}

// offset returns an offset near the border of two ranges.
func (p *passing) offset() uint64 {
	if len(p.ranges) == 0 {
		return p.first
	}
	m := p.ranges[p.rnd.IntN(len(p.ranges))]
	return []uint64{0, m.from, m.from + 1, m.Base, m.next - 1, m.next, m.next + 1}[p.rnd.IntN(7)]
}

func (p *passing) checkReads() {
	p.t.Helper()
	all, offset, limit := p.batches(), p.offset(), 1+p.rnd.IntN(2)*p.rnd.IntN(3000)
	prefix := func(what string, got []StoredBatch, err error, want []StoredBatch) {
		p.t.Helper()
		if err != nil || len(got) > len(want) || len(got) == 0 && len(want) > 0 || !slices.EqualFunc(got, want[:len(got)], sameBatch) {
			p.t.Fatalf("%s %d at %+v: %d of %d batches, or other ones, %v", what, offset, p.broker.Cleaning(p.s), len(got), len(want), err)
		}
	}
	ahead := slices.DeleteFunc(slices.Clone(all), func(b StoredBatch) bool { return b.Next() <= offset })
	got, err := p.r.Read(p.s, offset, limit)
	prefix("Read from", got, err, ahead)
	got, err = p.r.ReadAtMost(p.s, offset, limit)
	prefix("ReadAtMost from", got, err, ahead)

	behind := slices.DeleteFunc(slices.Clone(all), func(b StoredBatch) bool { return b.Base >= offset || offset <= p.first })
	slices.Reverse(behind)
	got, err = p.r.ReadBack(p.s, offset, limit)
	prefix("ReadBack from", got, err, behind)

	var ranges []StoredBatch
	for _, m := range p.ranges[p.at(offset):] {
		if ranges = append(ranges, m.StoredBatch); m.Count == 0 {
			ranges[len(ranges)-1].Base = m.from
		}
	}
	got, err = p.r.ReadRanges(p.s, offset, limit)
	prefix("ReadRanges from", got, err, ranges)

	one, err := p.r.At(p.s, offset)
	if len(ahead) > 0 && ahead[0].Base <= offset && offset >= p.first {
		prefix("At", []StoredBatch{one}, err, ahead)
	} else if !errors.Is(err, ErrNoBatch) {
		p.t.Fatalf("At %d, which has no batch: %+v, %v", offset, one.Located, err)
	}

	if len(all) > 0 {
		ts := all[p.rnd.IntN(len(all))].Stamp.TS + p.rnd.Uint64N(2)
		if offset, err = p.r.OffsetAt(p.s, ts); err != nil || offset < p.first {
			p.t.Fatalf("OffsetAt %d: %d, %v", ts, offset, err)
		}
		for _, b := range all {
			if b.Stamp.TS < ts && b.Next() > offset || b.Stamp.TS >= ts && max(b.Base, p.first) < offset {
				p.t.Fatalf("OffsetAt %d is %d, but the batch at %d has the stamp %d", ts, offset, b.Base, b.Stamp.TS)
			}
		}
	}
}

// offsetsOf returns the offsets of the records of batches, from the first offset on.
func (p *passing) offsetsOf(batches []StoredBatch) (offsets []uint64) {
	for _, b := range batches {
		for it := batch.Iterate(b.Batch, 1<<20); it.Next(); {
			if offset := b.Base + uint64(it.Record().OffsetDelta); offset >= p.first {
				offsets = append(offsets, offset)
			}
		}
	}
	slices.Sort(offsets)
	return offsets
}

// checkMovingRead reads the partition while passes move on after each lookup. The reader must get
// every record that survives, and none twice.
func (p *passing) checkMovingRead(back bool) {
	p.t.Helper()
	p.unlocked = func() { p.copy(p.nextCopies(p.rnd.IntN(4))) }
	var read []StoredBatch
	for from, before := p.first, uint64(math.MaxUint64); ; {
		call, offset := p.r.Read, from
		if back {
			call, offset = p.r.ReadBack, before
		}
		got, err := call(p.s, offset, 1+p.rnd.IntN(1500))
		if err != nil {
			p.t.Fatal(err)
		}
		if len(got) == 0 {
			break
		}
		read, from, before = append(read, got...), got[len(got)-1].Next(), got[len(got)-1].Base
	}
	p.unlocked = nil
	seen := p.offsetsOf(read)
	missing := slices.DeleteFunc(p.offsetsOf(p.batches()), func(offset uint64) bool { return slices.Contains(seen, offset) })
	if n := len(seen); len(missing) > 0 || len(slices.Compact(seen)) != n {
		p.t.Fatalf("backwards %v: the reader has missed %v, or has got a record twice: %v", back, missing, p.offsetsOf(read))
	}
}

func TestPassesAgreeWithAModel(t *testing.T) {
	t.Parallel()
	passes := uint32(0)
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := newPassing(t, seed)
			for range seed % 3 * 3 {
				p.restore()
			}
			for step := range 150 {
				p.run(t)
				p.checkState()
				if p.checkReads(); step%25 == 24 {
					p.checkMovingRead(step%2 == 0)
				}
			}
			passes += p.broker.Cleaning(p.s).Pass
		})
	}
	if passes < 200 {
		t.Errorf("the test did too little: %d passes", passes)
	}
}

// The rows of lost index files are computed again, in all three streams of a partition.
func TestReindexerPlacesCopies(t *testing.T) {
	t.Parallel()
	exact := 0
	for seed := range uint64(30) {
		p := newPassing(t, seed)
		for range seed % 2 * 3 {
			p.restore()
		}
		for range 40 {
			p.run(t)
		}
		for uint64(len(p.log.index)+1) < p.log.current {
			p.settle()
		}
		x, lost := NewReindexer(p.r, p.log.covers), map[uint64][]StreamRecord{}
		for _, segment := range slices.Sorted(maps.Keys(p.log.index)) {
			if p.rnd.IntN(3) == 0 {
				continue
			}
			lost[segment], p.log.index[segment] = p.liveRows(p.log.index[segment]), nil
			salvaged := map[int64]StreamRecord{}
			for _, row := range lost[segment] {
				if p.rnd.IntN(4) == 0 {
					salvaged[row.Offset] = row
				}
			}
			for _, e := range p.log.entries {
				if e.Pos.Segment != segment {
					continue
				}
				if _, err := x.Add(wal.Content{Term: e.Term, Index: e.Index, Pos: e.Pos, Data: e.Data}, salvaged); err != nil {
					t.Fatal(err)
				}
			}
		}
		found, err := x.Finish()
		if err != nil || len(found.Unreadable) > 0 {
			t.Fatalf("seed %d: %v, unreadable segments %v", seed, err, found.Unreadable)
		}
		for segment, want := range lost {
			if p.log.index[segment] = found.Rows[segment]; !found.Inferred && !slices.Equal(p.liveRows(found.Rows[segment]), want) {
				t.Fatalf("seed %d: segment %d has the rows\n%v\nwant\n%v", seed, segment, found.Rows[segment], want)
			}
		}
		if !found.Inferred {
			exact++
		}
		p.checkState()
		for range 20 {
			p.checkReads()
		}
	}
	if exact == 0 {
		t.Error("no result was exact")
	}
}
