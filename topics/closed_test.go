package topics

import "testing"

// A leader never assigns a timestamp that it has closed in its term, whatever its clock does.
// Closing a timestamp does not reduce the accuracy of later ones. Commands other than publishes
// repeat the last assigned timestamp, not the closed one.
func TestClosedTimestampsAreNotAssigned(t *testing.T) {
	g := newGroup(t)
	g.eps = 0
	a := stream(g.topic("a", nil), 0)
	number := uint64(0)
	publish := func() Result {
		t.Helper()
		number++
		g.send(n1, number, NewPublish(g.message(a, "x"), 0, 0))
		outs := g.step()
		return outs[len(outs)-1].Result
	}
	closeTimestamp := func() ClosedTimestamp {
		t.Helper()
		p, ok := g.leader.CloseTimestamp()
		if !ok || p.Term != g.term || p.After > p.TS {
			t.Fatalf("%+v %v", p, ok)
		}
		return p
	}

	// An idle shard closes timestamps up to the reference time. The current microsecond stays open,
	// so an entry written now still gets the exact time.
	g.now = 5_000_000
	p := closeTimestamp()
	if p.TS != 4_999_999 || p.After != g.broker.LastStamp().TS {
		t.Fatalf("%+v", p)
	}
	if r := publish(); r.TS != 5_000_000 || r.Eps != 0 {
		t.Fatalf("%+v", r)
	}

	// The field After includes entries that are proposed but not yet applied.
	number++
	g.send(n1, number, NewPublish(g.message(a, "x"), 0, 0))
	inFlight := g.leader.NextEntry(1)
	if p = closeTimestamp(); p.After != 5_000_001 || p.TS != 5_000_001 {
		t.Fatalf("%+v", p)
	}
	g.apply(inFlight)

	// When the clock goes back, a timestamp that was closed stays closed.
	g.now = 9_000_000
	p = closeTimestamp()
	g.now = 2_000_000
	if again := closeTimestamp(); again.TS != p.TS {
		t.Fatalf("%+v after %+v", again, p)
	}
	g.topic("b", nil)
	before := g.broker.LastStamp().TS
	g.catalogue(NewDelete(Delete{Name: "b"}))
	g.settle() // writes a Drop command, which repeats the last timestamp
	if now := g.broker.LastStamp().TS; now != before {
		t.Fatalf("the log's last timestamp changed from %d to %d", before, now)
	}
	if r := publish(); r.TS != p.TS+1 {
		t.Fatalf("timestamp %d was assigned after %d was closed", r.TS, p.TS)
	}

	// The leader of a later term is bound only by the closed timestamps that it has received.
	g.now = 20_000_000
	p = closeTimestamp()
	g.now = 10_000_000
	g.leader.Reset(2)
	if _, ok := g.leader.CloseTimestamp(); ok {
		t.Fatal("a leader closes a timestamp before it has applied the entries of earlier terms")
	}
	g.lead(2)
	g.leader.Above(p.TS)
	if r := publish(); r.TS != p.TS+1 {
		t.Fatalf("timestamp %d was assigned after %d was closed", r.TS, p.TS)
	}
	g.eps = -1
	if p, ok := g.leader.CloseTimestamp(); ok {
		t.Fatalf("a leader that does not know the time closes %+v", p)
	}
	g.eps = 0
	g.leader.Reset(0)
	if _, ok := g.leader.CloseTimestamp(); ok {
		t.Fatal("a node that does not lead closes a timestamp")
	}
}

// A closed timestamp far in the future is refused, because the next leader would have to assign
// timestamps above it.
func TestClosedTimestampInTheFutureIsRefused(t *testing.T) {
	const now, day = 1_795_341_600_000_000, 24 * 3600 * 1_000_000
	for _, c := range []struct {
		ts, last uint64
		ok       bool
	}{{now, 0, true}, {now + day, 0, true}, {now + day + 1, 0, false}, {now + 3*day, now + 2*day, true}, {maxStampTS, now, false}} {
		if err := (ClosedTimestamp{Term: 1, TS: c.ts}).Check(now, c.last); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
