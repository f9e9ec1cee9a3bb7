package topics

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
)

// stretched is a test fixture: a shard with many batches in each log entry. The field named all
// lists the batches of the partition s, so that tests can compare the results of reads with that
// list.
type stretched struct {
	*group
	r   *Reader
	s   Stream
	all []StoredBatch
}

// newStretched writes 12 entries, each with many batches of 1 to 3 records. For the older half of
// the log's segments, it then moves the index from memory to index files.
func newStretched(t *testing.T, seed uint64) *stretched {
	rng := rand.New(rand.NewPCG(seed, 5))
	g := &stretched{group: newGroup(t)}
	g.log.limit = 1
	g.s = stream(g.topic("a", func(s *Spec) { s.Partitions = 2 }), 0)
	g.r = NewReader(&sync.Mutex{}, g.broker, g.log)
	for range 12 {
		var ps []Publish
		for range 5 + rng.IntN(15) {
			size := []int{1, 10, 100, 100, 100, 100, 1000, 1000, 1000, 7000}[rng.IntN(10)]
			ps = append(ps, Publish{UID: g.s.UID, Partition: uint32(rng.IntN(10) / 9), Batch: makeBatch(t, 1+rng.IntN(3), strings.Repeat("x", size))})
		}
		for i, res := range g.together(ps...) {
			if res.Partition == 0 {
				b := StoredBatch{Stamp: res.Stamp, Batch: ps[i].Batch}
				b.StreamRecord = StreamRecord{Stream: g.s, Base: res.Offset, Count: res.Count, TS: res.TS, Term: res.Term, Index: res.Index,
					Len: uint32(HeaderBytes + publishOverhead(0) + len(b.Batch))}
				g.all = append(g.all, b)
			}
		}
	}
	for n := uint64(1); n <= g.log.current/2; n++ {
		g.log.index[n] = g.broker.Seal(n).Records(nil)
		g.broker.Unload(n)
	}
	return g
}

// together publishes several batches in one entry.
func (g *group) together(ps ...Publish) (results []Result) {
	var requests []Request
	for _, p := range ps {
		requests = append(requests, NewPublish(p, 0, 0))
	}
	from := ForwardingSession{1, 1}
	next, _ := g.broker.NextSequence(from)
	g.send(from, next, requests...)
	for _, o := range g.step() {
		results = append(results, o.Result)
	}
	return results
}

// kept returns the batches that have offsets at or above from.
func (g *stretched) kept(from uint64) []StoredBatch {
	return slices.DeleteFunc(slices.Clone(g.all), func(b StoredBatch) bool { return b.Next() <= from })
}

// checkExtent checks that the partition's Extent describes exactly the messages from offset first
// to the end.
func (g *stretched) checkExtent(first uint64) {
	g.t.Helper()
	want := Extent{First: first, Next: g.all[len(g.all)-1].Next()}
	for _, b := range slices.Backward(g.kept(first)) {
		want.Bytes, want.Oldest = want.Bytes+uint64(b.Len), b.Stamp.TS
	}
	if got := g.broker.Extent(g.s); got != want {
		g.t.Fatalf("extent %+v, want %+v", got, want)
	}
}

