package topics

import (
	"slices"
	"testing"
	"time"
)

// Clusters have stored data at these levels, so their rows must stay as they are.
func TestLevelsNeverChange(t *testing.T) {
	for level, want := range map[Level]Formats{1: {9, 8, 1}, 2: {10, 9, 2}, 3: {11, 10, 3}, 4: {12, 11, 4}, 5: {13, 12, 5}, 6: {14, 13, 6}} {
		if got := level.Formats(); got != want {
			t.Errorf("level %d has the formats %+v, want %+v", level, got, want)
		}
	}
	for level := Level(2); level <= HighestLevel(); level++ {
		before, now := (level - 1).Formats(), level.Formats()
		if now.Entry <= before.Entry || now.State <= before.State || now.NodeFile <= before.NodeFile {
			t.Errorf("level %d needs new versions of all formats: %+v follows %+v", level, now, before)
		}
		if got := EntryLevel(beginEntry(nil, level, 0)); got != level {
			t.Errorf("an entry of level %d is read as level %d", level, got)
		}
	}
}

func TestGoldenLevelEntry(t *testing.T) {
	data := AppendCommand(beginEntry(nil, 2, 1_234_567), Command{Kind: KindLevel, Session: ForwardingSession{3, 7}, Sequence: 1,
		Stamp: Stamp{TS: 1795341600000000, Eps: 5, Lamport: 100}, Body: NewRaise(Raise{2, []string{"n3"}}).Body})
	golden(t, "entry-v10.hex", data, "a level never changes: put the new format behind the next one")
}

// leadingCatalogue is a catalogue with its Leader.
type leadingCatalogue struct {
	t        *testing.T
	cat      *Catalogue
	leader   *Leader
	term     uint64
	sent     uint64
	mayRaise bool
}

func newLeadingCatalogue(t *testing.T) *leadingCatalogue {
	c := &leadingCatalogue{t: t, cat: NewCatalogue()}
	var err error
	c.leader, err = NewLeader(LeaderOptions{Machine: c.cat, MayRaise: func(Raise) bool { return c.mayRaise },
		Reference: func() (int64, int64) { return 1_000_000, -1 }, Raw: func() (time.Duration, uint32) { return 0, 0 }})
	if err != nil {
		t.Fatal(err)
	}
	c.nextTerm()
	return c
}

func (c *leadingCatalogue) nextTerm() {
	c.term++
	c.leader.Reset(c.term)
	c.apply(nil)
}

func (c *leadingCatalogue) apply(data []byte) []Outcome {
	outcomes, err := c.cat.Apply(Entry{Index: c.cat.applied + 1, Term: c.term, Data: data})
	if err != nil {
		c.t.Fatal(err)
	}
	return outcomes
}

// write applies requests, and returns the versions of their entries and the codes of their results.
func (c *leadingCatalogue) write(requests ...Request) (versions []byte, codes []Code) {
	for i := range requests {
		c.sent++
		requests[i].Sequence = c.sent
	}
	c.leader.Receive(n1, requests)
	for data := c.leader.NextEntry(c.term); data != nil; data = c.leader.NextEntry(c.term) {
		if data[0] == 9 && slices.Contains(kinds(c.t, data), KindLevel) {
			c.t.Error("an entry of level 1 has a Level command")
		}
		versions = append(versions, data[0])
		for _, o := range c.apply(data) {
			codes = append(codes, o.Code)
		}
	}
	return versions, codes
}

func TestLevelCommandBeginsAnEntryOfItsVersion(t *testing.T) {
	c := newLeadingCatalogue(t)
	c.mayRaise = true
	versions, codes := c.write(NewStart(), NewRaise(Raise{Level: 2}), NewStart())
	if !slices.Equal(versions, []byte{9, 10}) || !slices.Equal(codes, []Code{OK, OK, OK}) || c.cat.Level() != 2 {
		t.Fatalf("versions %v, codes %v, level %d", versions, codes, c.cat.Level())
	}
	c.nextTerm()
	if versions, _ := c.write(NewStart()); !slices.Equal(versions, []byte{10}) {
		t.Errorf("the next leader writes the versions %v", versions)
	}
}

