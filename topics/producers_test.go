package topics

import (
	"fmt"
	"testing"

	"github.com/wiber/wiber/topics/wire"
)

// numbered returns a producer's message.
func (g *group) numbered(s Stream, name string, seq uint64) Publish {
	p := g.message(s, "x")
	p.HasProducer, p.Producer, p.Seq = true, HashProducer(name), seq
	return p
}

// A program that restarts and numbers its messages from 1 again gets an error; its messages are not
// mistaken for duplicates. Once a new epoch has begun, messages with an older epoch are refused.
// Within one epoch, a repeated message is recognised as a duplicate.
func TestRestartedProducerIsNotADuplicate(t *testing.T) {
	g := newGroup(t)
	a := stream(g.topic("a", nil), 0)
	begin := func(next uint64) uint64 {
		t.Helper()
		r := g.send1(NewProducer(a, HashProducer("till"), 0))
		if r.Code != OK || r.Expected != next {
			t.Fatalf("a new epoch: %+v, want the next number %d", r, next)
		}
		return r.Offset
	}
	expect := func(what string, epoch, seq uint64, want Result) {
		t.Helper()
		p := g.numbered(a, "till", seq)
		p.Epoch = epoch
		if r := g.publish(p); r.Code != want.Code || r.Duplicate != want.Duplicate || r.Offset != want.Offset || r.Expected != want.Expected {
			t.Errorf("%s: %+v", what, r)
		}
	}
	expect("an unknown epoch", 7, 1, Result{Code: NoProducer})
	first := begin(1)
	expect("the first number", first, 1, Result{})
	expect("the second", first, 2, Result{Ack: wire.Ack{Offset: 1}})
	expect("the second again", first, 2, Result{Ack: wire.Ack{Offset: 1, Duplicate: true}})
	second := begin(3)
	expect("a program that counts from 1 again", second, 1, Result{Code: Gap, Expected: 3})
	expect("the earlier program, with a number that it had sent", first, 2, Result{Code: Fenced})
	expect("the earlier program, with a new number", first, 3, Result{Code: Fenced})
	expect("a program without an epoch", 0, 1, Result{Code: Fenced})
	expect("the next number", second, 3, Result{Ack: wire.Ack{Offset: 2}})
	expect("the next number again", second, 3, Result{Ack: wire.Ack{Offset: 2, Duplicate: true}})
	if third := begin(4); third <= second || begin(4) <= third {
		t.Error("epochs do not increase")
	}
	g.pass(producerSilenceUS + 1e6)
	if forgotten := begin(1); forgotten <= second {
		t.Error("an epoch is reused")
	}
}

// A shard remembers at most dedupIds/10 producers. When it needs room, it forgets the least
// recently active one. The order of activity survives a restart.
func TestProducerSilentForLongestIsForgotten(t *testing.T) {
	g := newGroup(t)
	g.leader.o.DedupIDs = 30
	a := stream(g.topic("a", nil), 0)
	expect := func(what, name string, seq uint64, code Code, duplicate bool) {
		t.Helper()
		if r := g.publish(g.numbered(a, name, seq)); r.Code != code || r.Duplicate != duplicate {
			t.Fatalf("%s: %+v", what, r)
		}
	}
	disk, catDisk := files{}, files{}
	for range 2 {
		for _, name := range []string{"a", "b", "c"} {
			expect("a new producer", name, 1, OK, false)
		}
		expect("the first is heard again", "a", 1, OK, true)
		disk.save(t, g.broker.Checkpoint(), false)
		catDisk.save(t, g.cat.Checkpoint(), false)
		g.restart(disk, catDisk)
		expect("a fourth takes the place of the second", "d", 1, OK, false)
		expect("the second is not known", "b", 2, NoProducer, false)
		expect("the first is", "a", 2, OK, false)
		expect("the third is", "c", 2, OK, false)
		for i := range 3 { // three new producers evict all earlier ones
			expect("a new producer", fmt.Sprint(i), 1, OK, false)
		}
	}
	rehearse(t, g)
}

func TestProducerTableIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("fills the table of producers")
	}
	g := newGroup(t)
	b := g.broker
	b.dedupIDs = 20_000
	s := stream(1, 0)
	for i := range uint64(50_000) {
		b.producers.add(producerKey{HashProducer(fmt.Sprint(i)), s}, 1, i, 1, i, b.dedupIDs)
	}
	if p := &b.producers; len(p.known) != 2000 || p.order.Len() != 2000 || len(p.changed) != 2000 {
		t.Errorf("%d producers, %d in order, %d changed", len(p.known), p.order.Len(), len(p.changed))
	}
	// The table stores one "run" for each range of a producer's consecutive offsets. Leave gaps
	// between the offsets, so that each sequence number needs its own run.
	for seq := range uint64(900) {
		for i := range uint64(2000) {
			b.producers.add(producerKey{HashProducer(fmt.Sprint(48_000 + i)), s}, seq+2, 2*(seq*2000+i), 1, 1e6+seq, b.dedupIDs)
		}
	}
	runs := 0
	for _, p := range b.producers.known {
		runs += len(p.runs)
	}
	if runs != b.producers.runs || runs > runsOf(b.dedupIDs) {
		t.Errorf("%d runs, counted as %d, of at most %d", runs, b.producers.runs, runsOf(b.dedupIDs))
	}
	for _, i := range []uint64{48_000, 49_999} {
		if v := b.producers.check(producerKey{HashProducer(fmt.Sprint(i)), s}, 0, 901, 1); !v.known || !v.located {
			t.Errorf("the last number of producer %d: %+v", i, v)
		}
	}
}
