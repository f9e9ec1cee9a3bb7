package topics

import (
	"math"
	"slices"
	"testing"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// copyOf returns the copy that keeps the range p.ranges[i] as it is.
func (p *passing) copyOf(i int, pass uint32, goal uint64) Publish {
	m := p.ranges[i]
	return Publish{
		UID: p.s.UID, Partition: p.s.Partition, Batch: m.Batch, Restored: &wire.Restored{Offset: m.Base, Stamp: m.Stamp},
		Span: &Span{Pass: pass, Goal: goal, From: m.from, Count: uint32(m.next - m.from), Replaced: uint64(m.Len), Term: m.Term, Index: m.Index},
	}
}

// newFour returns a partition with four batches of two messages.
func newFour(t testing.TB) *passing {
	p := newPassing(t, 0)
	for range 4 {
		p.ranges = append(p.ranges, p.store(Publish{UID: p.s.UID, Partition: p.s.Partition, Batch: makeBatch(t, 2, "value")})...)
	}
	return p
}

func TestCopiesThatDoNotFitAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		copied int // batches that pass 1 has copied, of the two below its goal
		change func(*Publish)
		want   Code
	}{
		{"the first copy", 0, func(*Publish) {}, OK},
		{"a pass is skipped", 0, func(p *Publish) { p.Span.Pass = 2 }, Conflict},
		{"a goal after the end", 0, func(p *Publish) { p.Span.Goal = 9 }, Conflict},
		{"a goal inside the copy", 0, func(p *Publish) { p.Span.Goal = 1 }, Conflict},
		{"not at the first offset", 0, func(p *Publish) { p.Span.From, p.Span.Count = 1, 1 }, Conflict},
		{"more bytes than there are", 0, func(p *Publish) { p.Span.Replaced = 1 << 20 }, Conflict},
		{"a stamp in the future", 0, func(p *Publish) { p.Restored.TS = 3 * day }, Conflict},
		{"an empty partition", 0, func(p *Publish) { p.Partition = 0 }, Conflict},
		{"the second copy", 1, func(*Publish) {}, OK},
		{"another goal", 1, func(p *Publish) { p.Span.Goal = 6 }, Conflict},
		{"past the goal", 1, func(p *Publish) { p.Span.Count = 4 }, Conflict},
		{"before the cursor", 1, func(p *Publish) { p.Span.From, p.Span.Count = 1, 3 }, Conflict},
		{"a batch below its range", 1, func(p *Publish) { p.Restored.Offset = 1 }, Conflict},
		{"a stamp that falls", 1, func(p *Publish) { p.Restored.TS = 1 }, Conflict},
		{"a new pass too early", 1, func(p *Publish) { p.Span.Pass, p.Span.From, p.Span.Count = 2, 0, 4 }, Conflict},
		{"the next pass", 2, func(p *Publish) { p.Span.Pass = 2 }, OK},
		{"a lower goal", 2, func(p *Publish) { p.Span.Pass, p.Span.Goal = 2, 2 }, Conflict},
		{"no offsets", 0, func(p *Publish) { p.Span.Count, p.Batch = 0, nil }, Malformed},
		{"a batch above its range", 0, func(p *Publish) { p.Span.Count = 1 }, Malformed},
		{"a range that overflows", 0, func(p *Publish) { p.Span.From = math.MaxUint64 }, Malformed},
		{"a pass that overflows", 0, func(p *Publish) { p.Span.Pass = maxPass + 1 }, Malformed},
		{"no stamp", 0, func(p *Publish) { p.Restored = nil }, Malformed},
		{"an id", 0, func(p *Publish) { p.HasID = true }, Malformed},
		{"a truncated batch", 0, func(p *Publish) { p.Batch = p.Batch[:9] }, Malformed},
		{"a Kafka producer", 0, func(p *Publish) { p.Batch = slices.Clone(p.Batch); p.Batch.SetProducer(batch.Producer{ID: 1}) }, Malformed},
	} {
		p := newFour(t)
		for i := range c.copied {
			p.copy([]Publish{p.copyOf(i, 1, 4)})
		}
		pub, before := p.copyOf(c.copied%2, 1, 4), p.broker.Cleaning(p.s)
		c.change(&pub)
		if r := p.publish(pub); r.Code != c.want || (p.broker.Cleaning(p.s) != before) != (c.want == OK) {
			t.Errorf("%s: code %d, want %d; the state is %+v", c.name, r.Code, c.want, p.broker.Cleaning(p.s))
		}
	}
}

func TestACopyIsNoNewMessage(t *testing.T) {
	p := newFour(t)
	pub := p.copyOf(0, 1, 2)
	pub.Span.Tombstones, pub.Span.CopiedUS = true, 77
	r := p.publish(pub)
	if s := stream(r.UID, r.Partition); s == p.s || Shard(s, 7) != Shard(p.s, 7) {
		t.Errorf("the result names %v, which must be a hidden stream in the shard of %v", s, p.s)
	}
	if c := p.broker.Cleaning(p.s); c.Next != 8 || c.Running() || c.LastTS != r.TS || c.TombstoneUS != 77 {
		t.Errorf("after the pass: %+v", c)
	}
	if p.publish(p.copyOf(0, 2, 2)); p.broker.Cleaning(p.s).TombstoneUS != 0 {
		t.Error("the next pass has no tombstones, but TombstoneUS is set")
	}
}