// checkReads reads from every offset in both directions, and searches for every timestamp.
func (g *stretched) checkReads(t *testing.T) {
	t.Helper()
	first, next := g.broker.Offsets(g.s)
	// prefix checks that got is a prefix of want. It does not require all of want, because a read may
	// stop before it reaches its byte limit. That happens when the read needs only a part of a
	// stretch, and has to estimate the size of that part.
	prefix := func(what string, got []StoredBatch, err error, want []StoredBatch, limit int) {
		t.Helper()
		sameBatches(t, what, got, err, want[:min(len(want), max(len(got), 1))], limit)
	}
	for at := range next + 2 {
		limit := []int{1, 500, 20_000}[at%3]
		want := g.kept(max(at, first))
		got, err := g.r.Read(g.s, at, limit)
		prefix(fmt.Sprint("read from ", at), got, err, want, limit)
		got, err = g.r.ReadAtMost(g.s, at, limit)
		prefix(fmt.Sprint("read at most from ", at), got, err, want, limit)
		if n := len(got); n > 1 && bytesOf(got) > limit {
			t.Fatalf("%d batches from %d exceed %d bytes", n, at, limit)
		}
		if one, err := g.r.At(g.s, at); at >= first && at < next {
			prefix(fmt.Sprint("at ", at), []StoredBatch{one}, err, want, 1)
		} else if !errors.Is(err, ErrNoBatch) {
			t.Fatalf("at %d, outside %d to %d: %v", at, first, next, err)
		}
		back := slices.DeleteFunc(g.kept(first), func(b StoredBatch) bool { return max(b.Base, first) >= at })
		slices.Reverse(back)
		got, err = g.r.ReadBack(g.s, at, limit)
		prefix(fmt.Sprint("read back from ", at), got, err, back, limit)
	}
	got, err := g.r.Read(g.s, 0, 1<<30)
	sameBatches(t, "read everything", got, err, g.kept(first), 1<<30)
	for _, b := range g.all {
		for ts, want := range map[uint64]uint64{b.Stamp.TS: b.Base, b.Stamp.TS + 1: b.Next()} {
			if at, err := g.r.OffsetAt(g.s, ts); err != nil || at != max(want, first) {
				t.Fatalf("offset at %d is %d, %v; want %d", ts, at, err, max(want, first))
			}
		}
	}
}

func bytesOf(batches []StoredBatch) (n int) {
	for _, b := range batches {
		n += int(b.Len)
	}
	return n
}

func (g *stretched) cutBefore(offset uint64) {
	g.t.Helper()
	c, err := g.r.CutBefore(g.s, offset)
	if err != nil {
		g.t.Fatal(err)
	}
	g.send1(NewTrim(c))
}

func TestReadsOfStretchesEqualAList(t *testing.T) {
	for seed := range uint64(2) {
		g := newStretched(t, seed)
		rows, _, err := g.r.scan(g.s, 0, 1<<30, 1<<30)
		if err != nil || 2*len(rows) > len(g.all) {
			t.Fatalf("%d rows for %d batches, %v", len(rows), len(g.all), err)
		}
		g.checkReads(t)
		for _, i := range []int{3, len(g.all) * 3 / 4} { // the first is in an index file, the second in the hot index
			g.cutBefore(g.all[i].Next() - 1)
			g.checkReads(t)
		}
	}
}

func TestCutBeforeRemovesExactlyTheMessagesBelow(t *testing.T) {
	for _, step := range []uint64{1, 37} {
		g := newStretched(t, step)
		_, next := g.broker.Offsets(g.s)
		for offset := uint64(0); offset < next+step; offset += step {
			g.cutBefore(offset)
			g.cutBefore(offset / 2) // has no effect
			g.checkExtent(min(offset, next))
		}
	}
}

func TestRetentionIsExactToTheBatch(t *testing.T) {
	g := newStretched(t, 1)
	x := NewExpiry(g.r, g.leader, Retention{})
	for i := 2; i < len(g.all); i += 2 {
		e, expired := g.broker.Extent(g.s), uint64(0)
		var keep Retention
		switch i % 3 {
		case 0:
			keep.Messages = e.Next - g.all[i].Base
		case 1:
			keep.Bytes = uint64(bytesOf(g.all[i:]))
		case 2:
			expired = g.all[i-1].Stamp.TS
		}
		c, err := x.cut(g.s, Cleaning{Extent: e}, keep, expired)
		if err != nil {
			t.Fatal(err)
		}
		g.send1(NewTrim(c))
		g.checkExtent(g.all[i].Base)
	}
}

// Retention removes a damaged stretch as a whole. An attempt to remove only its first batches must
// fail, because their size is unknown.
func TestDamagedStretchIsNotCutInside(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	m := g.message(s, "x")
	g.together(m, m, m)
	g.log.segments[1][len(g.log.segments[1])-1] ^= 1
	g.publish(m)
	r := NewReader(&sync.Mutex{}, g.broker, g.log)
	if c, err := r.CutBefore(s, 2); err == nil {
		t.Errorf("cut %+v", c)
	}
	if c, err := NewExpiry(r, g.leader, Retention{}).cut(s, g.broker.Cleaning(s), Retention{Messages: 1}, 0); err != nil || c.First != 3 {
		t.Errorf("cut %+v, %v", c, err)
	}
}

