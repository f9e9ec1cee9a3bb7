package group

import (
	"context"
	"testing"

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
