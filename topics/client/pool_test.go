package client

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// Several goroutines publish at once, through nodes that disconnect, refuse messages, or report an
// error after storing a message. Every message must be stored exactly once, at the offset in its
// receipt.
func TestStoredOnce(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster("a", "b", "c")
				c.create("many", 3, 0)
				c.set("a", func(n *fakeNode) { n.script = trouble(seed, 20) })
				c.set("b", func(n *fakeNode) { n.down = true })
				c.set("c", func(n *fakeNode) { n.script = trouble(seed+100, 30) })
				cl := c.client(t, func(o *Options) { o.Connections = 5 }, "a", "b", "c")
				var all sync.WaitGroup
				for w := range 12 {
					all.Go(func() {
						for i := range 60 {
							m := Message{Topic: []string{"one", "many"}[i%2], Value: fmt.Appendf(nil, "%d.%d", w, i)}
							if i%3 == 0 {
								m.Key = fmt.Appendf(nil, "k%d", i)
							}
							r, err := cl.Publish(t.Context(), m)
							if err != nil || r.Duplicate {
								t.Errorf("%s: %+v, %v", m.Value, r, err)
								return
							}
							if got := c.values(r.Topic, r.Partition)[r.Offset]; got != string(m.Value) {
								t.Errorf("%s has the receipt of %s", m.Value, got)
							}
						}
					})
				}
				all.Wait()
				stored := slices.Concat(c.values("one", 0), c.values("many", 0), c.values("many", 1), c.values("many", 2))
				slices.Sort(stored)
				if once := slices.Compact(slices.Clone(stored)); len(stored) != 12*60 || len(once) != len(stored) {
					t.Errorf("%d are stored, %d different ones, of %d", len(stored), len(once), 12*60)
				}
				if c.duplicates() == 0 {
					t.Error("nothing was sent twice: there were too few failures")
				}
			})
		})
	}
}

// A message with an id is stored once. If it is published a second time, the receipt marks it as a
// duplicate. If an answer is lost and the client sends the message again by itself, the message is
// still stored once, even if the topic forgets ids immediately.
func TestAMessageWithAnIDIsStoredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.create("t", 4, 0)
		cl := c.client(t, nil, "a", "b")
		stored := func(id string) (n int) {
			for p := range 4 {
				for _, v := range c.values("t", p) {
					if v == id {
						n++
					}
				}
			}
			return n
		}
		publish := func(id string) wire.Receipt {
			t.Helper()
			r, err := cl.Publish(t.Context(), Message{Topic: "t", ID: []byte(id), Value: []byte(id)})
			if err != nil {
				t.Fatal(err)
			}
			if want := batch.Partition([]byte(id), 4); r.Partition != want || stored(id) != 1 {
				t.Errorf("%s is in partition %d, want %d, and stored %d times", id, r.Partition, want, stored(id))
			}
			return r
		}
		for i := range 10 {
			id := fmt.Sprint("order-", i)
			if first, again := publish(id), publish(id); first.Duplicate || !again.Duplicate || again.Offset != first.Offset {
				t.Errorf("first %+v, again %+v", first, again)
			}
		}
		c.mu.Lock()
		c.forgets = true
		c.mu.Unlock()
		for i := range 10 {
			lose := true
			for _, n := range []string{"a", "b"} {
				c.set(n, func(n *fakeNode) {
					n.script = func(_ int, q *wire.Request) (do fakeAction) {
						do.lose = q.Verb == wire.Pubn && lose
						lose = lose && !do.lose
						return do
					}
				})
			}
			publish(fmt.Sprint("payment-", i))
		}
	})
}

// One of three nodes is paused, but its connections stay open. The client must send the unanswered
// messages to the other nodes, long before the messages time out.
func TestPublishLeavesAPausedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b", "c")
		cl := c.client(t, func(o *Options) { o.Stall = 4 * time.Second }, "a", "b", "c")
		publish := func(id string) {
			t.Helper()
			var all sync.WaitGroup
			for i := range 30 {
				all.Go(func() {
					m := Message{Topic: "t", Value: fmt.Append(nil, i), Timeout: 10 * time.Second}
					if id != "" {
						m.ID = fmt.Append(nil, id, i)
					}
					if _, err := cl.Publish(t.Context(), m); err != nil {
						t.Errorf("message %d: %v", i, err)
					}
				})
			}
			all.Wait()
		}
		publish("")
		for _, n := range []string{"a", "b", "c"} {
			time.Sleep(10 * time.Second)
			c.set(n, func(n *fakeNode) { n.paused = true })
			within(t, 6*time.Second, func() { publish("") })
			c.set(n, func(n *fakeNode) { n.paused = false })
			c.cut(n)
			publish("")
			c.set(n, func(n *fakeNode) { n.paused = true })
			within(t, 6*time.Second, func() { publish(n) })
			c.set(n, func(n *fakeNode) { n.paused = false })
			c.cut(n)
		}
		if got := c.values("t", 0); len(got) != 30*(1+3*3) {
			t.Errorf("%d messages are stored", len(got))
		}
	})
}

