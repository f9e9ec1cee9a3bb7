package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/wire"
)

// A topic gains partitions twice while a Producer publishes through unreliable nodes. Every message
// must be stored once, in the partition that its key maps to at that time. Messages with the same
// key stay in order, and outcomes are reported in the order of the messages.
func TestAProducerContinuesWhilePartitionsAreAdded(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many random cases")
	}
	for _, name := range []string{"", "me"} {
		for seed := range uint64(4) {
			t.Run(fmt.Sprintf("name=%s,seed=%d", name, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { growing(t, name, seed) })
			})
		}
	}
}

func growing(t *testing.T, name string, seed uint64) {
	c := newFakeCluster("a", "b")
	c.set("a", func(n *fakeNode) { n.script = trouble(seed, 400) })
	c.set("b", func(n *fakeNode) { n.script = trouble(seed+9, 400) })
	p, err := c.client(t, nil, "a", "b").Producer(ProducerOptions{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	const total = 6000
	last := uint64(0)
	for i := range total {
		m := Message{Topic: "orders", Value: strconv.AppendInt(nil, int64(i), 10)}
		switch {
		case i%3 > 0:
			m.Key = fmt.Appendf(nil, "k%d", i%50)
		case i%6 == 0:
			m.Topic = "orders/0"
		}
		if err := p.Send(t.Context(), m, func(r Result) {
			if r.Err != nil || r.N != last+1 {
				t.Errorf("result %d after %d: %v", r.N, last, r.Err)
			}
			last = r.N
		}); err != nil {
			t.Fatalf("message %d: %v", i, err)
		}
		if i == 2000 || i == 4000 {
			c.grow("orders", 1+i/1000, time.Millisecond)
		}
	}
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	stored := map[string]bool{}
	for partition := range 5 {
		newest := map[int]int{} // by key: the number of the latest message seen
		for _, text := range c.values("orders", partition) {
			i, _ := strconv.Atoi(text)
			if stored[text] {
				t.Errorf("%s is stored twice", text)
			}
			stored[text] = true
			key := i % 50
			if i%3 == 0 {
				key = -1 // the message has no key
			}
			if i < newest[key] {
				t.Errorf("%d comes after %d, which has the same key or none, like it", i, newest[key])
			}
			newest[key] = i
			if key == -1 {
				continue
			}
			if i > 5500 && batch.Partition(fmt.Appendf(nil, "k%d", i%50), 5) != partition {
				t.Errorf("%d is in partition %d", i, partition)
			}
		}
	}
	if len(stored) != total || last != total {
		t.Errorf("%d of %d are stored, %d have an outcome", len(stored), total, last)
	}
}

// Before Send accepts a large message, it waits for a node's greeting, which gives the size limit.
// Two calls of Send wait in this way while the node is down, and one caller gives up. The other
// message must still be sent when the node is back.
func TestACanceledSendDoesNotAbandonAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) { n.down = true })
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		large := Message{Topic: "orders", Value: make([]byte, 2*alwaysAllowed)}
		patient := make(chan error)
		go func() { patient <- p.Send(t.Context(), large, nil) }()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.Send(short, large, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the first message: %v", err)
		}
		c.set("a", func(n *fakeNode) { n.down = false })
		if err := <-patient; err != nil {
			t.Errorf("the second message: %v", err)
		}
	})
}

// Each connection breaks after 300 messages, before the node has sent all answers. The Producer
// must still make progress, and store all messages in order.
func TestAProducerSurvivesShortConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		c.set("a", func(n *fakeNode) {
			n.batches = true
			n.script = func(i int, _ *wire.Request) fakeAction { return fakeAction{drop: i == 300} }
		})
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		const total = 5000
		for i := range total {
			if err := p.Send(t.Context(), Message{Topic: "orders", Value: strconv.AppendInt(nil, int64(i), 10)}, nil); err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
		}
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := c.values("orders", 0); !slices.Equal(got, numbered(total)) {
			t.Errorf("%d messages are stored, want %d in order", len(got), total)
		}
	})
}

// A Producer ends when its topic is deleted, and writes nothing to a new topic with the same name.
func TestADeletedTopicEndsItsProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, again := range []bool{false, true} {
			c := newFakeCluster("a")
			p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := p.Publish(t.Context(), Message{Topic: "orders", Value: []byte("x")}); err != nil {
				t.Fatal(err)
			}
			c.remove("orders")
			if again {
				c.create("orders", 1, 0)
			}
			_, err = p.Publish(t.Context(), Message{Topic: "orders", Value: []byte("y")})
			wantClass(t, err, wire.NotWritten, nil)
			if want := "publish: not written: NO_TOPIC topic orders was deleted"; err == nil || err.Error() != want {
				t.Errorf("%v, want %s", err, want)
			}
			if got := c.values("orders", 0); len(got) > 0 {
				t.Errorf("another topic of the name has %q", got)
			}
		}
	})
}

