package topics

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
)

// busy returns a shard that has gone through a random mix of events: publishes, changes of consumer
// groups, deletions of topics, and elections of leaders whose clocks differ.
func busy(t *testing.T, seed uint64) *group {
	t.Helper()
	rng := rand.New(rand.NewPCG(seed, 9))
	g := newGroup(t)
	for i := range 400 {
		g.pass(rng.Int64N(60_000))
		g.now -= rng.Int64N(40_000) // the reference time sometimes goes back
		if rng.IntN(20) == 0 {
			g.now += rng.Int64N(20_000_000) - 10_000_000
			g.lead(g.term + 1)
		}
		name := fmt.Sprint("t", rng.IntN(5))
		if rng.IntN(40) == 0 {
			g.catalogue(NewDelete(Delete{Name: name}))
			g.settle()
		}
		s := stream(g.topic(name, func(s *Spec) { s.Partitions = 2; s.DedupWindowUS = 1e6 }), rng.Uint32N(2))
		p := Publish{UID: s.UID, Partition: s.Partition, Batch: makeBatch(t, 1+rng.IntN(4), "x")}
		if rng.IntN(2) == 0 {
			p.HasID, p.ID = true, HashID(s, fmt.Sprint(rng.IntN(20)))
		}
		from := ForwardingSession{RaftID: 1 + rng.Uint64N(3), Start: 1}
		next, _ := g.broker.NextSequence(from)
		g.send(from, next, NewPublish(p, rng.Uint64N(uint64(i+1)), 0), g.kafkaRequest(rng, s))
		g.step()
	}
	return g
}

// Brokers that apply the same log have the same chain hashes, even if each broker stores the
// entries at different positions on its disk.
func TestD5Deterministic(t *testing.T) {
	g := busy(t, 1)
	var chains []Chain
	for try := range 5 {
		b := NewBroker()
		for i, e := range g.log.entries {
			e.Pos = Pos{Segment: uint64(1 + i/(try+10)), Offset: int64(1000*try + i)}
			if _, err := b.Apply(e); err != nil {
				t.Fatal(err)
			}
			if try == 0 {
				chains = append(chains, b.Chain())
			} else if b.Chain() != chains[i] {
				t.Fatalf("other chain at entry %d", e.Index)
			}
		}
		if groupsOf(b) != groupsOf(g.broker) {
			t.Fatalf("groups %s, want %s", groupsOf(b), groupsOf(g.broker))
		}
	}
}