// If a node refuses a connection because it already has too many, the client tries that node again
// later.
func TestAFullNodeIsTriedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.set("a", func(n *fakeNode) { n.full = true })
		c.set("b", func(n *fakeNode) { n.down = true })
		time.AfterFunc(3*time.Second, func() { c.set("a", func(n *fakeNode) { n.full = false }) })
		cl := c.client(t, nil, "a", "b")
		within(t, 5*time.Second, func() {
			if _, err := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte("x")}); err != nil {
				t.Error(err)
			}
		})
		c.set("a", func(n *fakeNode) { n.full = true })
		if _, err := cl.Topics(t.Context()); code(err) != wire.Busy {
			t.Errorf("a node that stays full: %v", err)
		}
	})
}

// While there is no leader, a node waits for as long as the request's timeout= option allows, and
// then answers that nothing was written. The client keeps retrying until Message.Timeout has
// passed.
func TestPublishWaitsForALeaderUntilItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b", "c")
		var leader time.Time // when a leader becomes available
		for _, n := range []string{"a", "b", "c"} {
			c.set(n, func(n *fakeNode) {
				n.script = func(_ int, q *wire.Request) fakeAction {
					if q.Verb != wire.Pubn {
						return fakeAction{}
					}
					wait := q.Timeout
					if wait == 0 {
						wait = wireTimeout
					}
					if left := time.Until(leader); left > wait {
						time.Sleep(wait)
						return fakeAction{refuse: wire.Errorf(wire.NoQuorum, "no leader")}
					} else if left > 0 {
						time.Sleep(left)
					}
					return fakeAction{}
				}
			})
		}
		cl := c.client(t, func(o *Options) { o.Stall = 4 * time.Second }, "a", "b", "c")
		for _, timeout := range []time.Duration{time.Second, 5 * time.Second, 10 * time.Second, 25 * time.Second} {
			m := Message{Topic: "t", Value: []byte("x"), Timeout: timeout}
			leader = time.Now().Add(timeout - 500*time.Millisecond)
			within(t, timeout, func() {
				if _, err := cl.Publish(t.Context(), m); err != nil {
					t.Errorf("a leader just in time for %v: %v", timeout, err)
				}
			})
			leader = time.Now().Add(time.Hour)
			within(t, timeout+100*time.Millisecond, func() {
				_, err := cl.Publish(t.Context(), m)
				wantClass(t, err, wire.NotWritten, nil)
				if code(err) != wire.NoQuorum {
					t.Errorf("no leader within %v: %v", timeout, err)
				}
			})
		}
		time.Sleep(time.Minute) // let the scripts that are still sleeping finish
	})
}

func TestTheNumberOfARefusedMessageIsReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		var sent []string
		c.set("a", func(n *fakeNode) {
			n.script = func(_ int, q *wire.Request) fakeAction {
				if q.Verb == wire.Pubn {
					sent = append(sent, fmt.Sprint(q.Producer != "", q.Seq))
					if string(q.Payload) == "bad" {
						return fakeAction{refuse: wire.Errorf(wire.TooLarge, "too large here")}
					}
				}
				return fakeAction{}
			}
		})
		cl := c.client(t, nil, "a")
		for _, text := range []string{"1", "bad", "2", "bad", "3"} {
			_, err := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte(text)})
			if (err != nil) != (text == "bad") {
				t.Errorf("%s: %v", text, err)
			}
		}
		if want := []string{"true 1", "true 2", "true 2", "true 3", "true 3"}; !slices.Equal(sent, want) {
			t.Errorf("sent %v, want %v", sent, want)
		}
		// The recreated topic does not know the producer.
		c.remove("t")
		c.mu.Lock()
		clear(c.producers)
		c.mu.Unlock()
		if r, err := cl.Publish(t.Context(), Message{Topic: "t", Value: []byte("4")}); err != nil || r.Offset != 0 {
			t.Errorf("after a GAP: %+v, %v", r, err)
		}
	})
}

func TestAnUnsentMessageIsNotWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		c.set("a", func(n *fakeNode) { n.down = true })
		c.set("b", func(n *fakeNode) { n.down = true })
		cl := c.client(t, nil, "a", "b")
		at := time.Now()
		_, err := cl.Publish(t.Context(), Message{Topic: "t/0", Value: []byte("x"), Timeout: 2 * time.Second})
		var pe *PublishError
		if !errors.As(err, &pe) || pe.Class != wire.NotWritten || !errors.Is(err, ErrDeadline) || time.Since(at) > 5*time.Second {
			t.Errorf("%v after %v", err, time.Since(at))
		}
		// If a node receives the message and never answers, the outcome is unknown.
		c.set("a", func(n *fakeNode) {
			n.down, n.script = false, func(int, *wire.Request) fakeAction { return fakeAction{silent: true} }
		})
		_, err = cl.Publish(t.Context(), Message{Topic: "t/0", Value: []byte("x"), Timeout: 2 * time.Second})
		if !errors.As(err, &pe) || pe.Class != wire.Unknown {
			t.Errorf("%v", err)
		}
	})
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		cl := c.client(t, nil, "a")
		var all sync.WaitGroup
		for i := range 20 {
			all.Go(func() {
				if _, err := cl.Publish(t.Context(), Message{Topic: "t", Value: fmt.Append(nil, i)}); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		open := func() int {
			synctest.Wait()
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.nodes["a"].conns)
		}
		before := open()
		time.Sleep(2 * idleTimeout)
		for i := range before {
			if _, err := cl.Publish(t.Context(), Message{Topic: "t", Value: fmt.Append(nil, i)}); err != nil {
				t.Error(err)
			}
		}
		if after := open(); before < 2 || after != 1 {
			t.Errorf("%d connections, and %d when one at a time publishes", before, after)
		}
	})
}
