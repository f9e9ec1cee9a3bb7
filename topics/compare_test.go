package topics

import (
	"slices"
	"testing"
	"time"
)

// Logs that differ only in a message or in a timestamp have different chain hashes.
func TestTheChainCoversTheMessages(t *testing.T) {
	chain := func(value string, eps int64) Chain {
		b := NewBroker()
		data := AppendCommand(nil, Command{Kind: KindConfigure, Stamp: Stamp{TS: 1}, Body: encode(&configure{5, 0, 1, 1, 0})})
		data = AppendCommand(data, Command{Kind: KindPublish, Session: n1, Sequence: 1, Stamp: Stamp{TS: 2, Eps: eps},
			Body: NewPublish(Publish{UID: 5, Batch: makeBatch(t, 1, value)}, 0, 0).Body})
		if outs, err := b.Apply(Entry{Index: 1, Term: 1, Data: data, Pos: Pos{Segment: 1}}); err != nil || outs[0].Code != OK {
			t.Fatal(outs, err)
		}
		return b.Chain()
	}
	one := chain("one", 5)
	if again := chain("one", 5); again != one {
		t.Fatal("equal logs have different chain hashes")
	}
	if one == chain("two", 5) {
		t.Error("logs with different messages have the same chain hash")
	}
	if one == chain("one", 6) {
		t.Error("logs with different stamps have the same chain hash")
	}
}

// A Clock command carries the leader's chain hash, so that the replicas can compare their state.
// The leader writes one at the start of its first entry in a term, and within a minute after any
// other command. While the shard is idle, it writes no further Clock commands.
func TestReplicasCompareTheirState(t *testing.T) {
	g := newGroup(t)
	g.leader.o.ID = 7
	synced := uint64(0)
	g.leader.o.Replicas = func() []Replica { return []Replica{{7, synced}, {8, 1}} }
	s := stream(g.topic("a", nil), 0)
	clocks := 0
	step := func(want int, why string) {
		t.Helper()
		clocks = 0
		for data := g.leader.NextEntry(g.term); data != nil; data = g.leader.NextEntry(g.term) {
			index, chain := g.index, g.broker.Chain()
			g.apply(data)
			for _, r := range g.broker.Reports() {
				clocks++
				if r != (ChainReport{RaftID: 7, Index: index, Chain: chain}) {
					t.Fatalf("%s: %+v", why, r)
				}
			}
		}
		if clocks != want {
			t.Fatalf("%s: %d clocks, want %d", why, clocks, want)
		}
	}
	step(0, "nothing is written yet")
	g.send(n1, 1, NewPublish(g.message(s, "x"), 0, 0))
	if ks := kinds(t, g.leader.NextEntry(1)); !slices.Equal(ks, []Kind{KindClock, KindConfigure, KindPublish}) {
		t.Fatalf("the first entry: %v", ks)
	}
	g.lead(2)
	g.publish(g.message(s, "x"))
	pass := func(d time.Duration) {
		g.pass(d.Microseconds())
		g.leader.Tick()
	}
	pass(59 * time.Second)
	step(0, "less than a minute later")
	synced = 3
	pass(time.Second)
	step(1, "a minute later")
	pass(10 * time.Minute)
	step(0, "nothing is new")
	if g.broker.Synced(7) != 3 || g.broker.Synced(8) != 1 || g.broker.Synced(9) != 0 {
		t.Fatalf("synced: %d, %d, %d", g.broker.Synced(7), g.broker.Synced(8), g.broker.Synced(9))
	}
	synced = 2
	g.lead(3)
	step(0, "a new leader has nothing to write yet")
	pass(time.Second)
	step(1, "a second later")
	disk := files{}
	disk.save(t, g.broker.Checkpoint(), true)
	again := NewBroker()
	if err := again.Restore(disk.reader()); err != nil {
		t.Fatal(err)
	}
	if again.Synced(7) != 3 {
		t.Fatalf("synced up to %d after a restart, it was 3", again.Synced(7))
	}
}

