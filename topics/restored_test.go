package topics

import (
	"sync"
	"testing"

	"github.com/wiber/wiber/topics/wire"
)

const day = 24 * 3600 * 1_000_000

// restored returns the publish of a message from a backup.
func (g *group) restored(s Stream, offset, ts uint64) Publish {
	p := g.message(s, "old")
	p.Restored = &wire.Restored{Offset: offset, Stamp: Stamp{TS: ts, Eps: 7, Lamport: 1000 + offset}}
	return p
}

// A message that is restored from a backup keeps its original offset and stamp. New messages in any
// partition of the same shard get higher timestamps.
func TestRestoredMessagesKeepOffsetAndStamp(t *testing.T) {
	g := newGroup(t)
	g.now, g.eps = 2*day, 3
	s, other := stream(g.topic("a", nil), 0), stream(g.topic("b", nil), 0)
	g.publish(g.message(other, "x"))
	ahead := uint64(g.now) + 1000 // written by a leader whose clock was ahead
	for i, ts := range []uint64{day, day + 1, ahead} {
		offset := 5 + uint64(i)
		r := g.publish(g.restored(s, offset, ts))
		if r.Code != OK || r.Duplicate || r.Offset != offset || r.Stamp != (Stamp{TS: ts, Eps: 7, Lamport: 1000 + offset}) {
			t.Fatalf("restored message %d: %+v", offset, r)
		}
		if again := g.publish(g.restored(s, offset, ts)); !again.Duplicate || again.Offset != offset {
			t.Fatalf("the same message again: %+v", again)
		}
	}
	for _, s := range []Stream{s, other} {
		if r := g.publish(g.message(s, "new")); r.Code != OK || r.TS <= ahead || r.Lamport <= 1007 {
			t.Fatalf("new message: %+v", r)
		}
	}
	if first, next := g.broker.Offsets(s); first != 5 || next != 9 {
		t.Fatal(first, next)
	}
	b, err := NewReader(&sync.Mutex{}, g.broker, g.log).Read(s, 5, 1<<20)
	if err != nil || len(b) != 4 || b[0].Stamp.Eps != 7 || b[0].Stamp.TS != day || b[2].Stamp.TS != ahead {
		t.Fatalf("%+v, %v", b, err)
	}
	rehearse(t, g)
}

// A partition accepts messages from a backup only in order, and only as long as all its messages
// came from a backup.
func TestRestoredMessagesMustFollowEachOther(t *testing.T) {
	g := newGroup(t)
	g.now = 2 * day
	s, used := stream(g.topic("a", nil), 0), stream(g.topic("b", nil), 0)
	g.publish(g.message(used, "x"))
	g.publish(g.restored(s, 5, day))
	for _, c := range []struct {
		name       string
		s          Stream
		offset, ts uint64
		next       uint64
	}{
		{"a gap", s, 7, day + 1, 6},
		{"an earlier offset", s, 4, day + 1, 6},
		{"an earlier timestamp", s, 6, day - 1, 6},
		{"a timestamp after that of the log", s, 6, 4 * day, 6},
		{"a partition with other messages", used, 1, 3 * day / 2, 1},
		{"an offset without room for more messages", stream(g.topic("c", nil), 0), 1 << 63, day, 0},
	} {
		if r := g.publish(g.restored(c.s, c.offset, c.ts)); r.Code != NotNext || r.Expected != c.next {
			t.Errorf("%s: %+v", c.name, r)
		}
	}
	// The rules are the same after a restart from a checkpoint.
	saved := files{}
	saved.save(t, g.broker.Checkpoint(), false)
	g.broker = NewBroker()
	if err := g.broker.Restore(saved.reader()); err != nil {
		t.Fatal(err)
	}
	g.leader.o.Machine, g.leader.broker = g.broker, g.broker
	if r := g.publish(g.restored(s, 6, day-1)); r.Code != NotNext {
		t.Errorf("an earlier timestamp after a restart: %+v", r)
	}
	if r := g.publish(g.restored(s, 6, day+1)); r.Code != OK {
		t.Errorf("the next message: %+v", r)
	}
	g.publish(g.message(s, "new"))
	if r := g.publish(g.restored(s, 8, 2*day)); r.Code != NotNext || r.Expected != 8 {
		t.Errorf("after a new message: %+v", r)
	}
}

