package topics

import (
	"bytes"
	"slices"
	"testing"
)

var n1 = ForwardingSession{RaftID: 1, Start: 1}

// kinds returns the kinds of the commands in an entry.
func kinds(t *testing.T, data []byte) (ks []Kind) {
	t.Helper()
	it := Commands(data)
	for it.Next() {
		ks = append(ks, it.Command.Kind)
	}
	if it.Err() != nil {
		t.Fatal(it.Err())
	}
	return ks
}

// The leader writes a topic's settings just before the topic's first publish, in the same entry. It
// does not repeat them for later publishes, even if the entry with the settings has not been
// applied yet. It writes them again when they have changed.
func TestSettingsPrecedeTheFirstPublish(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	pub := NewPublish(g.message(a, "x"), 0, 0)
	g.send(n1, 1, pub)
	first := g.leader.NextEntry(1)
	if ks := kinds(t, first); !slices.Equal(ks, []Kind{KindClock, KindConfigure, KindPublish}) {
		t.Fatal(ks)
	}
	g.send(n1, 2, pub)
	second := g.leader.NextEntry(1)
	if ks := kinds(t, second); !slices.Equal(ks, []Kind{KindPublish}) {
		t.Fatal(ks)
	}
	g.apply(first)
	g.apply(second)
	g.topic("a", func(s *Spec) { s.DedupWindowUS = 1 })
	g.send(n1, 3, pub)
	if ks := kinds(t, g.leader.NextEntry(1)); !slices.Equal(ks, []Kind{KindConfigure, KindPublish}) {
		t.Fatal(ks)
	}
}

// The node that sends a request has looked up the topic in its own copy of the catalogue. The
// request waits until the leader's copy is at least as new. Later requests of the same forwarding
// session wait too, but requests of other sessions do not.
func TestRequestsWaitForTheCatalogue(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	late := NewPublish(g.message(a, "x"), 0, g.catIdx+1)
	g.send(n1, 1, late, NewPublish(g.message(a, "y"), 0, 1))
	if g.leader.NextEntry(1); g.leader.Pending() {
		t.Fatal("pending before the catalogue is new enough")
	}
	g.send(ForwardingSession{2, 1}, 1, NewPublish(g.message(a, "z"), 0, 0))
	if outs := g.step(); len(outs) != 1 || outs[0].Session.RaftID != 2 {
		t.Fatalf("%+v", outs)
	}
	g.topic("b", nil)
	if !g.leader.Pending() {
		t.Fatal("not pending although the catalogue is new enough")
	}
	if outs := g.step(); len(outs) != 2 || outs[0].Sequence != 1 || outs[1].Sequence != 2 {
		t.Fatalf("%+v", outs)
	}
}

func TestRefusalsUseTheirNumber(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	out := a
	out.Partition = 1
	g.send(n1, 1,
		NewPublish(g.message(stream(77, 0), "no such uid"), 0, 0),
		NewPublish(g.message(out, "no such partition"), 0, 0),
		Request{Kind: KindPublish, Body: []byte("not a publish")},
		Request{Kind: KindDrop, Body: []byte("not a drop")},
		NewPublish(Publish{UID: a.UID, Batch: []byte("not a batch")}, 0, 0),
		NewPublish(g.message(a, "fine"), 0, 0),
	)
	var codes []Code
	for _, o := range g.step() {
		codes = append(codes, o.Code)
	}
	if want := []Code{NoTopic, OutOfRange, Malformed, Malformed, Malformed, OK}; !slices.Equal(codes, want) {
		t.Fatalf("%v, want %v", codes, want)
	}
	if _, next := g.broker.Offsets(a); next != 1 {
		t.Fatalf("next offset %d", next)
	}
}