func TestRefusedRaiseWritesNothingOfTheLevel(t *testing.T) {
	for name, tc := range map[string]struct {
		request  Request
		mayRaise bool
	}{
		"a node lacks the level":     {NewRaise(Raise{Level: 2}), false},
		"the leader lacks the level": {NewRaise(Raise{Level: HighestLevel() + 1}), true},
		"level 1":                    {NewRaise(Raise{Level: 1}), true},
		"a malformed body":           {Request{Kind: KindLevel, Body: []byte{2}}, true},
	} {
		c := newLeadingCatalogue(t)
		c.mayRaise = tc.mayRaise
		versions, codes := c.write(tc.request, NewStart())
		if !slices.Equal(versions, []byte{9}) || !slices.Equal(codes, []Code{Malformed, OK}) || c.cat.Level() != 1 {
			t.Errorf("%s: versions %v, codes %v, level %d", name, versions, codes, c.cat.Level())
		}
	}
}

// A leader of level 1 copies requests of unknown kinds into its entries. Every program must then
// compute the result that this leader does, or the chain hashes would differ.
func TestCommandAboveTheLevelOfItsEntryIsUnknown(t *testing.T) {
	c := newLeadingCatalogue(t)
	r := NewRaise(Raise{Level: 2})
	outcomes := c.apply(AppendCommand(nil, Command{Kind: r.Kind, Session: n1, Sequence: 1, Stamp: Stamp{TS: 1}, Body: r.Body}))
	if o := outcomes[0]; o.Code != Malformed || o.Offset != 0 || c.cat.Level() != 1 {
		t.Errorf("%+v at level %d", o, c.cat.Level())
	}
}

func TestShardFollowsTheLevelAndKeepsIt(t *testing.T) {
	g := newGroup(t)
	level := Level(1)
	g.leader.o.Level = func() Level { return level }
	publish, sent := NewPublish(g.message(stream(g.topic("a", nil), 0), "x"), 0, 0), uint64(0)
	version := func() byte {
		sent++
		g.send(n1, sent, publish)
		data := g.leader.NextEntry(g.term)
		g.apply(data)
		return data[0]
	}
	if v := version(); v != 9 {
		t.Errorf("version %d at level 1", v)
	}
	level = 2
	if v := version(); v != 10 {
		t.Errorf("version %d at level 2", v)
	}
	level = 1 // the next leader's copy of the catalogue is behind
	g.lead(2)
	if v := version(); v != 10 {
		t.Errorf("version %d after an entry of level 2", v)
	}
}

func TestSnapshotHasALevelOnlyAboveLevel1(t *testing.T) {
	c := newLeadingCatalogue(t)
	c.mayRaise = true
	for i, r := range []Request{NewStart(), NewRaise(Raise{Level: 2})} {
		c.write(r)
		c.cat.ForgetCheckpoints()
		checkpoint, restored := c.cat.Checkpoint(), NewCatalogue()
		if err := restored.Restore(SnapshotRecords(checkpoint.Snapshot())); err != nil {
			t.Fatal(err)
		}
		key, _, _ := checkpoint.Record(checkpoint.Len() - 1)
		if want := Level(i + 1); restored.Level() != want || checkpoint.Level != want || (key[0] == stateLevel) != (want > 1) {
			t.Errorf("level %d: restored %d, checkpoint %d, last record of kind %d", want, restored.Level(), checkpoint.Level, key[0])
		}
	}
}

func FuzzRaise(f *testing.F) {
	f.Add(NewRaise(Raise{2, []string{"n2", "n3"}}).Body)
	f.Fuzz(func(t *testing.T, body []byte) {
		var r Raise
		if decode(body, &r) == nil && !slices.Equal(encode(&r), body) {
			t.Fatalf("%+v is encoded differently", r)
		}
	})
}