// A restarted program learns how many of its messages are stored, and continues after them. If the
// earlier instance of the program publishes again, it fails with ErrFenced.
func TestAProducerContinuesAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		lines := []string{"0", "1", "2", "3", "4", "5"}
		run := func(until int) *Producer {
			p, err := c.client(t, nil, "a").Producer(ProducerOptions{Name: "importer"})
			if err != nil {
				t.Fatal(err)
			}
			last, err := p.Last(t.Context(), "orders")
			if err != nil {
				t.Fatal(err)
			}
			for _, line := range lines[last:until] {
				if _, err := p.Publish(t.Context(), Message{Topic: "orders", Value: []byte(line)}); err != nil {
					t.Fatal(err)
				}
			}
			return p
		}
		first := run(2)
		run(5)
		_, err := first.Publish(t.Context(), Message{Topic: "orders", Value: []byte("2")})
		wantClass(t, err, wire.NotWritten, ErrFenced)
		run(6)
		if got := c.values("orders", 0); !slices.Equal(got, lines) {
			t.Errorf("stored %q", got)
		}
	})
}

// A Producer keeps working after it was idle for so long that the cluster has forgotten it.
func TestAForgottenProducerContinues(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates weeks")
	}
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			if r, err := p.Publish(t.Context(), Message{Topic: "t", Value: []byte("x")}); err != nil || r.Offset != uint64(i) {
				t.Fatalf("%+v, %v", r, err)
			}
			time.Sleep(8 * 24 * time.Hour)
			c.mu.Lock()
			clear(c.producers)
			c.mu.Unlock()
		}
	})
}

// After partitions were added to a topic, Publish stores a message in the partition that its key
// maps to now.
func TestPublishFollowsNewPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		cl := c.client(t, nil, "a")
		for _, n := range []int{1, 3, 7} {
			c.grow("orders", n, 0)
			for i := range 10 {
				key := fmt.Appendf(nil, "k%d", i)
				r, err := cl.Publish(t.Context(), Message{Topic: "orders", Key: key})
				if err != nil || r.Partition != batch.Partition(key, n) {
					t.Errorf("%s of %d partitions: %+v, %v", key, n, r, err)
				}
			}
		}
	})
}

// The first node disconnects without an answer. The second node answers that the partition count
// has changed. This refusal proves that the first attempt was not written: a stored message would
// have been acknowledged as a duplicate. So the client can send the message to its new partition.
func TestPublishFollowsNewPartitionsAfterADisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a", "b")
		cl := c.client(t, nil, "a", "b")
		c.grow("orders", 1, 0)
		m := Message{Topic: "orders", Key: []byte("k1")}
		if _, err := cl.Publish(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		c.grow("orders", 3, 0)
		broken := false
		for _, node := range []string{"a", "b"} {
			c.set(node, func(n *fakeNode) {
				n.script = func(_ int, q *wire.Request) fakeAction {
					drop := !broken && q.Verb == wire.Pubn
					broken = broken || drop
					return fakeAction{drop: drop}
				}
			})
		}
		if r, err := cl.Publish(t.Context(), m); err != nil || !broken || r.Partition != batch.Partition(m.Key, 3) {
			t.Errorf("%+v, %v; broken: %v", r, err, broken)
		}
	})
}

// A node may process a PRODUCER request long after the client retried it on another node. The late
// request begins a new epoch, so the shard refuses messages with the Producer's current epoch. A
// Producer with a random name knows that no other program can have begun that new epoch, and
// continues.
func TestALateEpochDoesNotEndARandomProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			if _, err := p.Publish(t.Context(), Message{Topic: "t", Value: fmt.Append(nil, i)}); err != nil {
				t.Errorf("message %d: %v", i, err)
			}
			c.begin(&wire.Request{Topic: wire.TopicSelector{Name: "t"}, Producer: p.name})
		}
		if got := c.values("t", 0); !slices.Equal(got, numbered(3)) {
			t.Errorf("stored %q", got)
		}
	})
}

func TestRefusalEndsWithAnAcknowledgement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster("a")
		full := wire.Errorf(wire.Busy, "full")
		script := func(refuse *wire.Error) func(int, *wire.Request) fakeAction {
			return func(int, *wire.Request) fakeAction { return fakeAction{refuse: refuse} }
		}
		c.set("a", func(n *fakeNode) { n.script = script(full) })
		p, err := c.client(t, nil, "a").Producer(ProducerOptions{})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		if err := p.Send(t.Context(), Message{Topic: "orders"}, nil); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if err := p.Refusal(); code(err) != wire.Busy {
			t.Errorf("while the node refuses: %v", err)
		}
		c.set("a", func(n *fakeNode) { n.script = script(nil) })
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := p.Refusal(); err != nil {
			t.Errorf("after the acknowledgement: %v", err)
		}
	})
}