func TestLeaderRefusesCopiesWithoutAPolicy(t *testing.T) {
	p := newFour(t)
	p.copy([]Publish{p.copyOf(0, 1, 4)})
	p.setPolicy(NoCompaction)
	if r := p.publish(p.copyOf(1, 1, 4)); r.Code != Conflict {
		t.Errorf("%+v", r)
	}
	p.checkState()
}

// An older program computes another checksum for a span, so none may be in an older entry.
func TestSpansNeedTheirLevel(t *testing.T) {
	g := newGroup(t)
	gap := NewPublish(Publish{UID: g.topic("a", nil), Span: &Span{Count: 5}, Restored: &wire.Restored{Stamp: Stamp{TS: 1}}}, 0, 0)
	if r := g.send1(gap); gap.Level() != CompactionLevel || r.Code != Malformed {
		t.Errorf("level %d, %+v", gap.Level(), r)
	}
	for it := Commands(g.log.entries[len(g.log.entries)-1].Data); it.Next(); {
		if it.Command.Kind == KindPublish {
			t.Error("the leader has written the span")
		}
	}
	cut := NewTrim(Cut{seen: progress{1, 1}})
	for i, r := range []Request{gap, cut} {
		c := Command{Kind: r.Kind, Session: ForwardingSession{2, 1}, Sequence: uint64(i + 1), Stamp: Stamp{TS: day}, Body: r.Body}
		if outs := g.apply(AppendCommand(nil, c)); outs[0].Code != Malformed {
			t.Errorf("kind %d: %+v", r.Kind, outs)
		}
	}
}

func TestARestoredGapKeepsEarlierMessages(t *testing.T) {
	p := newPassing(t, 0)
	span := func(from uint64, count uint32, seq uint64, b []byte) Publish {
		return Publish{
			UID: p.s.UID, Partition: p.s.Partition, HasProducer: seq > 0, Seq: seq, Batch: b,
			Span: &Span{From: from, Count: count}, Restored: &wire.Restored{Offset: from + uint64(count) - 1, Stamp: Stamp{TS: 9}},
		}
	}
	one := makeBatch(t, 1, "old")
	p.first = 10
	p.ranges = p.store(span(10, 3, 1, one), span(13, 100, 2, nil), span(113, 2, 3, one), span(115, 5, 0, nil))
	p.checkState()
	if got, err := p.r.Read(p.s, 0, 1<<20); err != nil || !slices.Equal(p.offsetsOf(got), []uint64{12, 114}) || p.broker.Stored() != 2 {
		t.Errorf("offsets %v, %v; %d messages were counted", p.offsetsOf(got), err, p.broker.Stored())
	}
	if got, err := p.r.Read(p.s, 115, 1<<20); len(got) != 0 || err != nil || !p.broker.Cleaning(p.s).HasGaps() {
		t.Errorf("in the gap at the end: %v, %v", got, err)
	}
	for _, again := range []Publish{span(13, 100, 2, nil), span(113, 2, 0, one), span(115, 5, 0, nil)} {
		if r := p.publish(again); !r.Duplicate {
			t.Errorf("%+v again: %+v", again.Span, r)
		}
	}
	for _, other := range []Publish{span(121, 1, 0, nil), span(115, 9, 0, one)} {
		if r := p.publish(other); r.Code != NotNext || r.Expected != 120 {
			t.Errorf("%+v: %+v", other.Span, r)
		}
	}

	// Messages that expired during the backup are removed, also if they were copied.
	p.copy([]Publish{p.copyOf(0, 1, 113)})
	p.send1(NewSkip(Publish{UID: p.s.UID, Partition: p.s.Partition, HasProducer: true, Seq: 4, Restored: &wire.Restored{Offset: 200}}, 0))
	p.first, p.ranges = 200, nil
	p.ranges = p.store(span(200, 2, 5, one))
	p.checkState()
}

func TestBytesAtInAGapCoversTheNextBatch(t *testing.T) {
	p := newPassing(t, 0)
	p.ranges = p.store(p.message(p.s, "small"), p.message(p.s, string(make([]byte, 20_000))))
	gap := p.copyOf(0, 1, 1)
	gap.Batch = nil
	p.copy([]Publish{gap})
	if got, want := p.r.BytesAt(p.s, 0), int(p.ranges[1].Len); got != want {
		t.Errorf("%d bytes, want %d", got, want)
	}
}