// A Clock command is ignored if it contains the index of its own entry or of a later one. The
// leader cannot have known anything about those entries when it wrote the command.
func TestInvalidClockIsIgnored(t *testing.T) {
	for _, c := range []clock{{Leader: 1, Index: 1}, {Leader: 1, Replicas: []Replica{{1, 1}}}, {Leader: 1, Replicas: []Replica{{1, 1 << 60}}}} {
		b := NewBroker()
		data := AppendCommand(nil, Command{Kind: KindClock, Body: encode(&c)})
		if _, err := b.Apply(Entry{Index: 1, Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
		if b.Synced(1) != 0 || len(b.Reports()) != 0 {
			t.Errorf("%+v has an effect", c)
		}
	}
}

func TestVerdict(t *testing.T) {
	a, b, c := Chain{1}, Chain{2}, Chain{3}
	for _, test := range []struct {
		name    string
		voters  int
		reports []ChainReport // received by replica 1
		want    Verdict
	}{
		{"nothing is known", 3, nil, Verdict{}},
		{"only one reported", 3, []ChainReport{{2, 10, a}}, Verdict{}},
		{"all agree", 3, []ChainReport{{1, 10, a}, {2, 10, a}, {3, 10, a}}, Verdict{}},
		{"at different indexes", 3, []ChainReport{{1, 10, a}, {2, 11, b}, {3, 12, c}}, Verdict{}},
		{"another one differs", 3, []ChainReport{{2, 10, a}, {3, 10, b}, {1, 10, a}}, Verdict{Differ: []uint64{3}, Index: 10, Confirmed: true}},
		{"this one differs", 3, []ChainReport{{1, 10, a}, {2, 10, b}, {3, 10, b}}, Verdict{Differ: []uint64{2, 3}, Index: 10, Outvoted: true}},
		{"two of three, no majority", 3, []ChainReport{{1, 10, a}, {2, 10, b}}, Verdict{Differ: []uint64{2}, Index: 10}},
		{"all differ", 3, []ChainReport{{1, 10, a}, {2, 10, b}, {3, 10, c}}, Verdict{Differ: []uint64{2, 3}, Index: 10}},
		{"two nodes never have a majority", 2, []ChainReport{{1, 10, a}, {2, 10, b}}, Verdict{Differ: []uint64{2}, Index: 10}},
		{"three of five differ from this one, and from each other", 5, []ChainReport{{1, 10, a}, {2, 10, b}, {3, 10, b}, {4, 10, c}},
			Verdict{Differ: []uint64{2, 3, 4}, Index: 10}},
		{"three of five", 5, []ChainReport{{1, 10, a}, {2, 10, b}, {3, 10, b}, {4, 10, b}, {5, 10, a}}, Verdict{Differ: []uint64{2, 3, 4}, Index: 10, Outvoted: true}},
		{"a majority formed at an older index", 3, []ChainReport{{1, 10, a}, {2, 10, b}, {1, 20, b}, {2, 20, c}, {3, 10, b}},
			Verdict{Differ: []uint64{2, 3}, Index: 10, Outvoted: true}},
		{"it was repaired", 3, []ChainReport{{1, 10, a}, {2, 10, a}, {3, 10, b}, {1, 20, a}, {2, 20, a}, {3, 20, a}}, Verdict{}},
		{"an unknown replica", 3, []ChainReport{{1, 10, a}, {8, 10, b}, {9, 10, b}}, Verdict{}},
		{"a second report of the same index", 3, []ChainReport{{1, 10, a}, {2, 10, a}, {2, 10, b}}, Verdict{}},
	} {
		all := []uint64{1, 2, 3, 4, 5}
		compare := NewComparison(1, all[:test.voters])
		for _, r := range test.reports {
			compare.Add(r)
		}
		got := compare.Verdict()
		if !slices.Equal(got.Differ, test.want.Differ) || got.Index != test.want.Index || got.Outvoted != test.want.Outvoted || got.Confirmed != test.want.Confirmed {
			t.Errorf("%s: %+v, want %+v", test.name, got, test.want)
		}
	}
}

// Replica 3 is replaced by replica 13, which starts as a learner. Even as a learner, replica 13
// compares its data with that of the voters. Once it has become a voter, its reports count and
// those of replica 3 no longer do.
func TestComparisonAfterAReplacement(t *testing.T) {
	a, b := Chain{1}, Chain{2}
	old, learner := NewComparison(1, []uint64{1, 2, 3}), NewComparison(13, []uint64{1, 2, 3})
	for _, r := range []ChainReport{{1, 10, a}, {3, 10, b}} {
		old.Add(r)
	}
	if v := old.Verdict(); !slices.Equal(v.Differ, []uint64{3}) {
		t.Fatalf("before: %+v", v)
	}
	old.SetVoters([]uint64{1, 2, 13})
	old.Add(ChainReport{3, 20, b})
	if v := old.Verdict(); v.Differ != nil {
		t.Errorf("a replica that was removed still counts: %+v", v)
	}
	if old.Add(ChainReport{13, 10, b}); !slices.Equal(old.Verdict().Differ, []uint64{13}) {
		t.Errorf("the new replica differs: %+v", old.Verdict())
	}
	for _, r := range []ChainReport{{13, 10, b}, {1, 10, a}, {2, 10, a}} {
		learner.Add(r)
	}
	if v := learner.Verdict(); !v.Outvoted || !slices.Equal(v.Differ, []uint64{1, 2}) {
		t.Errorf("a learner that differs from the majority must stop: %+v", v)
	}
}

// Only a limited number of reports is kept per replica, and one replica's reports never evict
// another's.
func TestComparisonIsBounded(t *testing.T) {
	c := NewComparison(1, []uint64{1, 2, 3})
	c.Add(ChainReport{RaftID: 1, Index: 1})
	c.Add(ChainReport{RaftID: 3, Index: 1, Chain: Chain{1}})
	for i := range uint64(10_000) {
		c.Add(ChainReport{RaftID: 2, Index: i})
	}
	if n := len(c.kept[2]); n != keptReports || cap(c.kept[2]) > 2*keptReports {
		t.Errorf("%d reports are kept", n)
	}
	if v := c.Verdict(); !slices.Equal(v.Differ, []uint64{3}) {
		t.Errorf("%+v", v)
	}
}
