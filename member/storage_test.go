package member

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// traffic is a set of clients that use two topics. "bulk" has large messages that expire soon, and
// "kept" has small ones that stay. The two kinds alternate in the log, so a segment can be freed
// only after compaction has copied the small ones.
type traffic struct {
	t       *testing.T
	ctx     context.Context
	cluster *v1alpha1.Cluster
	wg      sync.WaitGroup
	writer  *client.Client
	acked   uint64 // number of acknowledged messages; the same for both topics
}

// valueAt returns the message that belongs at an offset.
func valueAt(topic string, offset uint64) []byte {
	if topic == "bulk" {
		return bytes.Repeat(fmt.Appendf(nil, "%16d", offset), 4<<10)
	}
	return fmt.Append(nil, offset)
}

func (x *traffic) connect(node string) *client.Client {
	spec, _ := x.cluster.Spec.Node(node)
	c, err := client.New(client.Options{Nodes: []string{fmt.Sprint("127.0.0.1:", spec.Port)}, Timeout: time.Minute})
	if err != nil {
		x.t.Fatal(err)
	}
	return c
}

// run starts a goroutine that calls f repeatedly with a client of the given node, until x.ctx ends.
// An error before that fails the test.
func (x *traffic) run(node string, f func(*client.Client) error) {
	c := x.connect(node)
	x.wg.Go(func() {
		defer c.Close()
		var err error
		for err == nil {
			err = f(c)
		}
		if x.ctx.Err() == nil {
			x.t.Errorf("client of %s: %v", node, err)
		}
	})
}

// publish publishes a message to each topic.
func (x *traffic) publish() {
	n := x.acked
	for _, r := range x.writer.PublishAll(x.ctx, []client.Message{{Topic: "bulk", Value: valueAt("bulk", n)}, {Topic: "kept", Value: valueAt("kept", n)}}) {
		if r.Err != nil || r.Receipt.Offset != n {
			x.t.Fatalf("publish %d: %+v", n, r)
		}
	}
	x.acked++
}

// read starts a client that repeatedly reads "kept" from its beginning. It returns a counter that
// holds the number of messages in the latest read.
func (x *traffic) read(node string) *atomic.Uint64 {
	length := new(atomic.Uint64)
	x.run(node, func(c *client.Client) error {
		h := c.History(x.ctx, "kept", client.HistoryOptions{Read: wire.ReadLinearizable})
		defer h.Close()
		n := uint64(0)
		for ; h.Next(); n++ {
			if m := h.Message(); m.Offset != n || !bytes.Equal(m.Value, valueAt("kept", n)) {
				return fmt.Errorf("history has %q at offset %d, want offset %d", m.Value, m.Offset, n)
			}
		}
		length.Store(n)
		return h.Err()
	})
	return length
}

// subscribe starts a subscription, and checks that each message is delivered or reported as
// expired. It returns a counter that holds the offset that the subscription expects next.
func (x *traffic) subscribe(node, topic string) *atomic.Uint64 {
	next := new(atomic.Uint64)
	x.run(node, func(c *client.Client) error {
		s := c.Subscribe(x.ctx, topic, client.SubscribeOptions{From: wire.OffsetPosition(0), Expired: func(g client.Gap) {
			if topic == "bulk" {
				next.CompareAndSwap(g.From, g.Until)
			}
		}})
		defer s.Close()
		for ; s.Next(); next.Add(1) {
			if m := s.Message(); m.Offset != next.Load() || !bytes.Equal(m.Value, valueAt(topic, m.Offset)) {
				return fmt.Errorf("subscription to %s has %.16q at offset %d, want offset %d", topic, m.Value, m.Offset, next.Load())
			}
		}
		return fmt.Errorf("subscription to %s has ended: %w", topic, s.Err())
	})
	return next
}

// await publishes until a condition is true, and ends the test if a client has failed.
func (x *traffic) await(cond func() bool) {
	x.t.Helper()
	if eventually(x.t, 30*time.Second, func() bool { x.publish(); return x.t.Failed() || cond() }); x.t.Failed() {
		x.t.FailNow()
	}
}

// reach keeps publishing until each reader has received all messages that were acknowledged before
// the call, and at least one more.
func (x *traffic) reach(readers ...*atomic.Uint64) {
	x.t.Helper()
	acked := x.acked
	for _, r := range readers {
		x.await(func() bool { return r.Load() > acked })
	}
}

// Clients must be able to publish and read while the nodes free segments, compact them and install
// snapshots. The simulation covers this too, but in a single goroutine. This test uses the node's
// real goroutines, so that the race detector can check them.
func TestClientsContinueDuringCompactionAndSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("runs nodes for seconds")
	}
	c := testCluster(t, 3)
	c.Spec.SegmentSize, c.Spec.Retention.Bytes, c.Spec.Shards = 1<<20, 1<<20, 2
	nodes := startAll(t, c)
	defer endAll(t, nodes)
	ctx, cancel := context.WithCancel(t.Context())
	x := &traffic{t: t, ctx: ctx, cluster: c}
	defer x.wg.Wait()
	defer cancel()

	x.writer = x.connect("n1")
	defer x.writer.Close()
	x.publish()
	readers := []*atomic.Uint64{x.read("n2"), x.subscribe("n2", "bulk"), x.subscribe("n3", "bulk"), x.subscribe("n3", "kept")}
	x.reach(readers...)
	n3 := nodes["n3"]
	delete(nodes, "n3")
	if err := n3.end(t); err != nil {
		t.Fatal(err)
	}

	// While n3 is down, make all groups write entries (creating a topic does so for the catalogue).
	// Then wait until the other nodes have freed those entries, so that n3 will need snapshots.
	if got := dialNode(t, c, "n1").ask("PUB created x"); !strings.HasPrefix(got, "+ACK") {
		t.Fatal(got)
	}
	written := (x.acked + 1) * uint64(len(valueAt("bulk", 0)))
	for id := range nodes {
		x.await(func() bool {
			s := statusOf(t, c, id).Storage
			return s.CompactedBytes > 0 && s.FreedBytes > written+uint64(c.Spec.SegmentSize)
		})
	}

	nodes["n3"] = startNode(t, c, "n3")
	readers = append(readers, x.read("n3"))
	x.await(func() bool {
		s := statusOf(t, c, "n3").Storage
		return s.Snapshots > uint64(c.Spec.Shards) && s.FreedBytes > 0
	})
	x.reach(readers...)
}
