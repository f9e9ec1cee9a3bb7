package topics

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"weak"
)

// The test publishes to several streams until the log has many segments. Some of the segments get
// an index file, while the positions of the others stay in memory. The results of all kinds of
// reads must match the test's own list of the published messages.
func TestReaderFindsEverything(t *testing.T) {
	for seed := range uint64(8) {
		rng := rand.New(rand.NewPCG(seed, 3))
		g := newGroup(t)
		g.log.limit = 3000
		uid := g.topic("a", func(s *Spec) { s.Partitions = 3 })
		all := map[Stream][]StoredBatch{}
		check := func() {
			t.Helper()
			r := NewReader(&sync.Mutex{}, g.broker, g.log)
			for p := range uint32(3) {
				compareReads(t, rng, r, stream(uid, p), all[stream(uid, p)])
			}
		}
		for i := range 300 {
			g.now += rng.Int64N(3)
			s := stream(uid, uint32(rng.IntN(3)*rng.IntN(2)))
			n := 1 + rng.IntN(3)
			p := Publish{UID: s.UID, Partition: s.Partition, Batch: makeBatch(t, n, fmt.Sprint("value ", i))}
			res := g.publish(p)
			var b StoredBatch
			b.Stream, b.Base, b.Count, b.StreamRecord.TS = s, res.Offset, uint32(n), res.TS
			b.Term, b.Index = res.Term, res.Index
			b.Stamp, b.Batch = res.Stamp, p.Batch
			all[s] = append(all[s], b)
			if i%60 == 59 {
				check()
				// Write the next index file.
				if n := uint64(len(g.log.index) + 1); n < g.log.current {
					g.log.index[n] = g.broker.Seal(n).Records(nil)
					check()
					g.broker.Unload(n)
					check()
				}
			}
		}
		if len(g.log.index) < 3 || len(g.broker.hot.segments) < 3 {
			t.Fatalf("the test did too little: %d index files, %d segments in memory", len(g.log.index), len(g.broker.hot.segments))
		}
	}
}

func compareReads(t *testing.T, rng *rand.Rand, r *Reader, s Stream, all []StoredBatch) {
	t.Helper()
	_, next := r.broker.Offsets(s)
	for range 20 {
		from := rng.Uint64N(next + 2)
		i := slices.IndexFunc(all, func(b StoredBatch) bool { return b.Base+uint64(b.Count) > from })
		limit := 1 + rng.IntN(5000)
		got, err := r.Read(s, from, limit)
		want := []StoredBatch(nil)
		if i >= 0 {
			want = all[i:]
		}
		sameBatches(t, fmt.Sprintf("read %v from %d", s, from), got, err, want, limit)
		if i >= 0 {
			one, err := r.At(s, from)
			sameBatches(t, fmt.Sprintf("at %d", from), []StoredBatch{one}, err, all[i:], 1)
			if inMemory, ok := r.broker.locate(s, from); ok && inMemory != one.Located {
				t.Fatalf("located %+v, read %+v", inMemory, one.Located)
			}
		} else if _, err := r.At(s, from); !errors.Is(err, ErrNoBatch) {
			t.Fatalf("at %d of %d: %v", from, next, err)
		}

		before := rng.Uint64N(next + 2)
		var back []StoredBatch
		for _, b := range slices.Backward(all) {
			if b.Base < before {
				back = append(back, b)
			}
		}
		got, err = r.ReadBack(s, before, limit)
		sameBatches(t, fmt.Sprintf("read %v back from %d", s, before), got, err, back, limit)

		ts := 1_000_000 + rng.Uint64N(700)
		wantAt := next
		if i := slices.IndexFunc(all, func(b StoredBatch) bool { return b.Stamp.TS >= ts }); i >= 0 {
			wantAt = all[i].Base
		}
		if at, err := r.OffsetAt(s, ts); err != nil || at != wantAt {
			t.Fatalf("offset at %d is %d, %v; want %d", ts, at, err, wantAt)
		}
	}
}

// sameBatches compares the result of a read with the first batches of want, up to limit bytes.
func sameBatches(t *testing.T, what string, got []StoredBatch, err error, want []StoredBatch, limit int) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	bytes := 0
	for i, g := range got {
		if i >= len(want) || bytes >= limit {
			t.Fatalf("%s: %d batches, batch %d is too many", what, len(got), i)
		}
		w := want[i]
		if g.Base != w.Base || g.Count != w.Count || g.Stamp != w.Stamp || g.Index != w.Index || g.Term != w.Term ||
			g.Stream != w.Stream || string(g.Batch) != string(w.Batch) || g.StreamRecord.TS != g.Stamp.TS {
			t.Fatalf("%s: batch %d is %+v, want %+v", what, i, g, w)
		}
		bytes += int(g.Len)
	}
	if len(got) < len(want) && bytes < limit {
		t.Fatalf("%s: %d batches of %d bytes, want %d", what, len(got), bytes, limit)
	}
}

// If the position of a batch is neither in memory nor in an index file, a read of that batch
// returns an error rather than an empty result.
func TestReaderReportsAMissingPosition(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	g.publish(g.message(s, "x"))
	g.broker.Unload(1) // without writing the index file
	r := NewReader(&sync.Mutex{}, g.broker, g.log)
	if b, err := r.Read(s, 0, 1000); err == nil {
		t.Fatalf("read %d batches", len(b))
	}
	if b, err := r.ReadBack(s, 1, 1000); err == nil {
		t.Fatalf("read %d batches backwards", len(b))
	}
	if _, err := r.At(s, 0); err == nil || errors.Is(err, ErrNoBatch) {
		t.Fatal(err)
	}
}

