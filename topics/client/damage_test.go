package client

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// A node whose copy of the messages is damaged answers reads with INTERNAL. The client then reads
// them from another node.
func TestReadsLeaveADamagedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.create("t", 1, 5)
		refused := 0
		c.set("a", func(n *fakeNode) {
			n.script = func(_ int, q *wire.Request) fakeAction {
				if q.Verb != wire.Sub && q.Verb != wire.History {
					return fakeAction{}
				}
				refused++
				if q.Verb == wire.Sub {
					return fakeAction{refuse: wire.Errorf(wire.Internal, "sub=%s next=0 the copy of these messages is damaged", q.SID)}
				}
				return fakeAction{refuse: wire.Errorf(wire.Internal, "the copy of these messages is damaged")}
			}
		})
		began := time.Now()
		h := c.client(t, nil, "a", "b").History(t.Context(), "t", HistoryOptions{})
		defer h.Close()
		n := 0
		for h.Next() {
			n++
		}
		if n != 5 || h.Err() != nil || refused != 1 {
			t.Errorf("history: %d messages, %v, %d refused reads", n, h.Err(), refused)
		}
		s := c.client(t, nil, "a", "b").Subscribe(t.Context(), "t", SubscribeOptions{From: offset(0), Limit: 5})
		for n = 0; s.Next(); n++ {
		}
		if n != 5 || s.Err() != nil || refused != 2 {
			t.Errorf("subscription: %d messages, %v, %d refused reads", n, s.Err(), refused)
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("it took %v", took)
		}
	})
}
