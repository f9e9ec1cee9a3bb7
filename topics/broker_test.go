package topics

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"
)

// The test sends random publishes with ids and sequence numbers through Leader and Broker. It
// compares the results with those of a simple model, which finds duplicates by searching all
// earlier messages.
func TestBrokerMatchesModel(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { twin(t, seed) })
	}
}

func twin(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 1))
	g := newGroup(t)
	m := newModel()
	if seed%3 == 0 {
		g.leader.o.DedupIDs, m.dedupIDs = 6, 6
	}
	uids := []uint64{
		g.topic("a", func(s *Spec) { s.Partitions = 3; s.DedupWindowUS = 10e6 }),
		g.topic("b", func(s *Spec) { s.DedupWindowUS = 2_500_000 }),
		g.topic("c", func(s *Spec) { s.DedupWindowUS = 0 }),
	}
	batches := [][]byte{1: makeBatch(t, 1, "x"), 2: makeBatch(t, 2, "x"), 3: makeBatch(t, 3, "x")}
	seqs, epochs := map[string]uint64{}, map[string]uint64{}
	var dups, gaps, busy, old int
	var lasted, raw uint64
	for range 600 {
		g.pass(rng.Int64N(400_000))
		if rng.IntN(150) == 0 {
			g.pass(6*24*3600*1e6 + rng.Int64N(2*24*3600*1e6))
		}
		if rng.IntN(50) == 0 {
			g.now, g.eps = g.now+rng.Int64N(48*3600*1e6)-24*3600*1e6, rng.Int64N(2)-1
			g.lead(g.term + uint64(rng.IntN(2)))
		}
		count := uint32(1 + rng.IntN(3))
		p := Publish{UID: uids[rng.IntN(len(uids))], Batch: batches[count]}
		if p.UID == uids[0] {
			p.Partition = rng.Uint32N(3)
		}
		s := stream(p.UID, p.Partition)
		if rng.IntN(2) == 0 {
			p.HasID, p.ID = true, HashID(s, fmt.Sprint(rng.IntN(40)))
		}
		var key string // the producer's key in the maps seqs and epochs
		if rng.IntN(2) == 0 {
			name := fmt.Sprint(rng.IntN(2))
			p.HasProducer, p.Producer = true, HashProducer(name)
			key = fmt.Sprint(name, s)
			if rng.IntN(20) == 0 {
				begun := g.send1(NewProducer(s, p.Producer, 0))
				want := m.begin(p, elapsed(g.log.entries))
				if begun.Code != OK || begun.Offset != want.Offset || begun.Expected != want.Expected {
					t.Fatalf("seed %d: a new epoch: %+v, want %+v", seed, begun, want)
				}
				epochs[key], seqs[key] = begun.Offset, begun.Expected-1
			}
			p.Epoch = epochs[key]
			switch rng.IntN(8) {
			case 6:
				p.Epoch = max(p.Epoch, 1) - 1
			case 7:
				p.Epoch = 0
			case 0:
				p.Seq = uint64(rng.IntN(20))
			case 1:
				p.Seq = seqs[key] + uint64(rng.IntN(3))
			default:
				p.Seq = seqs[key] + 1
			}
		}
		got := g.publish(p)
		m.topics[p.UID] = configure{Partitions: 3, DedupWindowUS: g.broker.topics[p.UID].dedupWindowUS}
		was, began := lasted, raw
		if lasted, raw = elapsed(g.log.entries), uint64(g.raw); lasted-was > raw-began {
			t.Fatalf("seed %d: %d us count, %d have passed", seed, lasted-was, raw-began)
		}
		want := m.publish(p, count, lasted)
		want.Sequence, want.Stamp, want.Term, want.Index = got.Sequence, got.Stamp, got.Term, got.Index
		if got != want {
			t.Fatalf("seed %d: publish %+v\n got %+v\nwant %+v", seed, p, got, want)
		}
		if p.HasProducer && got.Code == OK && !(got.Duplicate && p.Seq <= seqs[key]) {
			seqs[key] = p.Seq + uint64(count) - 1
		}
		switch {
		case got.Duplicate && got.NoOffset:
			old++
		case got.Duplicate:
			dups++
		case got.Code == Gap || got.Code == Fenced:
			gaps++
		case got.Code == Busy:
			busy++
		}
	}
	if dups == 0 || gaps == 0 || seed%3 == 0 && busy == 0 {
		t.Fatalf("seed %d tried too little: %d duplicates, %d gaps, %d busy", seed, dups, gaps, busy)
	}
	rehearse(t, g)
}

