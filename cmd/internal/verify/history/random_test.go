package history

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// steps is a clock that advances whenever it is read.
type steps struct {
	timesvc.Clock
	now time.Duration
}

func (s *steps) Mono() time.Duration {
	s.now += time.Microsecond
	return s.now
}

// model is a correct cluster. Its publishes take effect and return at random later times.
type model struct {
	*Recorder
	random    *rand.Rand
	logs      [][]*wire.Message
	waiting   []Attempt // sent, but not stored yet
	responses []func()
	positions map[[2]int]int // by client and partition
	committed []int64
}

// simulate returns the record of a correct run with about n operations.
func simulate(seed uint64, n int) *Record {
	setup := Setup{Topic: "t", Partitions: 3, Nodes: []string{"n1", "n2", "n3"}}
	m := &model{Recorder: NewRecorder(&steps{}, setup), random: rand.New(rand.NewPCG(seed, 0)),
		logs: make([][]*wire.Message, 3), positions: map[[2]int]int{}, committed: []int64{-1, -1, -1}}
	for _, c := range story().Clients {
		m.AddClient(c)
	}
	for r := &m.record; len(r.Publishes)+len(r.Reads)+len(r.Deliveries)+len(r.Commits)+len(r.Lookups) < n; {
		m.step()
	}
	for m.Heal(); len(m.Waiting()) > 0; {
		m.step()
	}
	for _, node := range setup.Nodes {
		for p, log := range m.logs {
			l := Log{Node: node, Partition: p}
			for _, stored := range log {
				l.Messages = append(l.Messages, m.Observe(stored))
			}
			m.AddLog(l)
		}
	}
	return m.Record()
}

func (m *model) step() {
	p, start := m.random.IntN(len(m.logs)), m.Now()
	switch dice := m.random.IntN(20); {
	case dice < 4:
		m.waiting = append(m.waiting, m.Begin(dice%2))
	case dice < 9 && len(m.waiting) > 0:
		m.apply(m.waiting[0], p)
		m.waiting = m.waiting[1:]
	case dice < 15 && len(m.responses) > 0:
		i := m.random.IntN(len(m.responses))
		m.responses[i]()
		m.responses = slices.Delete(m.responses, i, i+1)
	case dice == 15:
		next := uint64(len(m.logs[p]))
		m.responses = append(m.responses, func() { m.AddRead(Read{reader, Span{start, m.Now()}, "n1", p, next}) })
	case dice == 16:
		m.consume(subscriber, p)
	case dice == 17:
		m.AddLookup(Lookup{group, Span{start, m.Now()}, p, m.committed[p]})
		m.positions[[2]int{group, p}] = int(max(m.committed[p], 0)) // a rebalance
		next, outcome := int64(m.consume(group, p)), Outcome(m.random.IntN(3))
		if outcome == Acknowledged || outcome == Unknown && m.random.IntN(2) == 0 {
			m.committed[p] = next
		}
		m.AddCommit(Commit{group, Span{m.Now(), m.Now()}, p, next, outcome})
	}
}

func (m *model) apply(a Attempt, p int) {
	outcome, receipt := Acknowledged, wire.Receipt{}
	if m.random.IntN(5) == 0 {
		outcome = Outcome(m.random.IntN(3))
	}
	if outcome == Acknowledged || outcome == Unknown && m.random.IntN(2) == 0 {
		offset := uint64(len(m.logs[p]))
		m.logs[p] = append(m.logs[p], &wire.Message{Topic: "t", Partition: p, Offset: offset, Stamp: stampAt(offset), ID: a.ID, Value: a.Value})
		receipt = wire.Receipt{Topic: "t", Partition: p, Ack: wire.Ack{Offset: offset, Stamp: stampAt(offset)}}
	}
	m.responses = append(m.responses, func() { m.Finish(a, outcome, receipt, nil) })
}

func (m *model) consume(client, p int) int {
	for _, stored := range m.logs[p][m.positions[[2]int{client, p}]:] {
		m.Deliver(client, stored)
	}
	m.positions[[2]int{client, p}] = len(m.logs[p])
	return len(m.logs[p])
}

