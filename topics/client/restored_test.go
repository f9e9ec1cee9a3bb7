package client

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/topics/wire"
)

// An empty partition would begin at the second message if that were stored while the first is refused.
func TestNoRestoredMessageOvertakesTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, refused := newFakeCluster("n1"), false
		cluster.set("n1", func(n *fakeNode) {
			n.batches = true
			n.script = func(_ int, q *wire.Request) (a fakeAction) {
				if q.Verb == wire.Pubn && q.Producer != "" {
					t.Errorf("restored offset %d has a sequence number", q.Restored.Offset)
				}
				if q.Verb == wire.Pubn && !refused {
					refused, a.refuse = true, wire.Errorf(wire.NoQuorum, "no leader")
				}
				return a
			}
		})
		p, err := cluster.client(t, nil, "n1").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		want := []string{"a", "b", "c"}
		for i, value := range want {
			m := Message{Topic: "t/0", Value: []byte(value), Restored: &wire.Restored{Offset: uint64(i), Stamp: wire.Stamp{TS: 1}}}
			if err := p.Send(t.Context(), m, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil || !slices.Equal(cluster.values("t", 0), want) {
			t.Errorf("stored %q, %v", cluster.values("t", 0), err)
		}
	})
}
