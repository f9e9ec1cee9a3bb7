package topics

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// unruly publishes to one partition with all kinds of clients, which repeat and skip messages.
type unruly struct {
	*group
	rnd        *rand.Rand
	s          Stream
	partitions uint32
	ids        int
	epoch, seq uint64 // of the named producer
	began      uint64 // seq at the start of the epoch
	kafka      batch.Producer
	last       Publish // the Kafka producer's last batch
	onlyRetry  bool    // the clients repeat messages, but send none that are out of order
}

// errs returns 1 once in n calls, and otherwise 0.
func (u *unruly) errs(n int) int {
	if !u.onlyRetry && u.rnd.IntN(n) == 0 {
		return 1
	}
	return 0
}

func (u *unruly) request() Request {
	p := u.message(u.s, fmt.Sprint(u.rnd.Uint32()))
	switch n := u.rnd.IntN(100); {
	case n < 20:
		p.Batch = makeBatch(u.t, 1+u.rnd.IntN(5), string(make([]byte, u.rnd.IntN(300))))
	case n < 25:
		p.Partitions = u.partitions - uint32(u.errs(2))
	case n < 45:
		u.ids++
		p.HasID, p.ID = true, HashID(u.s, fmt.Sprint(u.ids-u.rnd.IntN(2)*u.rnd.IntN(u.ids)))
	case n < 75:
		p.HasProducer, p.Epoch, p.Seq = true, u.epoch, u.seq+1
		switch {
		case u.errs(10) > 0:
			p.Seq += 2
		case u.rnd.IntN(10) == 0 && (u.seq > u.began || !u.onlyRetry):
			p.Seq = u.seq
		case u.errs(10) > 0:
			p.Epoch--
		default:
			u.seq++
		}
	case n < 80 && u.last.Batch != nil:
		p = u.last
	case n < 85 && u.errs(1) > 0:
		p = u.idempotent(u.s, batch.Producer{ID: u.kafka.ID, Sequence: u.kafka.Sequence + 3}, 1)
	default:
		records := 1 + u.rnd.IntN(3)
		p = u.idempotent(u.s, u.kafka, records)
		u.last, u.kafka.Sequence = p, u.kafka.Sequence+int32(records)
	}
	return NewPublish(p, 0, 0)
}

// fill writes six segments, and index files for the first five.
func (u *unruly) fill(r *Reader) {
	for segment := uint64(1); segment <= 6; segment++ {
		u.log.current = segment
		for range 8 {
			if u.epoch == 0 || u.rnd.IntN(10) == 0 {
				u.epoch = u.send1(NewProducer(u.s, Hash{}, 0)).Offset
				u.began = u.seq
			}
			if u.rnd.IntN(20) == 0 {
				u.partitions++
				u.topic("a", func(s *Spec) { s.Partitions = u.partitions })
				u.settle()
			}
			from := ForwardingSession{1, 1}
			next, _ := u.broker.NextSequence(from)
			u.send(from, next, u.request(), u.request(), u.request())
			u.step()
		}
		if segment < 6 {
			u.log.index[segment] = u.broker.Seal(segment).Records(nil)
			u.broker.Unload(segment)
		}
	}
	if _, next := u.broker.Offsets(u.s); u.rnd.IntN(2) == 0 {
		cut, err := r.CutBefore(u.s, u.rnd.Uint64N(next))
		if err != nil {
			u.t.Fatal(err)
		}
		u.send1(NewTrim(cut))
	}
}

func (l *memoryLog) covers(s Stream) (list []wal.Cover, err error) {
	for _, rows := range l.index {
		if rows = slices.DeleteFunc(slices.Clone(rows), func(r StreamRecord) bool { return r.Stream != s }); len(rows) == 0 {
			continue
		}
		first, last := rows[0], rows[len(rows)-1]
		c := wal.Cover{First: first.Base, Next: last.Next(), FirstTS: first.TS, LastTS: last.TS, LastTerm: last.Term}
		for _, r := range rows {
			c.Bytes += uint64(r.Len)
		}
		list = append(list, c)
	}
	return list, nil
}

