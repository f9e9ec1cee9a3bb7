package client

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/topics/wire"
)

// A Subscription whose next messages have expired continues after them and reports the gap.
func TestASubscriptionContinuesAfterExpiredMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.create("t", 2, 20)
		cl := c.client(t, nil, "a", "b")
		var gaps []string
		s := cl.Subscribe(t.Context(), "t/1", SubscribeOptions{From: offset(2), Limit: 6, Expired: func(g Gap) { gaps = append(gaps, g.String()) }})
		defer s.Close()
		c.expire("t", 4) // before the subscription begins
		var got []uint64
		for s.Next() {
			got = append(got, s.Message().Offset)
		}
		if want := []uint64{4, 5, 6, 7, 8, 9}; !slices.Equal(got, want) || s.Err() != nil {
			t.Errorf("got %v, %v, want %v", got, s.Err(), want)
		}
		if want := []string{"messages 2 to 3 of t/1 have expired and are skipped"}; !slices.Equal(gaps, want) {
			t.Errorf("gaps %q, want %q", gaps, want)
		}
	})
}

// Messages expire while a subscription is disconnected. After it reconnects, it continues with the
// oldest remaining message and reports the gap.
func TestMessagesExpireDuringADisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.create("t", 1, 3)
		var gaps []string
		s := c.client(t, nil, "a").Subscribe(t.Context(), "t", SubscribeOptions{From: offset(0), Expired: func(g Gap) { gaps = append(gaps, fmt.Sprintf("%v %d %d", g.At, g.From, g.Until)) }})
		defer s.Close()
		for range 3 {
			s.Next()
		}
		c.set("a", func(n *fakeNode) { n.down = true })
		c.cut("a")
		for range 5 {
			c.publish("t", 0, "x")
		}
		c.expire("t", 6)
		c.set("a", func(n *fakeNode) { n.down = false })
		if !s.Next() || s.Message().Offset != 6 {
			t.Errorf("message %d, %v", s.Message().Offset, s.Err())
		}
		if want := []string{"t/0 3 6"}; !slices.Equal(gaps, want) {
			t.Errorf("gaps %q, want %q", gaps, want)
		}
	})
}

// If messages expire while a History is being read, the History skips them and reports the gap. In
// contrast, starting at an offset that has already expired is an error.
func TestAHistoryContinuesAfterExpiredMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.create("t", 1, 10)
		c.set("a", func(n *fakeNode) {
			n.script = func(int, *wire.Request) fakeAction { return fakeAction{lose: true} }
		})
		var gaps []Gap
		h := c.client(t, nil, "a", "b").History(t.Context(), "t", HistoryOptions{Expired: func(g Gap) { gaps = append(gaps, g) }})
		defer h.Close()
		h.Next()
		c.expire("t", 7)
		got := []uint64{h.Message().Offset}
		for h.Next() {
			got = append(got, h.Message().Offset)
		}
		if want := []uint64{0, 1, 2, 3, 4, 7, 8, 9}; !slices.Equal(got, want) || h.Err() != nil {
			t.Errorf("got %v, %v, want %v", got, h.Err(), want)
		}
		if len(gaps) != 1 || gaps[0].From != 5 || gaps[0].Until != 7 {
			t.Errorf("gaps %v", gaps)
		}
		h = c.client(t, nil, "b").History(t.Context(), "t", HistoryOptions{From: offset(3)})
		if h.Next() || h.Err().Error() != "RANGE offset 3 of topic=t is below the start: first=7" {
			t.Errorf("an expired offset: %v", h.Err())
		}
	})
}
