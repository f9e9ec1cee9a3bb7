package topics

import (
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"
)

// publishes returns n publish requests for one topic, optionally with ids or sequence numbers.
func publishes(t testing.TB, s Stream, n int, ids, seqs bool, first uint64) []Request {
	b := makeBatch(t, 1, string(make([]byte, 128)))
	rs := make([]Request, n)
	for i := range rs {
		p := Publish{UID: s.UID, Partition: s.Partition, Batch: b}
		if ids {
			p.HasID, p.ID = true, HashID(s, fmt.Sprint(first+uint64(i)))
		}
		if seqs {
			p.HasProducer, p.Producer, p.Seq = true, HashProducer("p"), first+uint64(i)
		}
		rs[i] = NewPublish(p, 0, 1)
		rs[i].Sequence = first + uint64(i)
		rs[i].Catalogue = 1
	}
	return rs
}

// Applying a publish allocates memory only when a table grows.
func TestApplyAllocatesLittle(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	const per = 100
	var entries []Entry
	for i := range uint64(120) {
		g.leader.Receive(n1, publishes(t, s, per, false, true, 1+i*per))
		data := g.leader.NextEntry(1)
		g.index++
		entries = append(entries, Entry{Index: g.index, Term: 1, Data: data, Pos: g.log.append(data)})
	}
	for _, e := range entries[:10] {
		g.broker.Apply(e)
	}
	i := 10
	allocs := testing.AllocsPerRun(100, func() {
		if _, err := g.broker.Apply(entries[i]); err != nil {
			t.Fatal(err)
		}
		i++
	})
	if allocs > 2 {
		t.Errorf("%.1f allocations for %d publishes", allocs, per)
	}
	if _, next := g.broker.Offsets(s); next < 11000 {
		t.Fatalf("only %d were applied", next)
	}
}

func BenchmarkApply(b *testing.B) {
	for _, c := range []struct {
		name      string
		ids, seqs bool
	}{{"plain", false, false}, {"seq", false, true}, {"id", true, false}} {
		b.Run(c.name, func(b *testing.B) {
			g := newGroup(b)
			s := stream(g.topic("a", func(s *Spec) { s.DedupWindowUS = 5e6 }), 0)
			const per = 100
			next := uint64(1)
			var data []byte
			b.ReportAllocs()
			b.SetBytes(128)
			for n := 0; b.Loop(); n++ {
				if n%per == 0 {
					b.StopTimer()
					g.pass(2000)
					g.leader.Receive(n1, publishes(b, s, per, c.ids, c.seqs, next))
					next += per
					data = g.leader.NextEntry(1)
					g.index++
					if n%100_000 == 0 {
						g.broker.Unload(uint64(n) / 100_000)
					}
					b.StartTimer()
					e := Entry{Index: g.index, Term: 1, Data: data, Pos: Pos{Segment: uint64(n)/100_000 + 1}}
					if _, err := g.broker.Apply(e); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}

func BenchmarkNextEntry(b *testing.B) {
	g := newGroup(b)
	s := stream(g.topic("a", nil), 0)
	const per = 100
	rs := publishes(b, s, per, false, false, 1)
	b.ReportAllocs()
	b.SetBytes(128)
	next := uint64(1)
	for n := 0; b.Loop(); n++ {
		if n%per == 0 {
			for i := range rs {
				rs[i].Sequence = next
				next++
			}
			g.leader.Receive(n1, rs)
			if g.leader.NextEntry(1) == nil {
				b.Fatal("no entry although requests are waiting")
			}
		}
	}
}

// BenchmarkUnderLock measures Broker.Seal and Broker.Checkpoint. A node calls them after it has
// sealed a segment, while it holds the shard's lock, so they delay publishes. Before each call,
// three forwarding sessions publish 120,000 batches to a new segment. All results that the shard
// remembers for these sessions have therefore changed since the previous call.
func BenchmarkUnderLock(b *testing.B) {
	fill := func(b *testing.B, g *group, s Stream, first uint64) {
		const per = 100
		for n := range uint64(1200) {
			session := ForwardingSession{RaftID: 1 + n%3, Start: 1}
			next, _ := g.broker.NextSequence(session)
			rs := publishes(b, s, per, false, false, next)
			if _, nack := g.leader.Receive(session, rs); nack != nil {
				b.Fatal(nack)
			}
			g.index++
			e := Entry{Index: g.index, Term: 1, Data: g.leader.NextEntry(1), Pos: Pos{Segment: first, Offset: int64(n) << 14}}
			if _, err := g.broker.Apply(e); err != nil {
				b.Fatal(err)
			}
		}
	}
	g := newGroup(b)
	s := stream(g.topic("a", nil), 0)
	for _, what := range []string{"seal", "checkpoint"} {
		b.Run(what, func(b *testing.B) {
			segment := g.index // a segment number that is higher than all those used so far
			var m measured
			for b.Loop() {
				segment++
				fill(b, g, s, segment)
				if what == "seal" {
					m.run(b, func() { g.broker.Seal(segment) })
					g.broker.Unload(segment)
				} else {
					g.broker.Unload(segment)
					m.run(b, func() { g.broker.Checkpoint() })
				}
			}
			m.report(b)
		})
	}
}

// measured times a short part of each iteration and reports that as the benchmark's result.
// b.StopTimer would not work here: the timed part is so short that Go would run a huge number of
// iterations, and their setup would take hours.
type measured struct {
	took          time.Duration
	bytes, allocs uint64
}

func (m *measured) run(b *testing.B, f func()) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	start := b.Elapsed()
	f()
	m.took += b.Elapsed() - start
	runtime.ReadMemStats(&after)
	m.bytes += after.TotalAlloc - before.TotalAlloc
	m.allocs += after.Mallocs - before.Mallocs
}

func (m *measured) report(b *testing.B) {
	n := float64(b.N)
	b.ReportMetric(float64(m.took.Nanoseconds())/n, "ns/op")
	b.ReportMetric(float64(m.bytes)/n, "B/op")
	b.ReportMetric(float64(m.allocs)/n, "allocs/op")
}

// BenchmarkExpiry measures the search for expired messages in many partitions, each of which has
// one message. The reported time is per partition.
func BenchmarkExpiry(b *testing.B) {
	for _, keep := range []Retention{{}, {AgeUS: 3600e6, Messages: 1000}} {
		b.Run(fmt.Sprintf("age=%v", keep.AgeUS > 0), func(b *testing.B) {
			const partitions = 10_000
			g := newGroup(b)
			var all []Stream
			for i := range partitions {
				all = append(all, stream(g.topic(fmt.Sprint(i), nil), 0))
			}
			for _, s := range all {
				g.publish(g.message(s, "x"))
			}
			x := NewExpiry(NewReader(&sync.Mutex{}, g.broker, g.log), g.leader, keep)
			for n := 0; b.Loop(); n++ {
				if n%partitions == 0 {
					for _, s := range all {
						x.Changed(s)
					}
					if _, err := x.Run(time.Duration(n)); err != nil {
						b.Fatal(err)
					}
				}
			}
		})
	}
}