// rehearse applies the log of g to a new broker, and checks that this broker ends with the same
// chain hash as g.broker.
func rehearse(t *testing.T, g *group) {
	t.Helper()
	b := NewBroker()
	for _, e := range g.log.entries {
		if _, err := b.Apply(e); err != nil {
			t.Fatal(err)
		}
	}
	if b.Chain() != g.broker.Chain() {
		t.Fatalf("chain %s after a replay, %s before", b.Chain(), g.broker.Chain())
	}
}

// A shard remembers the offsets of a producer's last 1,000 sequence numbers. If the producer
// repeats an older number, the result is a duplicate without an offset. But if the producer has no
// epoch, the message is refused instead: it may be a new message from another program that uses the
// same producer name.
func TestOldNumbersHaveNoOffset(t *testing.T) {
	for _, epoch := range []bool{true, false} {
		t.Run(fmt.Sprint("epoch=", epoch), func(t *testing.T) { oldNumbers(t, epoch) })
	}
}

func oldNumbers(t *testing.T, epoch bool) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	one := makeBatch(t, 1, "x")
	p := Publish{UID: a.UID, HasProducer: true, Producer: HashProducer("p"), Batch: one}
	if epoch {
		p.Epoch = g.send1(NewProducer(a, p.Producer, 0)).Offset
	}
	other := Publish{UID: a.UID, Batch: one}
	offset := map[uint64]uint64{}
	for seq := uint64(1); seq <= 3000; seq++ {
		p.Seq = seq
		offset[seq] = g.publish(p).Offset
		if seq%2 == 0 {
			// Interleave messages without a producer. The producer's offsets then have gaps. The
			// broker stores one "run" for each range of consecutive offsets, so it needs many runs.
			g.publish(other)
		}
	}
	if n := len(g.broker.producers.silent().runs); n > 2*rememberedSeqs+16 {
		t.Errorf("%d runs are kept", n)
	}
	for _, c := range []struct {
		seq   uint64
		known bool
	}{{3000, true}, {2001, true}, {2000, false}, {1, false}} {
		p.Seq = c.seq
		r := g.publish(p)
		if !epoch && !c.known {
			if r.Code != Gap || r.Expected != 3001 {
				t.Errorf("seq %d again: %+v", c.seq, r)
			}
			continue
		}
		if !r.Duplicate || r.NoOffset == c.known || c.known && r.Offset != offset[c.seq] {
			t.Errorf("seq %d again: %+v, first offset %d", c.seq, r, offset[c.seq])
		}
	}
}

// The setting dedupIds limits how many ids a shard remembers. If the limit is reached and all ids
// are inside their dedup windows, the shard refuses new ids until a window ends. It still accepts
// messages without an id, and still recognises the known ids.
func TestTooManyIDsAreRefused(t *testing.T) {
	g := newGroup(t)
	g.leader.o.DedupIDs = 1000
	a := stream(g.topic("a", func(s *Spec) { s.DedupWindowUS = 5e6 }), 0)
	id := func(i int) Publish {
		p := g.message(a, "x")
		p.HasID, p.ID = true, HashID(a, fmt.Sprint(i))
		return p
	}
	for round := range 5 {
		for i := range 1000 {
			if r := g.publish(id(round*1000 + i)); r.Code != OK || r.Duplicate {
				t.Fatalf("round %d id %d: %+v", round, i, r)
			}
		}
		if r := g.publish(id(-1)); r.Code != Busy {
			t.Fatalf("round %d, one too many: %+v", round, r)
		}
		if r := g.publish(g.message(a, "x")); r.Code != OK {
			t.Fatalf("without an id: %+v", r)
		}
		for i := range 1000 {
			if r := g.publish(id(round*1000 + i)); !r.Duplicate || r.Offset != uint64(round*1001+i) {
				t.Fatalf("round %d id %d again: %+v", round, i, r)
			}
		}
		g.pass(6_100_000)
	}
	if n := len(g.broker.ids.slots); n > 1000*17/16*5/4+64 {
		t.Errorf("the table has %d slots for 1000 ids", n)
	}
}

