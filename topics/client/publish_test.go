package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

func numbered(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprint(i))
	}
	return out
}

// trouble returns a script that makes requests fail at random, in all ways in which nodes fail.
// every is the average number of requests per failure.
func trouble(seed uint64, every int) func(int, *wire.Request) fakeAction {
	rng := rand.New(rand.NewPCG(seed, 7))
	var mu sync.Mutex
	return func(n int, q *wire.Request) fakeAction {
		mu.Lock()
		defer mu.Unlock()
		if q.Verb != wire.Pubn || rng.IntN(every) != 0 {
			return fakeAction{}
		}
		switch rng.IntN(7) {
		case 0:
			return fakeAction{drop: true}
		case 1:
			return fakeAction{lose: true}
		case 2:
			return fakeAction{refuse: &wire.Error{Code: wire.NoQuorum, Text: "no leader"}}
		case 3:
			return fakeAction{refuse: &wire.Error{Code: wire.Busy}}
		case 4:
			return fakeAction{refuse: &wire.Error{Code: wire.Timeout}}
		case 5:
			return fakeAction{late: &wire.Error{Code: wire.Timeout}}
		default:
			return fakeAction{late: &wire.Error{Code: wire.Internal}}
		}
	}
}

// A Producer sends 20,000 messages through nodes that disconnect, refuse messages, or report an
// error after storing a message. All messages must be stored exactly once, in order, and at the
// offsets in their receipts.
func TestResendsInOrder(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many random cases")
	}
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster("a", "b", "c")
				c.set("b", func(n *fakeNode) { n.down = true })
				c.set("a", func(n *fakeNode) { n.script = trouble(seed, 200) })
				c.set("c", func(n *fakeNode) { n.script = trouble(seed+100, 300) })
				cl := c.client(t, func(o *Options) { o.WindowMessages = 100 + int(seed)*200 }, "a", "b", "c")
				p, err := cl.Producer(ProducerOptions{})
				if err != nil {
					t.Fatal(err)
				}
				const total = 20_000
				var last uint64
				for i := range total {
					err := p.Send(t.Context(), Message{Topic: "numbers", Value: fmt.Appendf(nil, "%d", i)}, func(r Result) {
						if r.Err != nil || r.N != last+1 || r.Receipt.Offset != last {
							t.Errorf("result %d after %d: offset %d, %v", r.N, last, r.Receipt.Offset, r.Err)
						}
						last = r.N
					})
					if err != nil {
						t.Fatalf("message %d: %v", i, err)
					}
				}
				if err := p.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				if last != total {
					t.Fatalf("%d of %d have an outcome", last, total)
				}
				if got := c.values("numbers", 0); !slices.Equal(got, numbered(total)) {
					t.Fatalf("%d messages are stored, or out of order", len(got))
				}
				if c.duplicates() == 0 || c.dials("a") < 5 || c.dials("c") < 5 {
					t.Errorf("too few failures: %d duplicates, %d and %d connections", c.duplicates(), c.dials("a"), c.dials("c"))
				}
			})
		})
	}
}

func TestEachPartitionHasNumbersOfItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.create("orders", 3, 0)
		c.set("a", func(n *fakeNode) { n.script = trouble(1, 50) })
		cl := c.client(t, nil, "a", "b")
		p, err := cl.Producer(ProducerOptions{Name: "me"})
		if err != nil {
			t.Fatal(err)
		}
		want := make([][]string, 3)
		for i := range 900 {
			m := Message{Topic: "orders", Value: fmt.Appendf(nil, "%d", i)}
			to := 0
			switch i % 4 {
			case 0:
				m.Key = fmt.Appendf(nil, "k%d", i)
				to = batch.Partition(m.Key, 3)
			case 1:
				m.ID = fmt.Appendf(nil, "i%d", i)
				to = batch.Partition(m.ID, 3)
			case 2:
				m.Topic, to = "orders/1", 1
			case 3:
				to = i / 4 % 3 // round-robin
			}
			want[to] = append(want[to], string(m.Value))
			if err := p.Send(t.Context(), m, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range want {
			if got := c.values("orders", i); !slices.Equal(got, want[i]) {
				t.Errorf("partition %d: %v\nwant %v", i, got, want[i])
			}
		}
		if c.questions("PRODUCER") != 3 || c.duplicates() == 0 {
			t.Errorf("PRODUCER was asked %d times, %d duplicates", c.questions("PRODUCER"), c.duplicates())
		}
	})
}

