package group

import (
	"context"
	"testing"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// Canceled reads do not accumulate while there is no leader.
func TestCanceledReadsAreRemoved(t *testing.T) {
	n := newNode(t)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	for _, consistency := range []wire.Consistency{wire.ReadLinearizable, wire.ReadSession} {
		if _, err := n.Barrier(ctx, consistency, []backend.MinIndex{{Group: 2, Index: 9}}); err == nil {
			t.Fatal("a read without a majority was answered")
		}
	}
	n.Tick(0, false)
	if g := n.Get(2); len(g.reads.waiting) != 0 || len(g.waits) != 0 {
		t.Errorf("%d and %d canceled reads are left", len(g.reads.waiting), len(g.waits))
	}
}

// On a slow link every answer arrives after its request has been repeated. Such an answer confirms
// the reads that had started before its request, and no others.
func TestLateReadIndexConfirmsEarlierReads(t *testing.T) {
	n := newNode(t)
	g := n.Get(2)
	var first, second bool
	ask := func() uint64 {
		t.Helper()
		ctx, ok := g.reads.nextLocked(true)
		if !ok {
			t.Fatal("no request was sent")
		}
		for range ElectionTicks/2 + 1 {
			g.reads.tickLocked()
		}
		return ctx
	}
	g.Linearizable(func() { first = true })
	early := ask()
	g.Linearizable(func() { second = true })
	late := ask()
	ask()
	g.OnRead(raftnode.Read{Group: 2, Ctx: early})
	if !first || second {
		t.Fatalf("after the first answer, the first read is confirmed: %v, the second: %v", first, second)
	}
	g.OnRead(raftnode.Read{Group: 2, Ctx: late})
	if !second {
		t.Error("the second answer did not confirm the second read")
	}
	if _, ok := g.reads.nextLocked(true); ok {
		t.Error("a request was sent although no read waits")
	}
}