// Receive accepts each sequence number once, answers a gap with the expected number, and returns
// the results of requests that were already applied.
func TestDuplicatesInFlightGapsAndAnswers(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	pub := func() Request { return NewPublish(g.message(a, "x"), 0, 0) }
	g.send(n1, 1, pub(), pub())
	if answers, nack := g.send(n1, 2, pub(), pub()); answers != nil || nack != nil {
		t.Fatal(answers, nack)
	}
	if _, nack := g.send(n1, 5, pub()); nack == nil || nack.Expect != 4 || nack.Busy {
		t.Fatalf("%+v", nack)
	}
	outs := slices.Clone(g.step())
	if len(outs) != 3 {
		t.Fatalf("%+v", outs)
	}
	answers, nack := g.send(n1, 1, pub(), pub(), pub(), pub())
	if nack != nil || len(answers) != 3 || answers[1] != outs[1].Result {
		t.Fatal(answers, nack)
	}
	g.lead(2)
	if answers, _ := g.send(n1, 3, pub()); len(answers) != 1 || answers[0] != outs[2].Result {
		t.Fatalf("after an election: %+v", answers)
	}
	// A new session begins at 1, and the previous one is ignored from then on.
	n1b := ForwardingSession{RaftID: 1, Start: 2}
	g.send(n1b, 1, pub())
	if outs := g.step(); len(outs) != 1 || outs[0].Session != n1b || outs[0].Offset != 3 {
		t.Fatalf("%+v", outs)
	}
	if answers, nack := g.send(n1, 4, pub()); answers != nil || nack != nil || g.leader.Pending() {
		t.Fatal("a request of an earlier session is accepted")
	}
}

func TestLast4096ResultsAreRemembered(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	const n = 10_000
	for i := uint64(1); i <= n; i++ {
		g.send(n1, i, NewPublish(g.message(a, "x"), 0, 0))
		if i%100 == 0 {
			g.step()
		}
	}
	for i := uint64(n); i > n-rememberedResults; i-- {
		if r, ok := g.broker.Remembered(n1, i); !ok || r.Sequence != i || r.Offset != i-1 {
			t.Fatalf("number %d: %+v %v", i, r, ok)
		}
	}
	if _, ok := g.broker.Remembered(n1, n-rememberedResults); ok {
		t.Fatal("more than rememberedResults results are remembered")
	}
}

func TestFullQueueIsBusy(t *testing.T) {
	g := newGroup(t)
	g.leader.o.QueueBytes = 10_000
	a := stream(g.topic("a", nil), 0)
	big := NewPublish(g.message(a, string(make([]byte, 3000))), 0, 0)
	_, nack := g.send(n1, 1, big, big, big, big)
	if nack == nil || !nack.Busy || nack.Expect != 4 {
		t.Fatalf("%+v", nack)
	}
	if outs := g.step(); len(outs) != 3 {
		t.Fatalf("%d outcomes", len(outs))
	}
	if g.leader.queued != 0 {
		t.Fatalf("%d bytes count as queued in an empty queue", g.leader.queued)
	}
	if _, nack := g.send(n1, 4, NewPublish(g.message(a, string(make([]byte, 20000))), 0, 0)); nack != nil {
		t.Fatalf("an empty queue refuses a large request: %+v", nack)
	}
}

// Commands are combined into entries of at most EntryBytes. A command that exceeds this limit gets
// an entry of its own.
func TestEntryBytes(t *testing.T) {
	g := newGroup(t)
	g.leader.o.EntryBytes = 5000
	a := stream(g.topic("a", nil), 0)
	small := NewPublish(g.message(a, string(make([]byte, 1000))), 0, 0)
	large := NewPublish(g.message(a, string(make([]byte, 9000))), 0, 0)
	g.send(n1, 1, small)
	g.step() // get the entry with the topic's settings out of the way
	g.send(n1, 2, small, small, small, small, small, large, small)
	var got []int
	for data := g.leader.NextEntry(1); data != nil; data = g.leader.NextEntry(1) {
		if cap(data) > len(data)+len(data)/2 {
			t.Errorf("an entry of %d bytes takes %d", len(data), cap(data))
		}
		got = append(got, len(kinds(t, data)))
		g.apply(data)
	}
	if !slices.Equal(got, []int{4, 1, 1, 1}) {
		t.Fatalf("commands per entry: %v", got)
	}
}