// New ids reuse the memory of forgotten ones.
func TestIDsNeedLittleMemory(t *testing.T) {
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	const limit = 20_000
	before := heap()
	var ids idTable
	for i := range uint64(20 * limit) {
		now := i * 1000
		if !ids.makeRoom(now, limit) {
			t.Fatalf("no room for id %d", i)
		}
		ids.insert(idSlot{HashProducer(fmt.Sprint(i)), i, now + 10*second}, limit)
		if len(ids.fresh) == limit {
			ids.fresh = nil // as after a checkpoint
		}
	}
	ids.fresh = nil
	if each := (heap() - before) / limit; each > 50 {
		t.Errorf("%d bytes for each id", each)
	}
	if _, ok := ids.lookup(HashProducer(fmt.Sprint(20*limit - 1))); !ok {
		t.Error("the last id is unknown")
	}
}

// A shard still remembers an id after its dedup window has ended. It forgets the id only when it
// needs the room for a new one, starting with the id whose window ended first.
func TestIDsAreRememberedWhileThereIsRoom(t *testing.T) {
	g := newGroup(t)
	g.leader.o.DedupIDs = 3
	long, short := stream(g.topic("long", func(s *Spec) { s.DedupWindowUS = 600e6 }), 0), stream(g.topic("short", func(s *Spec) { s.DedupWindowUS = 1e6 }), 0)
	expect := func(what string, s Stream, id string, duplicate bool) {
		t.Helper()
		p := g.message(s, "x")
		p.HasID, p.ID = true, HashID(s, id)
		if r := g.publish(p); r.Code != OK || r.Duplicate != duplicate {
			t.Errorf("%s: %+v", what, r)
		}
	}
	expect("first", long, "invoice-7", false)
	g.pass(660e6)
	expect("eleven minutes later", long, "invoice-7", true)
	g.pass(24 * 3600e6)
	expect("a day later", long, "invoice-7", true)
	expect("a second id", long, "b", false)
	expect("a third id, with a short window", short, "c", false)
	expect("a fourth, which takes the place of the first", long, "d", false)
	expect("the second is known", long, "b", true)
	g.pass(2e6)
	expect("the first again, which takes the place of the third", long, "invoice-7", false)
	expect("the second is known", long, "b", true)
	expect("the fourth is known", long, "d", true)
}

// Ids and producers expire by the shard's elapsed time, and one entry can advance that time by
// little more than an hour. So an idle leader writes a Clock command every hour, as long as the
// shard has ids or producers that can expire.
func TestIdleShardWritesClocks(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", func(s *Spec) { s.DedupWindowUS = 5400e6 }), 0)
	p := g.message(a, "x")
	p.HasID, p.ID = true, HashID(a, "i")
	g.publish(p)
	g.pass(60e6) // first let the leader write the Clock that follows any publish
	g.leader.Tick()
	g.step()
	for _, c := range []struct {
		us    int64
		clock bool
	}{{1800e6, false}, {1799e6, false}, {1e6, true}, {1800e6, false}, {1800e6, true}, {1800e6, false}, {1800e6, false}, {1800e6, false}} {
		g.now, g.raw = g.now+c.us, g.raw+c.us
		if g.leader.Tick(); g.leader.Pending() != c.clock {
			t.Fatalf("after %d more seconds: a clock is due: %v", c.us/1e6, !c.clock)
		}
		g.step()
	}
}