// wantClass checks that err is a PublishError of the given class. If the last argument is not nil,
// err must also wrap that error.
func wantClass(t *testing.T, err error, class wire.Class, is error) {
	t.Helper()
	var failed *PublishError
	if !errors.As(err, &failed) || failed.Class != class {
		t.Errorf("got %v, want class %v", err, class)
	}
	if is != nil && !errors.Is(err, is) {
		t.Errorf("got %v, want %v", err, is)
	}
}

func code(err error) wire.Code {
	var e *wire.Error
	if errors.As(err, &e) {
		return e.Code
	}
	return ""
}

// After a refused message, the later ones are certainly not written, and their results say so.
func TestARefusalEndsTheProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		queued := make(chan struct{})
		c.set("a", func(n *fakeNode) {
			n.script = func(i int, q *wire.Request) fakeAction {
				if q.Verb == wire.Pubn && q.Seq == 3 {
					// Wait until all messages are queued, because Send accepts no more messages
					// after the refusal.
					<-queued
					return fakeAction{refuse: wire.Errorf(wire.TooLarge, "the topic takes less")}
				}
				return fakeAction{}
			}
		})
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var results []Result
		for i := range 6 {
			if err := p.Send(t.Context(), Message{Topic: "t", Value: []byte{byte('0' + i)}}, func(r Result) { results = append(results, r) }); err != nil {
				t.Fatal(err)
			}
		}
		close(queued)
		if err := p.Flush(t.Context()); !errors.Is(err, ErrProducerEnded) || code(err) != wire.TooLarge {
			t.Errorf("Flush: %v", err)
		}
		if len(results) != 6 || results[0].Err != nil || results[1].Err != nil {
			t.Fatalf("%+v", results)
		}
		wantClass(t, results[2].Err, wire.NotWritten, nil)
		if code(results[2].Err) != wire.TooLarge {
			t.Errorf("the refused one: %v", results[2].Err)
		}
		for _, r := range results[3:] {
			wantClass(t, r.Err, wire.NotWritten, nil)
		}
		wantClass(t, p.Send(t.Context(), Message{Topic: "t"}, nil), wire.NotWritten, ErrProducerEnded)
		if got := c.values("t", 0); !slices.Equal(got, []string{"0", "1"}) {
			t.Errorf("stored: %v", got)
		}
	})
}

// The answer to the first attempt is lost, and the second attempt is refused. The outcome must be
// reported as unknown, because the first attempt may have been written.
func TestARefusedRetryLeavesTheOutcomeUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		tries := 0
		c.set("a", func(n *fakeNode) {
			n.script = func(i int, q *wire.Request) fakeAction {
				if tries++; tries == 1 {
					return fakeAction{lose: true}
				}
				return fakeAction{refuse: wire.Errorf(wire.TooLarge, "the limit was lowered")}
			}
		})
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Publish(t.Context(), Message{Topic: "t/0"})
		wantClass(t, err, wire.Unknown, nil)
		if code(err) != wire.TooLarge || tries != 2 {
			t.Errorf("%d tries: %v", tries, err)
		}
	})
}

// The client switches to another node if one does not answer within Options.Stall.
func TestAProducerLeavesASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.set("a", func(n *fakeNode) {
			n.script = func(i int, q *wire.Request) fakeAction { return fakeAction{silent: i > 3} }
		})
		cl := c.client(t, nil, "a", "b")
		p, err := cl.Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		within(t, 7*time.Second, func() {
			for i := range 10 {
				if err := p.Send(t.Context(), Message{Topic: "t/0", Value: fmt.Append(nil, i)}, nil); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		})
		if got := c.values("t", 0); !slices.Equal(got, numbered(10)) {
			t.Errorf("stored: %v", got)
		}
	})
}