// The test checks the stamp that the leader gives a message. Its timestamp is above the previous
// timestamp, and is not below the reference time. If the timestamp is ahead of the reference time,
// the difference is added to Eps. Eps is -1 if the clock is not synchronised, or if Eps would
// otherwise exceed 500 ms. The Lamport time is above the one that the client sent.
func TestStamps(t *testing.T) {
	for _, c := range []struct {
		name         string
		last, ref    int64
		eps          int64
		lastLam, lam uint64
		ts           uint64
		wantEPS      int64
		wantLam      uint64
	}{
		{"the reference is later", 1000, 5000, 10, 7, 0, 5000, 10, 8},
		{"the stamp runs ahead", 5000, 4000, 10, 7, 0, 5001, 1011, 8},
		{"the client is ahead", 1000, 5000, 10, 7, 20, 5000, 10, 21},
		{"unsynchronised", 5000, 4000, -1, 7, 0, 5001, -1, 8},
		{"too far ahead", 1_000_000, 4000, 10, 7, 0, 1_000_001, -1, 8},
		{"too uncertain", 1000, 5000, 600_000, 7, 0, 5000, -1, 8},
		{"one node is certain", 1000, 5000, 0, 7, 0, 5000, 0, 8},
		{"its first message too", 0, 5000, 0, 0, 0, 5000, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newGroup(t)
			a := stream(g.topic("a", nil), 0)
			if c.last > 0 {
				g.apply(AppendCommand(nil, Command{Kind: KindConfigure, Stamp: Stamp{TS: uint64(c.last), Lamport: c.lastLam},
					Body: encode(&configure{a.UID, 0, 1, 1, 0})}))
			}
			g.now, g.eps = c.ref, c.eps
			g.send(n1, 1, NewPublish(g.message(a, "x"), c.lam, 0))
			o := g.step()[0]
			if o.TS != c.ts || o.Eps != c.wantEPS || o.Lamport != c.wantLam {
				t.Fatalf("%+v", o.Result)
			}
		})
	}
}

func TestTimestampsIncreaseBeforeApply(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	var entries [][]byte
	for i := range uint64(5) {
		g.send(n1, i+1, NewPublish(g.message(a, "x"), 0, 0))
		entries = append(entries, g.leader.NextEntry(1))
	}
	last := Stamp{}
	for _, e := range entries {
		for _, o := range g.apply(e) {
			if o.Code != OK || o.TS <= last.TS || o.Lamport <= last.Lamport {
				t.Fatalf("%+v after %+v", o.Result, last)
			}
			last = Stamp{TS: o.TS, Lamport: o.Lamport}
		}
	}
}

// The shard's log records the newest catalogue index that its commands were based on. A leader does
// not propose requests while its own copy of the catalogue is older than that. Otherwise it could
// accept messages for a topic that the shard has dropped, and configure that topic again.
func TestLeaderWithOlderCatalogueWaits(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	g.publish(g.message(a, "x"))
	older := NewCatalogue()
	saved := files{}
	saved.save(t, g.cat.Checkpoint(), false)
	if err := older.Restore(saved.reader()); err != nil {
		t.Fatal(err)
	}
	g.catalogue(NewDelete(Delete{Name: "a"}))
	g.settle()

	g.leader.o.View, g.leader.catalogue = older, 0
	g.lead(2)
	g.leader.Receive(n1, []Request{{Sequence: 2, Catalogue: older.Version(), Kind: KindPublish, Body: NewPublish(g.message(a, "late"), 0, 0).Body}})
	if outs := g.step(); len(outs) != 0 || g.leader.Pending() {
		t.Fatalf("decided with an older catalogue: %+v", outs)
	}
	// A Configure based on an older copy of the catalogue has no effect, even if it reaches the log.
	g.apply(AppendCommand(nil, Command{Kind: KindConfigure, Stamp: Stamp{TS: g.broker.last.TS + 1}, Body: encode(&configure{a.UID, older.Version(), 1, 1, 0})}))
	if got := g.broker.topicUIDs(); len(got) != 0 {
		t.Fatalf("topics %v were configured again", got)
	}
	g.leader.o.View = g.cat
	if outs := g.step(); len(outs) != 1 || outs[0].Code != NoTopic {
		t.Fatalf("%+v", outs)
	}
}