// A correct run passes, and fails once any acknowledged message of any replica is removed, repeated
// or damaged.
func TestRandomRuns(t *testing.T) {
	t.Parallel()
	for seed := range uint64(60) {
		r := simulate(seed, 600)
		if res := Check(r); res.Verdict != Pass || len(res.Unchecked) > 0 {
			t.Fatalf("seed %d: %s: %+v %q", seed, res.Reason, res.Violations, res.Unchecked)
		}
		random := rand.New(rand.NewPCG(seed, 1))
		acks := slices.DeleteFunc(slices.Clone(r.Publishes), func(p Publish) bool { return p.Outcome != Acknowledged })
		victim := acks[random.IntN(len(acks))].Receipt
		l, i := &r.Logs[3*random.IntN(3)+victim.Partition], int(victim.Offset)
		want := []Property{Lost, Duplicate, Phantom}[seed%3]
		switch want {
		case Lost:
			l.Messages = slices.Delete(l.Messages, i, i+1)
		case Duplicate:
			l.Messages = append(l.Messages, messageAt(l.next(), l.Messages[i].Client, l.Messages[i].Number))
		case Phantom:
			l.Messages[i].Damage = "junk"
		}
		if res := Check(r); res.Count(want) != 1 || res.Count(Diverged) == 0 {
			t.Errorf("seed %d: %s, want one %s, and diverged", seed, res.Reason, want)
		}
	}
}

func TestObserveNoticesEveryChange(t *testing.T) {
	t.Parallel()
	r := NewRecorder(&steps{}, Setup{Topic: "t"})
	plain, withID := r.Begin(r.AddClient(Client{Padding: 60})), r.Begin(r.AddClient(Client{IDs: true}))
	for _, c := range []struct {
		m      wire.Message
		intact bool
	}{
		{wire.Message{Topic: "t", Value: plain.Value}, true},
		{wire.Message{Topic: "t", Value: withID.Value, ID: withID.ID}, true},
		{wire.Message{Topic: "t", Value: withID.Value, Unstamped: true}, true},
		{wire.Message{Topic: "t", Value: withID.Value}, false},
		{wire.Message{Topic: "t", Value: plain.Value, ID: withID.ID}, false},
		{wire.Message{Topic: "u", Value: plain.Value}, false},
		{wire.Message{Topic: "t", Value: plain.Value[:50]}, false},
		{wire.Message{Topic: "t", Value: bytes.ToUpper(plain.Value)}, false},
		{wire.Message{Topic: "t", Value: []byte("2.0 ")}, false},
		{wire.Message{Topic: "t"}, false},
	} {
		if m := r.Observe(&c.m); (m.Damage == "") != c.intact {
			t.Errorf("%q with id %q in %s: damage %q", c.m.Value, c.m.ID, c.m.Topic, m.Damage)
		}
	}
}

func FuzzObserve(f *testing.F) {
	for _, value := range []string{"0.3 def", "00.3 def", "0.-1 ", "0.999999999999 ", "."} {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		r := NewRecorder(&steps{}, Setup{})
		r.AddClient(Client{})
		if m := r.Observe(&wire.Message{Value: value}); m.Damage == "" && !bytes.Equal(m.appendValue(nil, 0), value) {
			t.Errorf("%q passes as message %s", value, m.Key)
		}
	})
}

// The final logs of three replicas come on top of the million operations.
func BenchmarkCheckMillionOperations(b *testing.B) {
	r := simulate(1, 1_000_000)
	for b.Loop() {
		if res := Check(r); res.Verdict != Pass {
			b.Fatal(res.Reason)
		}
	}
}

// If an old message counted while it is in flight again, Waiting would end the run too early.
func TestOldMessageIsNoProgress(t *testing.T) {
	t.Parallel()
	r := NewRecorder(&steps{}, Setup{Topic: "t"})
	old := r.Begin(r.AddClient(Client{IDs: true, Occasional: true}))
	sub := r.AddClient(Client{Name: "subscriber", Role: Subscriber})
	r.Heal()
	for _, c := range []struct {
		a       Attempt
		waiting int
	}{{r.BeginAgain(old.Key), 1}, {r.Begin(old.Client), 0}} {
		r.Deliver(sub, &wire.Message{Topic: "t", ID: c.a.ID, Value: c.a.Value})
		if got := r.Waiting(); len(got) != c.waiting {
			t.Errorf("after message %s: waiting for %q, want %d clients", c.a.Key, got, c.waiting)
		}
	}
}