func TestDense(t *testing.T) {
	g := busy(t, 2)
	r := NewReader(&sync.Mutex{}, g.broker, g.log)
	batches := 0
	for s := range g.broker.partitions {
		all, err := r.Read(s, 0, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		at := uint64(0)
		for _, b := range all {
			if b.Base != at {
				t.Fatalf("%v: offset %d follows %d", s, b.Base, at)
			}
			at = b.Next()
			batches++
		}
		if _, next := g.broker.Offsets(s); next != at {
			t.Fatalf("%v ends at %d, next is %d", s, at, next)
		}
	}
	if batches < 100 {
		t.Fatalf("only %d batches", batches)
	}
}

// Timestamps and Lamport times increase even if the clocks of the leaders differ.
func TestRising(t *testing.T) {
	g := busy(t, 3)
	last, n := Stamp{}, 0
	for _, e := range g.log.entries {
		it := Commands(e.Data)
		for it.Next() {
			if s := it.Command.Stamp; it.Command.Kind == KindPublish {
				if s.TS <= last.TS || s.Lamport <= last.Lamport {
					t.Fatalf("%+v after %+v", s, last)
				}
				last, n = s, n+1
			}
		}
	}
	for _, o := range g.broker.sessions {
		for _, r := range o.ring {
			if r.Code == Disorder {
				t.Fatalf("refused: %+v", r)
			}
		}
	}
	if n < 300 {
		t.Fatalf("only %d publishes", n)
	}
}

// Apply ignores a command unless it has the next sequence number of its forwarding session. Apply
// also ignores the commands of a node's old session once the node has begun a newer one.
func TestOnlyTheNextNumberCounts(t *testing.T) {
	b := NewBroker()
	one := makeBatch(t, 1, "x")
	var index uint64
	apply := func(k Kind, o ForwardingSession, number uint64, body []byte) string {
		t.Helper()
		index++
		data := AppendCommand(nil, Command{Kind: k, Session: o, Sequence: number, Stamp: Stamp{TS: index}, Body: body})
		outs, err := b.Apply(Entry{Index: index, Term: 1, Data: data, Pos: Pos{Segment: 1}})
		switch {
		case err != nil:
			t.Fatal(err)
		case len(outs) == 0:
			return "ignored"
		}
		return fmt.Sprint("offset ", outs[0].Offset)
	}
	apply(KindConfigure, ForwardingSession{}, 0, encode(&configure{1, 0, 1, 1, 0}))
	body := NewPublish(Publish{UID: 1, Batch: one}, 0, 0).Body
	for _, c := range []struct {
		name   string
		o      ForwardingSession
		number uint64
		want   string
	}{
		{"the first number is 1", ForwardingSession{1, 3}, 2, "ignored"},
		{"the first", ForwardingSession{1, 3}, 1, "offset 0"},
		{"again", ForwardingSession{1, 3}, 1, "ignored"},
		{"a gap", ForwardingSession{1, 3}, 3, "ignored"},
		{"the second", ForwardingSession{1, 3}, 2, "offset 1"},
		{"late", ForwardingSession{1, 3}, 1, "ignored"},
		{"another node", ForwardingSession{2, 1}, 1, "offset 2"},
		{"an incarnation before", ForwardingSession{1, 2}, 1, "ignored"},
		{"the next incarnation, not from its beginning", ForwardingSession{1, 4}, 3, "ignored"},
		{"the old one is still valid", ForwardingSession{1, 3}, 3, "offset 3"},
		{"the next incarnation", ForwardingSession{1, 4}, 1, "offset 4"},
		{"the old one is over", ForwardingSession{1, 3}, 4, "ignored"},
	} {
		if got := apply(KindPublish, c.o, c.number, body); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// The dedup window of an id starts when the id is first written, and its end is rounded up to the
// next full second. Duplicates do not extend the window, and a change of dedupWindow applies only
// to ids written afterwards. In this test the shard has room for only one id, so a publish with
// another id is refused with Busy until the first id's window has ended.
func TestDedupWindowRunsFromTheFirstWrite(t *testing.T) {
	b := NewBroker()
	b.dedupIDs = 1
	s := stream(1, 0)
	var index, number, last uint64
	at := func(ts uint64, k Kind, body []byte) Result {
		t.Helper()
		index++
		entry := beginEntry(nil, 1, uint32(ts-last))
		last = ts
		c := Command{Kind: k, Stamp: Stamp{TS: ts}, Body: body}
		if k == KindPublish {
			number++
			c.Session, c.Sequence = n1, number
		}
		outs, err := b.Apply(Entry{Index: index, Term: 1, Data: AppendCommand(entry, c), Pos: Pos{Segment: 1}})
		if err != nil {
			t.Fatal(err)
		}
		if len(outs) == 0 {
			return Result{}
		}
		return outs[0].Result
	}
	one := makeBatch(t, 1, "x")
	body := func(id string) []byte {
		return NewPublish(Publish{UID: 1, HasID: true, ID: HashID(s, id), Batch: one}, 0, 0).Body
	}
	configured := uint64(0)
	for _, c := range []struct {
		ts, window uint64 // if window is not 0, it becomes the topic's dedupWindow before the publish
		id         string
		duplicate  bool
		code       Code
	}{
		{1_000_000, 2_500_000, "a", false, OK},
		{1_000_001, 0, "a", true, OK},
		{3_400_000, 0, "a", true, OK},
		{3_999_999, 0, "b", false, Busy},
		{4_000_000, 10, "b", false, OK}, // the shorter window applies to this id
		{4_999_999, 0, "a", false, Busy},
		{5_000_000, 5_000_000, "a", false, OK},
		{5_000_001, 10, "b", false, Busy}, // "a" keeps the long window that it was written with
		{9_999_999, 0, "a", true, OK},
		{10_999_999, 0, "b", false, Busy},
		{11_000_000, 0, "b", false, OK},
	} {
		if c.window > 0 {
			configured++
			at(c.ts-1, KindConfigure, encode(&configure{1, 0, 1, configured, c.window}))
		}
		if r := at(c.ts, KindPublish, body(c.id)); r.Duplicate != c.duplicate || r.Code != c.code {
			t.Errorf("%s at %d: %+v", c.id, c.ts, r)
		}
	}
}