// A leader writes its setting dedupIds into the log, but only if the log has a different value.
func TestDedupIDsComeFromTheLog(t *testing.T) {
	g := newGroup(t)
	g.leader.o.DedupIDs = 42
	g.step()
	if n, _ := g.broker.DedupIDs(); n != 42 {
		t.Fatalf("limit %d", n)
	}
	g.lead(2)
	if ks := kinds(t, g.leader.NextEntry(2)); slices.Contains(ks, KindLimits) {
		t.Fatalf("written again: %v", ks)
	}
}

func TestStoredPublishIsReadBack(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	p := g.message(a, "payload")
	p.HasID, p.ID = true, HashID(a, "id")
	p.HasProducer, p.Producer, p.Seq = true, HashProducer("p"), 1
	res := g.publish(p)
	l, ok := g.broker.locate(a, 0)
	if !ok || l.Term != res.Term || l.Index != res.Index || l.TS != res.TS {
		t.Fatalf("%+v %v", l, ok)
	}
	buf := make([]byte, l.Len)
	if err := g.log.ReadAt(buf, l.Pos); err != nil {
		t.Fatal(err)
	}
	s, err := DecodeStored(buf)
	if err != nil {
		t.Fatal(err)
	}
	if s.Stamp != res.Stamp || !bytes.Equal(s.Batch, p.Batch) || s.ID != p.ID || s.Producer != p.Producer || s.Seq != 1 {
		t.Fatalf("%+v", s)
	}
}

// After an entry with several requests, small requests wait until that entry is applied, so that
// more of them share the next entry. Requests do not wait once their total size reaches
// gatherBytes.
func TestRequestsAreGathered(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	small := NewPublish(g.message(a, "x"), 0, 0)
	g.send(n1, 1, small, small)
	first := g.leader.NextEntry(1)
	g.send(n1, 3, small, small)
	if g.leader.Pending() || g.leader.NextEntry(1) != nil {
		t.Fatal("small requests did not wait for the previous entry")
	}
	g.apply(first)
	if ks := kinds(t, g.leader.NextEntry(1)); len(ks) != 2 {
		t.Fatalf("after the previous entry was applied, the next one has %v", ks)
	}
	g.send(n1, 5, NewPublish(g.message(a, string(make([]byte, gatherBytes))), 0, 0))
	if ks := kinds(t, g.leader.NextEntry(1)); len(ks) != 1 {
		t.Fatalf("a large request waited: the entry has %v", ks)
	}
}

// Only a Clock records what the replicas have on disk, and lets them compare their states. New
// voters must not wait a minute for one.
func TestClockPrecedesSettled(t *testing.T) {
	g := newGroup(t)
	g.leader.o.Level = func() Level { return LayoutLevel }
	g.send1(NewAssign(Target{1, []uint64{1, 2, 3}}))
	g.leader.o.Replicas = func() []Replica { return []Replica{{1, 1}, {2, 1}, {3, 1}} }
	if r := g.send1(NewSettled(1)); r.Code != OK {
		t.Fatal(r.Code)
	}
	if got := g.broker.Synced(3); got != 1 {
		t.Errorf("according to the log, the new voter has synced entry %d, want 1", got)
	}
}
