package client

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

func TestSendFailsOnlyTheAffectedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		sent := map[string]int{}
		c.set("a", func(n *fakeNode) {
			n.script = func(_ int, q *wire.Request) fakeAction {
				text := string(q.Payload)
				if sent[text]++; text == "refused" {
					return fakeAction{refuse: &wire.Error{Code: wire.NoTopic}}
				}
				return fakeAction{lose: sent[text] == 1 && (text == "lost" || text == "retried")}
			}
		})
		cl := c.client(t, func(*Options) {}, "a")
		results := make(chan Result, 8)
		send := func(messages ...Message) {
			for _, m := range messages {
				m.Topic = "t"
				if err := cl.Send(t.Context(), m, func(r Result) { results <- r }); err != nil {
					t.Fatal(err)
				}
			}
		}
		wantStored := func(n, offset uint64) {
			t.Helper()
			if r := <-results; r.Err != nil || r.N != n || r.Receipt.Offset != offset {
				t.Errorf("got %+v, want message %d at offset %d", r, n, offset)
			}
		}
		send(Message{Value: []byte("first")}, Message{Value: []byte("refused")}, Message{Value: []byte("second")})
		wantStored(1, 0)
		wantClass(t, (<-results).Err, wire.NotWritten, nil)
		wantStored(3, 1)

		send(Message{Value: []byte("lost")}, Message{Value: []byte("retried"), ID: []byte("id")})
		wantClass(t, (<-results).Err, wire.Unknown, nil)
		wantStored(5, 3)
		if got := []int{sent["lost"], sent["retried"]}; !slices.Equal(got, []int{1, 2}) {
			t.Errorf("the messages without and with an ID were sent %v times, want [1 2]", got)
		}

		cl.Close()
		wantClass(t, cl.Send(t.Context(), Message{Topic: "t"}, nil), wire.NotWritten, ErrClosed)
	})
}

func TestPublishOnceGivesUpAfterTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		cl := c.client(t, func(o *Options) { o.Timeout, o.Lanes = 3*time.Second, 2 }, "a")
		if cl.opt.Connections != 2 {
			t.Errorf("Lanes: 2 gives %d connections", cl.opt.Connections)
		}
		if _, err := cl.PublishOnce(t.Context(), Message{Topic: "t"}); err != nil {
			t.Fatal(err)
		}
		c.set("a", func(n *fakeNode) {
			n.script = func(int, *wire.Request) fakeAction { return fakeAction{refuse: &wire.Error{Code: wire.NoQuorum}} }
		})
		start := time.Now()
		_, err := cl.PublishOnce(t.Context(), Message{Topic: "t"})
		wantClass(t, err, wire.NotWritten, nil)
		if took := time.Since(start); took < 3*time.Second || took > 5*time.Second {
			t.Errorf("gave up after %v", took)
		}
	})
}

func TestDialTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, err := New(Options{Nodes: []string{"a"}, DialTimeout: 7 * time.Second, Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		start := time.Now()
		if _, err := cl.dial(t.Context(), "a", ""); err == nil || time.Since(start) != 7*time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestProducerName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, err := newFakeCluster("a").client(t, func(*Options) {}, "a").Producer(ProducerOptions{Name: "till-4"})
		if err != nil || p.Name() != "till-4" {
			t.Errorf("got %v", err)
		}
	})
}