func TestSequentialReadIsOneRead(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	for range 1000 {
		g.publish(g.message(s, "x"))
	}
	g.log.reads = 0
	r := NewReader(&sync.Mutex{}, g.broker, g.log)
	if b, err := r.Read(s, 0, 1<<20); err != nil || len(b) != 1000 {
		t.Fatal(len(b), err)
	}
	if g.log.reads != 1 {
		t.Errorf("%d reads of the log", g.log.reads)
	}
}

// The batches of a dropped topic cannot be read any more. A new topic with the same name begins at
// offset 0.
func TestDroppedTopicIsNotRead(t *testing.T) {
	g := newGroup(t)
	old := stream(g.topic("a", nil), 0)
	g.publish(g.message(old, "old"))
	g.catalogue(NewDelete(Delete{Name: "a"}))
	g.settle()
	fresh := stream(g.topic("a", nil), 0)
	if fresh.UID == old.UID {
		t.Fatal("the uid is reused")
	}
	if res := g.publish(g.message(fresh, "new")); res.Offset != 0 {
		t.Fatalf("%+v", res)
	}
	r := NewReader(&sync.Mutex{}, g.broker, g.log)
	if b, err := r.Read(old, 0, 1000); err != nil || len(b) != 0 {
		t.Fatal(len(b), err)
	}
	b, err := r.Read(fresh, 0, 1000)
	if err != nil || len(b) != 1 || b[0].UID != fresh.UID {
		t.Fatal(b, err)
	}
	if res := g.publish(g.message(old, "late")); res.Code != NoTopic {
		t.Fatalf("publish to a dropped topic: %+v", res)
	}
	if sealed := g.broker.Seal(1).Records(nil); len(sealed) != 1 || sealed[0].Stream != fresh {
		t.Fatalf("%+v", sealed)
	}
}

// The test flips a bit in each byte of a segment, one byte at a time. After each flip it reads the
// segment in all the ways that clients can. Every read must return either the published messages or
// an error.
func TestNoFlippedByteIsServed(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	g.publish(g.message(s, "plain"))
	withID := g.message(s, "with an id")
	withID.HasID, withID.ID = true, HashID(s, "id")
	g.publish(withID)
	numbered := g.message(s, "numbered")
	numbered.HasProducer, numbered.Producer, numbered.Seq = true, HashProducer("p"), 1
	g.publish(numbered)
	r := NewReader(&sync.Mutex{}, g.broker, g.log)
	reads := map[string]func() ([]StoredBatch, error){
		"read":      func() ([]StoredBatch, error) { return r.Read(s, 0, 1<<20) },
		"read back": func() ([]StoredBatch, error) { return r.ReadBack(s, 3, 1<<20) },
		"first receipt": func() ([]StoredBatch, error) {
			b, err := r.At(s, 1)
			return []StoredBatch{b}, err
		},
	}
	segment := g.log.segments[1]
	for how, read := range reads {
		sound, err := read()
		if err != nil {
			t.Fatal(err)
		}
		want, wrong, refused := fmt.Sprintf("%+v", sound), 0, 0
		for i := range segment {
			segment[i] ^= 1 << (i % 8)
			if got, err := read(); err != nil {
				refused++
			} else if fmt.Sprintf("%+v", got) != want {
				wrong++
			}
			segment[i] ^= 1 << (i % 8)
		}
		if wrong > 0 || refused == 0 {
			t.Errorf("%s: %d flipped bytes gave wrong values, %d an error", how, wrong, refused)
		}
	}
}

// spans is a HotLog that counts the bytes that are read from it. It also keeps a weak pointer to
// each read buffer, so that a test can see whether the buffer was freed.
type spans struct {
	HotLog
	bytes int
	read  []weak.Pointer[byte]
}

func (s *spans) ReadAt(p []byte, pos Pos) error {
	s.bytes += len(p)
	s.read = append(s.read, weak.Make(&p[0]))
	return s.HotLog.ReadAt(p, pos)
}

// In the log, the small messages of one partition lie between the large messages of another. A
// Reader fetches many of the small ones with a single read, which needs a large buffer. The
// messages that it returns must not keep that buffer in memory.
func TestSmallMessagesKeepNoLargeBuffers(t *testing.T) {
	g := newGroup(t)
	uid := g.topic("a", func(s *Spec) { s.Partitions = 2 })
	for range 100 {
		g.publish(Publish{UID: uid, Partition: 0, Batch: makeBatch(t, 1, "small")})
		g.publish(Publish{UID: uid, Partition: 1, Batch: makeBatch(t, 1, strings.Repeat("large", 2000))})
	}
	log := &spans{HotLog: g.log}
	r := NewReader(&sync.Mutex{}, g.broker, log)
	for name, read := range map[string]func() ([]StoredBatch, error){
		"forwards":  func() ([]StoredBatch, error) { return r.Read(stream(uid, 0), 0, 16<<10) },
		"backwards": func() ([]StoredBatch, error) { return r.ReadBack(stream(uid, 0), 100, 16<<10) },
	} {
		log.bytes, log.read = 0, nil
		batches, err := read()
		if err != nil || len(batches) < 50 || log.bytes < 500_000 {
			t.Fatalf("%s: %d messages in %d bytes, %v", name, len(batches), log.bytes, err)
		}
		runtime.GC()
		for _, p := range log.read {
			if p.Value() != nil {
				t.Errorf("%s: %d messages keep a large buffer in memory", name, len(batches))
			}
		}
		runtime.KeepAlive(batches)
	}
}