// The time that a node takes to answer is measured from when the request was sent, not from the
// node's previous answer. So idle time between requests does not count towards Options.Stall.
func TestAnIdleNodeIsNotSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		const stall = 4 * time.Second
		c.set("a", func(n *fakeNode) {
			n.script = func(int, *wire.Request) fakeAction { time.Sleep(stall - time.Millisecond); return fakeAction{} }
		})
		cl := c.client(t, func(o *Options) { o.Stall = stall }, "a")
		for i := range 10 {
			time.Sleep(time.Duration(i) * 77 * time.Millisecond)
			if _, err := cl.Publish(t.Context(), Message{Topic: "t", Value: fmt.Append(nil, i)}); err != nil {
				t.Errorf("message %d: %v", i, err)
			}
		}
	})
}

// If a message reaches its deadline without ever being sent, its error has the class NotWritten. If
// it was sent but not answered, the class is Unknown.
func TestTheClassAtTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) { n.down = true })
		cl := c.client(t, func(o *Options) { o.Deadline = 30 * time.Second }, "a")
		p, err := cl.Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		within(t, 32*time.Second, func() {
			_, err = p.Publish(t.Context(), Message{Topic: "t/0", Value: []byte("never sent")})
		})
		wantClass(t, err, wire.NotWritten, ErrDeadline)

		c.set("a", func(n *fakeNode) {
			n.down = false
			n.script = func(int, *wire.Request) fakeAction { return fakeAction{silent: true} }
		})
		if p, err = cl.Producer(ProducerOptions{}); err != nil {
			t.Fatal(err)
		}
		within(t, 35*time.Second, func() {
			_, err = p.Publish(t.Context(), Message{Topic: "t/0", Value: []byte("sent")})
		})
		wantClass(t, err, wire.Unknown, ErrDeadline)
	})
}

// A message with neither an id nor a sequence number is sent again only if the node answered that
// the message was not written. Otherwise the outcome stays unknown.
func TestNoResendWithoutIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		sent := make(map[string]int)
		c.set("a", func(n *fakeNode) {
			n.script = func(i int, q *wire.Request) fakeAction {
				sent[string(q.Payload)]++
				switch string(q.Payload) {
				case "lost":
					return fakeAction{lose: true}
				case "dropped":
					return fakeAction{drop: true}
				case "late":
					return fakeAction{late: &wire.Error{Code: wire.Timeout}}
				case "busy":
					if sent["busy"] < 4 {
						return fakeAction{refuse: &wire.Error{Code: wire.Busy}}
					}
				}
				return fakeAction{}
			}
		})
		c.set("b", func(n *fakeNode) {
			n.script = func(i int, q *wire.Request) fakeAction { sent[string(q.Payload)]++; return fakeAction{} }
		})
		direct := func(o *Options) { o.Direct = true }
		cl := c.client(t, direct, "a")
		both := c.client(t, direct, "a", "b")
		for _, text := range []string{"lost", "dropped", "late"} {
			_, err := both.Publish(t.Context(), Message{Topic: "t", Value: []byte(text)})
			_, alone := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte(text)})
			if sent[text] > 2 {
				t.Errorf("%s was sent %d times by two clients", text, sent[text])
			}
			for _, err := range []error{err, alone} {
				// The two-node client may already have switched to node b, and then succeeds.
				if err != nil {
					wantClass(t, err, wire.Unknown, nil)
				}
			}
			wantClass(t, alone, wire.Unknown, nil)
		}
		if _, err := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte("busy")}); err != nil || sent["busy"] != 4 {
			t.Errorf("busy: sent %d times, %v", sent["busy"], err)
		}
		_, err := cl.Publish(t.Context(), Message{Topic: "bad topic"})
		wantClass(t, err, wire.NotWritten, nil)
		if code(err) != wire.BadTopic {
			t.Errorf("bad topic: %v", err)
		}
	})
}