// The id of a restored message is remembered until its original dedup window ends. The restore does
// not start a new window.
func TestRestoredIDsKeepTheirWindows(t *testing.T) {
	g := newGroup(t)
	g.now, g.leader.o.DedupIDs = 2*day, 2
	s := stream(g.topic("a", func(s *Spec) { s.DedupWindowUS = 100e6 }), 0)
	send := func(p Publish, id string) Result {
		p.HasID, p.ID = true, HashID(s, id)
		return g.publish(p)
	}
	for i, m := range []struct {
		id  string
		age uint64 // seconds
	}{{"old", 100}, {"twice", 99}, {"twice", 90}, {"recent", 80}, {"too many", 70}} {
		if r := send(g.restored(s, uint64(i), 2*day-m.age*1e6), m.id); r.Code != OK || r.Duplicate || r.Offset != uint64(i) {
			t.Fatalf("%s: %+v", m.id, r)
		}
	}
	if r := send(g.message(s, "new"), "recent"); !r.Duplicate || r.Offset != 3 {
		t.Fatalf("a known id: %+v", r)
	}
	g.pass(25e6) // ends the windows of the two remembered ids, which makes room for others
	for i, id := range []string{"old", "twice", "recent", "too many"} {
		if r := send(g.message(s, "new"), id); r.Duplicate || r.Offset != uint64(5+i) {
			t.Fatalf("%s: %+v", id, r)
		}
		g.pass(200e6)
	}
}

// Messages that expire while a backup is being made leave a gap in the offsets of the backup. The
// restored partition begins after the gap.
func TestRestoreContinuesAfterExpiredMessages(t *testing.T) {
	g := newGroup(t)
	g.now = 2 * day
	s := stream(g.topic("a", nil), 0)
	r := g.send1(NewProducer(s, Hash{1}, 0))
	seq := uint64(0)
	skip := func(offset uint64) Result {
		seq++
		return g.send1(NewSkip(Publish{UID: s.UID, HasProducer: true, Producer: Hash{1}, Epoch: r.Offset, Seq: seq, Restored: &wire.Restored{Offset: offset}}, 0))
	}
	g.publish(g.restored(s, 5, day))
	for _, offset := range []uint64{9, 12} {
		if r := skip(offset); r.Code != OK || r.Offset != offset {
			t.Fatalf("skip to %d: %+v", offset, r)
		}
		if e := g.broker.Extent(s); e != (Extent{First: offset, Next: offset}) {
			t.Fatalf("after the skip to %d: %+v", offset, e)
		}
	}
	if b := g.broker.Bytes(); b != 0 {
		t.Errorf("an empty shard has %d bytes", b)
	}
	seq-- // repeat the last request; it gets the same answer
	if r := skip(12); r.Code != OK || r.Offset != 12 {
		t.Fatalf("again: %+v", r)
	}
	if r := g.publish(g.restored(s, 12, day+1)); r.Code != OK {
		t.Fatalf("the next message: %+v", r)
	}
	if r := skip(11); r.Code != NotNext || r.Expected != 13 {
		t.Errorf("a lower offset: %+v", r)
	}
	seq-- // the refused skip did not consume the producer's sequence number
	b, err := NewReader(&sync.Mutex{}, g.broker, g.log).Read(s, 5, 1<<20)
	if err != nil || len(b) != 1 || b[0].Base != 12 {
		t.Errorf("%+v, %v", b, err)
	}
	g.publish(g.message(s, "new"))
	if r := skip(20); r.Code != NotNext || r.Expected != 14 {
		t.Errorf("after a new message: %+v", r)
	}
	rehearse(t, g)
}