func TestTheCountOfAStretchDoesNotOverflow(t *testing.T) {
	p := newPassing(t, 0)
	var gaps []Publish
	for i := range uint64(3) {
		gaps = append(gaps, Publish{
			UID: p.s.UID, Partition: p.s.Partition, Span: &Span{From: i << 31, Count: 1 << 31}, Restored: &wire.Restored{Offset: i << 31, Stamp: Stamp{TS: 9}},
		})
	}
	p.ranges = p.store(gaps...)
	p.checkState()
}

func TestRetentionRemovesCopies(t *testing.T) {
	p := newFour(t)
	p.copy([]Publish{p.copyOf(0, 1, 4), p.copyOf(1, 1, 4)})
	p.copy([]Publish{p.copyOf(0, 2, 6)})
	x, e := NewExpiry(p.r, p.leader, Retention{}), p.broker.Cleaning(p.s)
	for i, m := range p.ranges {
		if c, err := x.cut(p.s, e, Retention{AgeUS: 1}, m.Stamp.TS); err != nil || c.First != m.next {
			t.Errorf("by the age of batch %d: %+v, %v", i, c, err)
		}
	}
	c, err := x.cut(p.s, e, Retention{Bytes: uint64(p.ranges[2].Len + p.ranges[3].Len)}, 0)
	if err != nil {
		t.Fatal(err)
	}
	p.send1(NewTrim(c))
	p.first, p.ranges = 4, p.ranges[2:]
	p.checkState()
	p.copy([]Publish{p.copyOf(0, 2, 6)}) // the cursor has moved with the first offset
}

func TestDeletingATopicFreesItsHiddenStreams(t *testing.T) {
	p := newFour(t)
	p.copy([]Publish{p.copyOf(0, 1, 4), p.copyOf(1, 1, 4)})
	p.copy([]Publish{p.copyOf(0, 2, 4)})
	p.disk.save(t, p.broker.Checkpoint(), false)
	p.catalogue(NewDelete(Delete{Name: "a"}))
	p.group.settle()
	for range 2 {
		for pass := range uint32(3) {
			if first := p.broker.FirstLive(hidden(p.s, pass)); first != math.MaxUint64 {
				t.Errorf("pass %d is live from %d", pass, first)
			}
		}
		if rows := p.broker.Seal(1).Records(nil); len(rows) > 0 || p.broker.Bytes() != 0 {
			t.Errorf("%d bytes and the rows %v are left", p.broker.Bytes(), rows)
		}
		p.restart(t)
	}
}

// spanEntry returns an entry with a restored gap and batch, a copy of both, and a cut that has seen
// the copy. It fits partition 1 of the topic with uid 5.
func spanEntry(t testing.TB) []byte {
	b, err := batch.Keep(makeBatch(t, 3, "value"), func(r *batch.Record) bool { return r.OffsetDelta != 1 })
	if err != nil {
		t.Fatal(err)
	}
	m := &wire.Restored{Offset: 20, Stamp: Stamp{TS: 1795341500000000, Eps: -1, Lamport: 9}}
	copied := &Span{Pass: 1, Goal: 23, From: 17, Count: 6, Replaced: 397, Term: 3, Index: 4, CopiedUS: 77, Thinned: true, Tombstones: true}
	data, ts := beginEntry(nil, CompactionLevel, 0), uint64(1795341600000000)
	for i, r := range []Request{
		NewPublish(Publish{UID: 5, Partition: 1, Restored: m, Span: &Span{From: 17, Count: 3}}, 0, 0),
		NewPublish(Publish{UID: 5, Partition: 1, Restored: m, Span: &Span{From: 20, Count: 3}, Batch: b}, 0, 0),
		NewPublish(Publish{UID: 5, Partition: 1, Restored: m, Span: copied, Batch: b}, 0, 0),
		NewTrim(Cut{Stream: stream(5, 1), From: 17, First: 18, Oldest: m.TS, seen: progress{1, 23}}),
	} {
		if r.Kind == KindPublish {
			ts++
		}
		data = AppendCommand(data, Command{Kind: r.Kind, Session: ForwardingSession{3, 7}, Sequence: uint64(i + 1), Stamp: Stamp{TS: ts}, Body: r.Body})
	}
	return data
}

func TestGoldenSpans(t *testing.T) {
	const advice = "a released level never changes: put the new format behind the next feature level"
	golden(t, "entry-spans.hex", spanEntry(t), advice)
	if n := len(encode(&Span{})); n != spanBytes {
		t.Errorf("a Span has %d bytes", n)
	}
	b := NewBroker()
	seed := AppendCommand(nil, Command{Kind: KindConfigure, Stamp: Stamp{TS: 1}, Body: encode(&configure{5, 0, 3, 1, 120e6})})
	for i, data := range [][]byte{seed, spanEntry(t)} {
		if _, err := b.Apply(Entry{Index: uint64(i + 1), Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	if c := b.Cleaning(stream(5, 1)); c.First != 18 || c.Pass != 1 || c.Uncleaned() != 0 {
		t.Errorf("%+v", c)
	}
	var x coder
	b.partitions[stream(5, 1)].value(&x)
	golden(t, "state-passes.hex", x.b, advice)
}