// A message with an id is retried until it is acknowledged, and gets the receipt of its first
// write.
func TestAnIDIsSentUntilItIsAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.set("a", func(n *fakeNode) {
			n.script = func(i int, q *wire.Request) fakeAction { return fakeAction{lose: true} }
		})
		cl := c.client(t, nil, "a", "b")
		c.publish("t", 0, "before")
		r, err := cl.Publish(t.Context(), Message{Topic: "t", ID: []byte("id"), Value: []byte("v")})
		if err != nil || !r.Duplicate || r.Offset != 1 {
			t.Fatalf("%+v, %v", r, err)
		}
		if got := c.values("t", 0); !slices.Equal(got, []string{"before", "v"}) {
			t.Errorf("stored: %v", got)
		}
	})
}

// The client refuses an oversized message itself, because a node would close the connection.
func TestATooLargeMessageIsNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		cl := c.client(t, nil, "a")
		p, err := cl.Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		err = p.Send(t.Context(), Message{Topic: "t/0", Value: make([]byte, 5*fakeMax)}, nil)
		wantClass(t, err, wire.NotWritten, nil)
		if code(err) != wire.TooLarge {
			t.Errorf("got %v", err)
		}
		if _, err := p.Publish(t.Context(), Message{Topic: "t/0", Value: make([]byte, fakeMax)}); err != nil {
			t.Errorf("after it: %v", err)
		}
		c.set("a", func(n *fakeNode) { n.down = true })
		c.cut("a")
		other := c.client(t, nil, "a")
		within(t, 2*time.Minute, func() {
			_, err = other.Publish(t.Context(), Message{Topic: "t", Value: make([]byte, 5000)})
		})
		wantClass(t, err, wire.NotWritten, ErrDeadline)
	})
}

func TestAFullWindowWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) {
			n.script = func(int, *wire.Request) fakeAction { return fakeAction{silent: true} }
		})
		for _, change := range []func(*Options){
			func(o *Options) { o.WindowMessages = 3 },
			func(o *Options) { o.WindowBytes = 300 },
		} {
			cl := c.client(t, change, "a")
			p, err := cl.Producer(ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			n := 0
			for ; n < 10; n++ {
				if err = p.Send(ctx, Message{Topic: "t/0", Value: make([]byte, 50)}, nil); err != nil {
					break
				}
			}
			cancel()
			wantClass(t, err, wire.NotWritten, context.DeadlineExceeded)
			if n < 2 || n > 4 {
				t.Errorf("%d messages were taken", n)
			}
		}
	})
}

// While one Send waits for the answer to PRODUCER, other calls of Send wait too. Each of them must
// return as soon as its own context ends.
func TestConcurrentSendsHaveTheirOwnContexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) { n.mute = true })
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		first := make(chan error)
		go func() { first <- p.Send(t.Context(), Message{Topic: "t"}, nil) }()
		synctest.Wait()
		for _, topic := range []string{"t", "u"} {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			within(t, 200*time.Millisecond, func() {
				wantClass(t, p.Send(ctx, Message{Topic: topic}, nil), wire.NotWritten, context.DeadlineExceeded)
			})
			cancel()
		}
		c.set("a", func(n *fakeNode) { n.mute = false })
		if err := <-first; err != nil {
			t.Errorf("the one that waited: %v", err)
		}
	})
}

