package topics

import (
	"maps"
	"slices"
	"testing"
)

// A shard refuses a message whose partition was computed from an outdated partition count. But if
// that message is already stored, the shard answers that it is a duplicate.
func TestAShardRefusesAnotherNumberOfPartitions(t *testing.T) {
	g := newGroup(t)
	uid := g.topic("a", nil)
	p := g.message(stream(uid, 0), "x")
	p.Partitions, p.HasProducer, p.Producer, p.Seq = 1, true, HashProducer("p"), 1
	if r := g.publish(p); r.Code != OK {
		t.Fatal(r.Code.Text(0))
	}
	g.topic("a", func(s *Spec) { s.Partitions = 3 })
	for _, step := range []struct {
		what       string
		partitions uint32
		seq        uint64
		code       Code
		duplicate  bool
	}{
		{"the next message", 1, 2, Repartitioned, false},
		{"the one after it", 1, 3, Repartitioned, false},
		{"a message that was stored", 1, 1, OK, true},
		{"the next message, chosen again", 3, 2, OK, false},
	} {
		p.Partitions, p.Seq = step.partitions, step.seq
		if r := g.publish(p); r.Code != step.code || r.Duplicate != step.duplicate {
			t.Errorf("%s: %s, duplicate %v", step.what, r.Code.Text(r.Expected), r.Duplicate)
		}
	}
}

// A topic starts to use new partitions once its shards have confirmed them. The catalogue remembers
// each earlier partition count for one dedup window. The count determines the partition of a
// message, so the earlier count is needed to find the ids of messages that were stored before the
// change.
func TestEarlierPartitions(t *testing.T) {
	g := newGroup(t)
	window := func(n uint32) func(*Spec) { return func(s *Spec) { s.Partitions, s.DedupWindowUS = n, 10e6 } }
	uid := g.topic("a", window(1))
	pass := func(us uint32) {
		g.catIdx++
		data := AppendCommand(beginEntry(nil, 1, us), Command{Kind: KindStart, Session: ForwardingSession{9, g.catIdx}, Sequence: 1, Stamp: Stamp{TS: g.cat.last.TS + 1}})
		if _, err := g.cat.Apply(Entry{Index: g.catIdx, Term: 1, Data: data}); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		what    string
		happen  func()
		inUse   uint32
		earlier []uint32
	}{
		{"before", func() {}, 1, nil},
		{"more partitions are requested", func() { g.topic("a", window(2)); g.topic("a", window(3)) }, 1, nil},
		{"an earlier change is confirmed", func() { g.catalogue(NewConfirm(Confirm{uid, g.catIdx - 1})) }, 1, nil},
		{"confirmed", g.settle, 3, []uint32{1}},
		{"again, within the window", func() { pass(4e6); g.topic("a", window(6)); g.settle() }, 6, []uint32{1, 3}},
		{"the first is forgotten", func() { pass(6e6) }, 6, []uint32{3}},
		{"all are forgotten", func() { pass(4e6) }, 6, nil},
		{"with a shorter window for later ids", func() {
			g.topic("a", func(s *Spec) { s.Partitions, s.DedupWindowUS = 7, 1e6 })
			g.settle()
			pass(4e6)
		}, 7, []uint32{6}},
	} {
		step.happen()
		saved, restored := files{}, NewCatalogue()
		g.cat.saved = false
		g.cat.changed = slices.Collect(maps.Values(g.cat.byUID))
		saved.save(t, g.cat.Checkpoint(), false)
		if err := restored.Restore(saved.reader()); err != nil {
			t.Fatal(err)
		}
		for who, c := range map[string]*Catalogue{"": g.cat, ", restored": restored} {
			a, _ := c.Topic(uid)
			if _, waits := c.nextExpiry(); a.Partitions != step.inUse || !slices.Equal(a.Earlier, step.earlier) || waits != (step.earlier != nil) {
				t.Errorf("%s%s: %d partitions, earlier %v, %v", step.what, who, a.Partitions, a.Earlier, waits)
			}
		}
	}
}

// A change of dedupWindow or retention stays pending until the shards have applied it. A change of
// maxMessageBytes does not involve the shards, and is confirmed at once.
func TestNewSettingsWaitForTheShards(t *testing.T) {
	g := newGroup(t)
	uid := g.topic("a", func(s *Spec) { s.DedupWindowUS = 0 })
	g.topic("a", func(s *Spec) { s.DedupWindowUS = 0; s.MaxMessageBytes = 100 })
	if !g.cat.Confirmed(uid) {
		t.Error("a change of maxMessageBytes waits for the shards")
	}
	g.topic("a", nil)
	if g.cat.Confirmed(uid) {
		t.Fatal("the change is confirmed before a shard has applied it")
	}
	g.settle()
	if a, _ := g.cat.Topic(uid); !g.cat.Confirmed(uid) || a.Partitions != 1 || a.Earlier != nil {
		t.Errorf("%+v", a)
	}
	g.topic("a", func(s *Spec) { s.Messages = 5 })
	if g.cat.Confirmed(uid) {
		t.Error("a change of the retention is confirmed before a shard has applied it")
	}
}

// After a topic gets more partitions, a resent message may go to a different partition than the
// original did. This test covers the two commands that keep it from being stored twice. Lookup
// finds the message's id in the old partition. Skip uses up the producer's sequence number in the
// new partition without storing the message again.
func TestLookupAndSkip(t *testing.T) {
	g := newGroup(t)
	was := stream(g.topic("a", func(s *Spec) { s.Partitions = 2 }), 0)
	now := stream(was.UID, 1)
	ask := func(r Request) Result {
		t.Helper()
		next, _ := g.broker.NextSequence(n1)
		g.send(n1, next, r)
		return g.step()[0].Result
	}
	lookup := func(id string) Result {
		return ask(NewLookup(Publish{UID: was.UID, HasID: true, ID: HashID(was, id)}, 0))
	}
	p := g.message(was, "x")
	p.HasID, p.ID = true, HashID(was, "i")
	g.publish(g.message(was, "first"))
	g.publish(p)
	if r := lookup("i"); !r.Duplicate || r.Offset != 1 || r.Partition != 0 {
		t.Errorf("%+v", r)
	}
	if r := lookup("j"); r.Code != OK || r.Duplicate {
		t.Errorf("%+v", r)
	}
	numbered := g.message(now, "y")
	numbered.HasProducer, numbered.Producer = true, HashProducer("p")
	for _, step := range []struct {
		seq       uint64
		skip      bool
		code      Code
		duplicate bool
	}{{1, false, OK, false}, {2, true, OK, false}, {2, true, OK, false}, {4, true, Gap, false}, {3, false, OK, false}, {1, false, OK, true}, {2, false, OK, true}, {3, false, OK, true}} {
		numbered.Seq = step.seq
		r := NewPublish(numbered, 0, 0)
		if step.skip {
			skipped := numbered
			skipped.Batch = nil
			r = NewSkip(skipped, 0)
		}
		got := ask(r)
		if got.Code != step.code || got.Duplicate != step.duplicate || got.NoOffset != (step.duplicate && step.seq == 2) || step.seq == 3 && got.Offset != 1 {
			t.Errorf("%+v: %+v", step, got)
		}
	}
}