// Before stretches existed, in entry version 8, the index had one row for each batch. An upgraded
// node that applies an entry of version 8 must still produce one row for each batch, so that it
// agrees with the nodes that indexed the entry before the upgrade.
func TestOnlyNewEntriesHaveStretches(t *testing.T) {
	g := newGroup(t)
	m := g.message(stream(g.topic("a", nil), 0), "x")
	g.together(m, m, m)
	for version, rows := range map[byte]int{8: 3, entryVersion: 1} {
		if got := g.replayAs(version).Seal(1).Records(nil); len(got) != rows {
			t.Errorf("version %d: rows %+v", version, got)
		}
	}
}

// In entry version 8, a message from a backup was refused if it had the same timestamp as the
// message before it. That version also did not track aheadMS, which is how far the timestamps that
// clients set in records are ahead of the leader's timestamps. Applying an entry of version 8 must
// still give the same result as it did then.
func TestOldEntriesKeepTheirEffect(t *testing.T) {
	g := newGroup(t)
	g.now = 2 * day
	s := stream(g.topic("a", nil), 0)
	ahead := g.restored(s, 0, day)
	ahead.Batch = timedBatch(3 * day / 1000)
	g.together(ahead, g.restored(s, 1, day))
	for version, want := range map[byte][2]uint64{8: {1, 0}, entryVersion: {2, 2 * day / 1000}} {
		if p := g.replayAs(version).partitions[s]; [2]uint64{p.Next, p.aheadMS} != want {
			t.Errorf("version %d: %+v", version, p)
		}
	}
}

// replayAs applies the log to a new Broker, as if the entries had another version.
func (g *group) replayAs(version byte) *Broker {
	b := NewBroker()
	for _, e := range g.log.entries {
		if len(e.Data) > 0 {
			e.Data = append([]byte{version}, e.Data[1:]...)
		}
		if _, err := b.Apply(e); err != nil {
			g.t.Fatal(err)
		}
	}
	return b
}

// Two sources hold the same entries, but their logs divide the entries into segments differently. A
// transfer takes its chunks from the two sources in turn, and must still get every batch exactly
// once.
func TestTransferOfStretchesContinuesWithAnotherSource(t *testing.T) {
	g := newStretched(t, 1)
	var sources []*Reader
	for _, limit := range []int{1, 1 << 30} {
		b, log := NewBroker(), newMemoryLog()
		log.limit = limit
		for _, e := range g.log.entries {
			e.Pos = log.append(e.Data)
			if _, err := b.Apply(e); err != nil {
				t.Fatal(err)
			}
		}
		sources = append(sources, NewReader(&sync.Mutex{}, b, log))
	}
	var got []StoredBatch
	f := Fetch{First: 1, Last: g.index}
	for turn, more := 0, true; more; turn++ {
		r, c := sources[turn%2], Chunk{Last: g.index, AsOf: g.index}
		rows := slices.DeleteFunc(r.broker.Unindexed(1, g.index)(), func(l Located) bool { return l.Stream != g.s || l.Base < f.From.Base })
		if err := errors.Join(r.Fill(&c, rows, 5000), c.Check(&f)); err != nil {
			t.Fatal(err)
		}
		for _, row := range c.Batches {
			if err := decodeStretch(c.Data[:row.Len], Located{StreamRecord: row}, func(b StoredBatch) { got = append(got, b) }); err != nil {
				t.Fatal(err)
			}
			c.Data, f.From = c.Data[row.Len:], StreamRecord{Stream: g.s, Base: row.Next()}
		}
		more = c.More
	}
	sameBatches(t, "transfer", got, nil, g.all, 1<<30)
}

func TestChunkWithAnEmptyStretchIsRefused(t *testing.T) {
	c := Chunk{Last: 1, AsOf: 1, Batches: []StreamRecord{{Index: 1}}}
	if c.Check(&Fetch{First: 1}) == nil {
		t.Error("the chunk is accepted")
	}
}
