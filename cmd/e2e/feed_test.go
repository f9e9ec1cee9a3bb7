package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// A feed publishes to a topic that has one partition and no other publisher. It retries every
// message until it is acknowledged, so the n-th message (counting from 0) must be stored at offset
// n. Each value is computed from that offset, so a reader can verify a message without keeping a
// copy of it.
type feed struct {
	topic     string
	retention v1alpha1.Retention
	size      int           // bytes per message
	burst     int           // number of messages that are sent together
	every     time.Duration // time between two bursts

	load
	acked atomic.Uint64

	mu     sync.Mutex
	sentAt []time.Duration // when each message was sent, indexed by offset
}

// maxOverhead is an upper bound on the bytes that the log adds to a message.
const maxOverhead = 200

// startFeeds creates the topic of each feed and starts the feeds. They publish in the background
// until they are stopped or the test ends.
func (c *cluster) startFeeds(feeds ...*feed) {
	c.t.Helper()
	for i, f := range feeds {
		c.run("apply", "-f", c.write("topic.yaml", fmt.Sprintf(
			"apiVersion: wiber.dev/v1alpha1\nkind: Topic\nmetadata: {name: %s}\nspec: {retention: %s}\n", f.topic, encode(f.retention))))
		first := c.names[i%len(c.names)]
		f.start(c, c.client(client.Options{Deadline: busy * time.Minute, WindowMessages: 256}, append([]string{first}, c.others(first)...)...))
	}
}

// start publishes with a client until the feed is stopped or the test ends.
func (f *feed) start(c *cluster, cl *client.Client) {
	var ctx context.Context
	ctx, f.cancel = context.WithCancel(c.t.Context())
	c.t.Cleanup(f.stop)
	f.wg.Go(func() {
		if err := f.run(ctx, c, cl); err != nil && c.t.Context().Err() == nil {
			c.t.Errorf("publish to %s: %v", f.topic, err)
		}
	})
}

func (f *feed) run(ctx context.Context, c *cluster, cl *client.Client) error {
	producer, err := cl.Producer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer producer.Close()
	done := func(r client.Result) {
		if r.Err != nil {
			return // Send or Flush reports the error
		}
		if got := r.Receipt.Offset; got != r.N-1 && got != wire.NoOffset {
			c.t.Errorf("%s: message %d was acknowledged with offset %d", f.topic, r.N-1, got)
			f.cancel()
		}
		f.acked.Store(r.N)
	}
	ticker := clock.NewTicker(f.every)
	defer ticker.Stop()
	for offset := uint64(0); ctx.Err() == nil; <-ticker.C() {
		for range f.burst {
			f.mu.Lock()
			f.sentAt = append(f.sentAt, clock.Mono())
			f.mu.Unlock()
			if err := producer.Send(c.t.Context(), client.Message{Topic: f.topic, Value: f.value(offset)}, done); err != nil {
				return err
			}
			offset++
		}
	}
	return producer.Flush(c.t.Context())
}

func (f *feed) value(offset uint64) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], offset)
	copy(seed[8:], f.topic)
	value := make([]byte, f.size)
	rand.NewChaCha8(seed).Read(value)
	return value
}

// mayHaveExpired reports whether the topic's retention allows a message to be deleted.
func (f *feed) mayHaveExpired(offset uint64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, newer := f.retention, len(f.sentAt)-1-int(offset)
	return r.Messages > 0 && newer >= int(r.Messages) ||
		r.Bytes > 0 && newer*(f.size+maxOverhead) >= int(r.Bytes) ||
		r.Age > 0 && newer >= 0 && clock.Mono()-f.sentAt[offset] >= r.Age.Duration()
}

// check returns an error unless a node has exactly one copy of each message that was acknowledged
// and has not expired. It can be called while the feed is still publishing.
func (f *feed) check(c *cluster, node string) error {
	cl := c.client(client.Options{Timeout: busy * 15 * time.Second}, node)
	defer cl.Close()
	acked := f.acked.Load()
	h := cl.History(c.t.Context(), f.topic, client.HistoryOptions{Read: wire.ReadLinearizable})
	defer h.Close()
	var next uint64
	for h.Next() {
		m := h.Message()
		switch {
		case m.Offset < next:
			return fmt.Errorf("offset %d follows %d", m.Offset, next-1)
		case m.Offset > next && !f.mayHaveExpired(m.Offset-1):
			return fmt.Errorf("offsets %d to %d are missing", next, m.Offset-1)
		case !bytes.Equal(m.Value, f.value(m.Offset)):
			return fmt.Errorf("offset %d has a wrong value", m.Offset)
		}
		next = m.Offset + 1
	}
	if h.Err() == nil && next < acked && !f.mayHaveExpired(acked-1) {
		return fmt.Errorf("the last offsets, %d to %d, are missing", next, acked-1)
	}
	return h.Err()
}

// checkFeeds fails the test unless every node has the acknowledged, unexpired messages of the
// feeds.
func (c *cluster) checkFeeds(feeds ...*feed) {
	c.t.Helper()
	for _, node := range c.names {
		for _, f := range feeds {
			if err := f.check(c, node); err != nil {
				c.t.Fatalf("%s on %s: %v", f.topic, node, err)
			}
		}
	}
}

// finishFeeds stops the feeds, and checks the messages and chain hashes of all nodes.
func (c *cluster) finishFeeds(feeds ...*feed) {
	c.t.Helper()
	for _, f := range feeds {
		f.stop()
	}
	c.awaitSettled()
	c.checkFeeds(feeds...)
}

// awaitBytes waits until another n bytes of the feed's messages have been acknowledged.
func (c *cluster) awaitBytes(f *feed, n int) {
	c.t.Helper()
	want := f.acked.Load() + uint64(n/f.size)
	eventually(c.t, 30*time.Second, "publishing to "+f.topic+" continues", func() error {
		if got := f.acked.Load(); got < want {
			return fmt.Errorf("%d of %d acknowledgements", got, want)
		}
		return nil
	})
}

// encode returns v as JSON.
func encode(v any) string {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(b)
}