// Ids are remembered for their dedup window, and producers for seven days. Both periods are
// measured in the shard's elapsed time. They must not get shorter or longer if the clock of a
// leader, or of the whole cluster, is wrong.
func TestWrongClocksDoNotShortenWindows(t *testing.T) {
	const minute, window = 60_000_000, 120_000_000
	for _, wrong := range []int64{5 * 60 * minute, 8 * 24 * 60 * minute, -5 * 60 * minute} {
		for _, eps := range []int64{-1, 50} {
			t.Run(fmt.Sprintf("%v eps=%d", time.Duration(wrong*1000), eps), func(t *testing.T) {
				g := newGroup(t)
				g.leader.o.DedupIDs = 2
				g.now, g.eps = 1_795_341_600_000_000, 50
				a := stream(g.topic("a", func(s *Spec) { s.DedupWindowUS = window }), 0)
				with := func(id string) Publish {
					p := g.message(a, "x")
					p.HasID, p.ID = true, HashID(a, id)
					return p
				}
				numbered := g.message(a, "x")
				numbered.HasProducer, numbered.Producer, numbered.Seq = true, HashProducer("p"), 1
				expect := func(what string, p Publish, duplicate bool) {
					t.Helper()
					if r := g.publish(p); r.Code != OK || r.Duplicate != duplicate {
						t.Fatalf("%s: %+v", what, r)
					}
				}
				expect("an id", with("before"), false)
				expect("a number", numbered, false)

				g.pass(minute)
				expect("a minute later", with("before"), true)
				g.now, g.eps = g.now+wrong, eps
				expect("at another time of day", with("before"), true)
				expect("the number", numbered, true)
				expect("another id", with("later"), false)

				if r := g.publish(with("third")); r.Code != Busy {
					t.Fatalf("a third id, while two are inside their windows: %+v", r)
				}

				g.pass(minute + 1_000_000)
				g.now, g.eps = g.now-wrong, 50
				expect("the third id, when the window of the first is over", with("third"), false)
				expect("the other one, whose window is not", with("later"), true)
				expect("the number", numbered, true)

				// Windows still end on time, although the shard's timestamps may now be days ahead.
				for i := range 10 {
					g.pass(window)
					expect("a new id", with(fmt.Sprint(i)), false)
				}
				g.pass(7 * 24 * 60 * minute)
				expect("the number, after seven days of silence", numbered, false)
				rehearse(t, g)
			})
		}
	}
}

// Elapsed time excludes the time between two terms and the time during which the host was
// suspended. All other time counts, so a dedup window still ends even if each term is shorter than
// the window.
func TestTimeBetweenTermsIsNotCounted(t *testing.T) {
	g := newGroup(t)
	epoch := uint32(0)
	g.leader.o.Raw = func() (time.Duration, uint32) { now, _ := g.steady(); return now, epoch }
	g.leader.o.DedupIDs = 1
	a := stream(g.topic("a", func(s *Spec) { s.DedupWindowUS = 10e6 }), 0)
	p := g.message(a, "x")
	p.HasID, p.ID = true, HashID(a, "i")
	g.publish(p)
	other := p
	other.ID = HashID(a, "j")
	for _, c := range []struct {
		name   string
		happen func()
		counts uint64
	}{
		{"three seconds", func() { g.pass(3e6) }, 3e6},
		{"no leader for an hour", func() { g.leader.Reset(0); g.pass(1800e6); g.lead(2) }, 0},
		{"a term of two seconds", func() { g.pass(2e6) }, 2e6},
		{"an entry that is lost with its term", func() {
			g.pass(1e6)
			g.send(n1, 99, NewPublish(p, 0, 0))
			g.leader.NextEntry(2)
			g.lead(3)
		}, 0},
		{"a nap", func() { g.pass(60e6); epoch++ }, 0},
		{"a clock that goes back", func() { g.raw -= 60e6 }, 0},
		{"the rest of the window", func() { g.pass(5e6) }, 5e6},
	} {
		was := g.broker.elapsed
		c.happen()
		if r := g.publish(p); !r.Duplicate || g.broker.elapsed-was != c.counts {
			t.Fatalf("%s: %d us count, want %d; %+v", c.name, g.broker.elapsed-was, c.counts, r)
		}
	}
	if r := g.publish(other); r.Code != Busy {
		t.Fatalf("in the second in which the window ends: %+v", r)
	}
	g.pass(1e6)
	if r := g.publish(other); r.Code != OK {
		t.Fatalf("behind it: %+v", r)
	}
}