// If Publish is cancelled before its message was sent, the message is never written. If it is
// cancelled after that, the outcome is unknown.
func TestACancelledPublishIsNotSentLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) { n.down = true })
		cl := c.client(t, nil, "a")
		publish := func(text string) error {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			_, err := cl.Publish(ctx, Message{Topic: "t", Value: []byte(text)})
			return err
		}
		waits := make(chan error)
		go func() {
			_, err := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte("patient")})
			waits <- err
		}()
		synctest.Wait()
		for range 3 {
			wantClass(t, publish("hasty"), wire.NotWritten, context.DeadlineExceeded)
		}
		c.set("a", func(n *fakeNode) { n.down = false })
		if err := <-waits; err != nil {
			t.Error(err)
		}
		c.set("a", func(n *fakeNode) {
			n.script = func(int, *wire.Request) fakeAction { time.Sleep(time.Second); return fakeAction{} }
		})
		wantClass(t, publish("sent"), wire.Unknown, context.DeadlineExceeded)
		time.Sleep(2 * time.Second)
		if got := c.values("t", 0); !slices.Equal(got, []string{"patient", "sent"}) {
			t.Errorf("stored: %q", got)
		}
	})
}

func TestCloseFailsUnansweredMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) {
			n.script = func(int, *wire.Request) fakeAction { return fakeAction{silent: true} }
		})
		cl := c.client(t, nil, "a")
		p, err := cl.Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var results []Result
		if err := p.Send(t.Context(), Message{Topic: "t/0"}, func(r Result) { results = append(results, r) }); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		cl.Close()
		if len(results) != 1 {
			t.Fatalf("%d results", len(results))
		}
		wantClass(t, results[0].Err, wire.Unknown, nil)
		wantClass(t, p.Send(t.Context(), Message{Topic: "t/0"}, nil), wire.NotWritten, ErrClosed)
		_, err = cl.Publish(t.Context(), Message{Topic: "t"})
		wantClass(t, err, wire.NotWritten, ErrClosed)
		if _, err := cl.Producer(ProducerOptions{}); !errors.Is(err, ErrClosed) {
			t.Errorf("Producer: %v", err)
		}
	})
}

func TestOptionsAreChecked(t *testing.T) {
	for _, o := range []Options{{}, {Nodes: []string{}}, {Nodes: []string{"a"}, Stall: -1}, {Nodes: []string{"a"}, Timeout: -time.Second}} {
		if _, err := New(o); err == nil {
			t.Errorf("%+v is taken", o)
		}
	}
}

// A message that reuses the id of a different message fails with ErrReused. Its class is
// NotWritten, even if the client had to send it twice. The failure does not affect later messages.
func TestAReusedIDFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.set("a", func(n *fakeNode) {
			n.script = func(_ int, q *wire.Request) fakeAction { return fakeAction{lose: string(q.Payload) == "other"} }
		})
		cl := c.client(t, nil, "a", "b")
		p, err := cl.Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		certainly := func(err error) bool {
			var failed *PublishError
			return errors.Is(err, ErrReused) && errors.As(err, &failed) && failed.Class == wire.NotWritten
		}
		for _, m := range []struct {
			value, id string
			reused    bool
		}{{"first", "7", false}, {"other", "7", true}, {"third", "", false}} {
			message := Message{Topic: "t", Value: []byte(m.value)}
			if m.id != "" {
				message.ID = []byte(m.id)
			}
			if _, err := p.Publish(t.Context(), message); certainly(err) != m.reused || err != nil && !m.reused {
				t.Errorf("Producer: %s: %v", m.value, err)
			}
			if _, err := cl.Publish(t.Context(), message); certainly(err) != m.reused || err != nil && !m.reused {
				t.Errorf("Publish: %s: %v", m.value, err)
			}
		}
		if got, want := c.values("t", 0), []string{"first", "third", "third"}; !slices.Equal(got, want) {
			t.Errorf("stored %q, want %q", got, want)
		}
	})
}

// PublishAll sets Result.N in every result, even for messages that were never sent.
func TestPublishAllNumbersAllResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.create("t", 1, 0)
		results := c.client(t, nil, "a").PublishAll(t.Context(), []Message{{Topic: "t"}, {Topic: "no such name"}, {Topic: "t"}})
		for i, r := range results {
			if r.N != uint64(i+1) || (r.Err == nil) != (i == 0) {
				t.Errorf("result %d has the number %d and the error %v", i+1, r.N, r.Err)
			}
		}
	})
}