// Whatever is lost, a rebuilt index never gives a message another offset. It is identical to the
// lost one unless it is marked as inferred, and usually has all messages.
func TestReindexerAgreesWithApply(t *testing.T) {
	t.Parallel()
	const runs = 200
	exact, incomplete := 0, 0
	for seed := range uint64(runs) {
		u := &unruly{group: newGroup(t), rnd: rand.New(rand.NewPCG(seed, 1)), partitions: 1, kafka: batch.Producer{ID: 7}, onlyRetry: seed%2 == 0}
		u.s = stream(u.topic("a", nil), 0)
		r := NewReader(new(sync.Mutex), u.broker, u.log)
		u.fill(r)
		first, next := u.broker.Offsets(u.s)
		want, err := r.Read(u.s, first, 1<<30)
		if err != nil {
			t.Fatal(err)
		}

		x, lost := NewReindexer(r, u.log.covers), map[uint64][]StreamRecord{}
		for segment := uint64(1); segment <= 5; segment++ {
			if u.rnd.IntN(3) > 0 {
				continue
			}
			lost[segment] = u.log.index[segment]
			delete(u.log.index, segment)
			salvaged, kept := map[int64]StreamRecord{}, u.rnd.IntN(3)*5
			for _, row := range lost[segment] {
				if u.rnd.IntN(11) < kept {
					salvaged[row.Offset] = row
				}
			}
			for _, e := range u.log.entries {
				if e.Pos.Segment != segment {
					continue
				}
				if _, err := x.Add(wal.Content{Term: e.Term, Index: e.Index, Pos: e.Pos, Data: e.Data}, salvaged); err != nil {
					t.Fatal(err)
				}
			}
		}
		found, err := x.Finish()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		live := func(rows []StreamRecord) []StreamRecord {
			return slices.DeleteFunc(slices.Clone(rows), func(r StreamRecord) bool { return r.Next() <= first })
		}
		for segment, rows := range lost {
			u.log.index[segment] = found.Rows[segment]
			if !found.Inferred && !slices.Equal(live(rows), live(found.Rows[segment])) {
				t.Fatalf("seed %d: segment %d has the rows\n%v\nwant\n%v", seed, segment, found.Rows[segment], rows)
			}
		}
		if len(lost) > 0 && !found.Inferred {
			exact++
		}
		if len(found.Unreadable) > 0 {
			incomplete++
		}
		for _, b := range want {
			got, err := r.At(u.s, max(b.Base, first))
			if err != nil && len(found.Unreadable) == 0 || err == nil && !reflect.DeepEqual(got, b) {
				t.Fatalf("seed %d: offset %d is %+v, %v; want %+v", seed, b.Base, got.Located, err, b.Located)
			}
		}
		if cut, err := r.cut(u.s, u.broker.Cleaning(u.s), func(*Located, uint64) bool { return true }); cut.First != next {
			t.Fatalf("seed %d: retention stops at %d of %d: %v", seed, cut.First, next, err)
		}
	}
	t.Logf("of %d runs, %d are exact and %d incomplete", runs, exact, incomplete)
	if exact == 0 || incomplete > runs/5 {
		t.Fail()
	}
}

func TestReindexerPlacesRestoredMessages(t *testing.T) {
	g := newGroup(t)
	s := stream(g.topic("a", nil), 0)
	for _, offset := range []uint64{100, 101, 101, 103, 102, 103} {
		p := g.message(s, "x")
		p.Restored = &wire.Restored{Offset: offset, Stamp: Stamp{TS: offset}}
		g.publish(p)
	}
	g.publish(g.message(s, "new"))
	want := g.broker.Seal(1).Records(nil)
	g.broker.Unload(1)
	x := NewReindexer(NewReader(new(sync.Mutex), g.broker, g.log), g.log.covers)
	for _, e := range g.log.entries {
		if _, err := x.Add(wal.Content{Term: e.Term, Index: e.Index, Pos: e.Pos, Data: e.Data}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := x.Finish(); len(want) != 5 || !slices.Equal(found.Rows[1], want) {
		t.Errorf("%v, %v; want %v", found.Rows[1], err, want)
	}
}

// One entry of a segment is replaced with arbitrary commands. Their rows must stay within it.
func FuzzReindexer(f *testing.F) {
	g := newGroup(f)
	s := stream(g.topic("a", nil), 0)
	g.together(g.idempotent(s, batch.Producer{}, 3), g.message(s, "x"))
	g.publish(g.message(s, "y"))
	g.broker.Seal(1)
	g.broker.Unload(1)
	for i, e := range g.log.entries {
		f.Add(uint8(i), e.Data, false)
	}
	f.Add(uint8(0), goldenEntry(f), true)
	f.Add(uint8(0), spanEntry(f), false)
	f.Fuzz(func(t *testing.T, replaced uint8, data []byte, inStore bool) {
		x, end := NewReindexer(NewReader(new(sync.Mutex), g.broker, g.log), g.log.covers), int64(4096)
		for i, e := range g.log.entries {
			c := wal.Content{Term: e.Term, Index: e.Index, Pos: Pos{Segment: 1, Offset: end}, Data: e.Data}
			if i == int(replaced)%len(g.log.entries) {
				if c.Data = withSums(data); inStore {
					c.Term, c.Data = 0, c.Data[min(headBytes, len(c.Data)):]
				}
			}
			if _, err := x.Add(c, nil); err != nil {
				return
			}
			end += int64(len(c.Data))
		}
		found, _ := x.Finish()
		for _, row := range found.Rows[1] {
			if row.Offset != wal.Unreadable && row.Offset+int64(row.Len) > end {
				t.Fatalf("the row %+v ends after the segment, at %d", row, end)
			}
		}
	})
}
