package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// A subscription ordered by time must miss no message, and no message may be late, even if the
// clocks of the leaders differ. Each of the three nodes leads at least one shard. The clock of n2
// is first 200 ms ahead and then 200 ms behind, and finally n3 is killed. Ordering delays messages,
// but by much less than max-delay, because the leaders send closed timestamps (promises that no
// older message will follow). The test measures this delay by comparing the arrival times with
// those of an unordered subscription on the same node.
func TestOrderByTimeAcrossLeaders(t *testing.T) {
	t.Parallel()
	c := newCluster(t, manifest{})
	c.startWithClock("n1", "+0ms")
	c.startWithClock("n2", "+200ms")
	c.startWithClock("n3", "+0ms")

	cl := c.client(client.Options{}, c.names...)
	var topics []string
	// Create eight topics, so that all four shards are used and every node leads at least one
	// topic.
	for i := range 8 {
		topics = append(topics, fmt.Sprint("order.", i))
		publishOne(t, cl, topics[i], "first")
	}
	leadersAre := func(n int) {
		t.Helper()
		eventually(t, 60*time.Second, fmt.Sprintf("%d nodes lead", n), func() error {
			lines, err := c.topics()
			leaders := map[string]bool{}
			for _, l := range lines {
				leaders[l.Leader] = true
			}
			if err == nil && (len(leaders) != n || leaders[""]) {
				err = fmt.Errorf("leaders: %v", leaders)
			}
			return err
		})
	}
	leadersAre(3)

	from := wire.Position{Kind: wire.Earliest}
	const maxDelay = 10 * time.Second
	byTime := c.collect(client.SubscribeOptions{ByTime: true, MaxDelay: maxDelay, From: from})
	plain := c.collect(client.SubscribeOptions{From: from})
	total := len(topics)
	for _, s := range []*collected{byTime, plain} {
		eventually(t, 60*time.Second, "what is there comes", func() error { return s.has(total) })
	}
	byTime.against(plain)
	for _, phase := range []struct {
		name   string
		before func()
		during func()
	}{
		{"n2 200 ms ahead", func() {}, func() {}},
		{"n2 200 ms behind", func() {
			c.byHand["n2"].end(syscall.SIGTERM)
			leadersAre(2)
			c.startWithClock("n2", "-200ms")
			leadersAre(3)
		}, func() {}},
		{"n3 killed", func() { leadersAre(3) }, func() {
			c.byHand["n3"].end(syscall.SIGKILL)
			c.startWithClock("n3", "+0ms")
		}},
	} {
		phase.before()
		n := publishAtRandom(t, cl, topics, 4*time.Second, phase.during)
		total += n
		for _, s := range []*collected{byTime, plain} {
			eventually(t, 60*time.Second, "all messages come", func() error { return s.has(total) })
		}
		byTime.check(t)
		added, late := byTime.against(plain)
		fmt.Printf("order=time, %s: %d messages, %d late, added delay p50 %s p99 %s max %s\n", phase.name, len(added), late,
			added[len(added)/2].Round(10*time.Microsecond), added[len(added)*99/100].Round(10*time.Microsecond), added[len(added)-1].Round(10*time.Microsecond))
		if late > 0 {
			t.Errorf("%s: %d of %d messages are late", phase.name, late, n)
		}
		// Publish a single message while all other shards are idle. The ordered subscription holds
		// the message back until it knows that those shards will deliver no older one. Idle shards
		// have no new messages that would prove this, so the subscription must rely on their closed
		// timestamps.
		publishOne(t, cl, topics[0], "alone")
		total++
		begin := clock.Mono()
		eventually(t, 60*time.Second, "a message beside idle shards comes", func() error { return byTime.has(total) })
		if took := clock.Mono() - begin; took >= maxDelay {
			t.Errorf("%s: a message beside idle shards came after %s, when maxDelay was over", phase.name, took)
		}
		eventually(t, 60*time.Second, "it comes", func() error { return plain.has(total) })
	}
	byTime.end()
	plain.end()
	if byTime.err != nil || plain.err != nil {
		t.Error(byTime.err, plain.err)
	}
}

// publishAtRandom publishes a message to a random topic every few milliseconds for the duration d,
// and returns the number of messages. All of them must be acknowledged. It calls happens() once,
// when a quarter of d has passed.
func publishAtRandom(t *testing.T, cl *client.Client, topics []string, d time.Duration, happens func()) int {
	t.Helper()
	n := 0
	var acks sync.WaitGroup
	acks.Add(1)
	clock.AfterFunc(d/4, func() {
		defer acks.Done()
		happens()
	})
	ticker := clock.NewTicker(3 * time.Millisecond)
	defer ticker.Stop()
	begin := clock.Mono()
	for ; clock.Mono() < begin+d; n++ {
		<-ticker.C()
		m := client.Message{Topic: topics[rand.IntN(len(topics))], ID: fmt.Appendf(nil, "%d-%d", begin, n), Value: strconv.AppendInt(nil, int64(n), 10)}
		acks.Go(func() {
			if _, err := cl.Publish(t.Context(), m); err != nil {
				t.Errorf("message %s: %v", m.Value, err)
			}
		})
	}
	acks.Wait()
	return n
}

// collected contains the messages that a subscription has received from node n1.
type collected struct {
	cancel context.CancelFunc
	done   chan struct{}

	mu   sync.Mutex
	got  []arrival
	err  error
	seen int // how many messages the method "against" has compared so far
}

type arrival struct {
	topic      string
	offset, ts uint64
	late       bool
	at         time.Duration
}

// collect subscribes to all topics of the test.
func (c *cluster) collect(o client.SubscribeOptions) *collected {
	c.t.Helper()
	cl := c.client(client.Options{}, "n1")
	ctx, cancel := context.WithCancel(context.Background())
	s := &collected{cancel: cancel, done: make(chan struct{})}
	sub := cl.Subscribe(ctx, "order.*", o)
	go func() {
		defer close(s.done)
		for sub.Next() {
			m := sub.Message()
			s.mu.Lock()
			s.got = append(s.got, arrival{m.Topic, m.Offset, m.TS, m.Late, clock.Mono()})
			s.mu.Unlock()
		}
		if err := sub.Err(); !errors.Is(err, context.Canceled) {
			s.err = err
		}
	}()
	c.t.Cleanup(s.end)
	return s
}

func (s *collected) end() {
	s.cancel()
	<-s.done
}

// has returns nil if exactly n messages have arrived.
func (s *collected) has(n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.got) != n {
		return fmt.Errorf("%d of %d have come", len(s.got), n)
	}
	return nil
}

// check fails the test if the messages of a partition have a gap or are out of order. It also
// checks that a message is marked as late if and only if a newer one arrived before it.
func (s *collected) check(t *testing.T) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[string]uint64{}
	high := uint64(0)
	for i, a := range s.got {
		if a.offset != next[a.topic] || a.late != (a.ts < high) {
			t.Fatalf("message %d: %+v, after %d and %d", i, a, next[a.topic], high)
		}
		next[a.topic]++
		high = max(high, a.ts)
	}
}

// against compares s with the subscription o, using the messages that s has received since the last
// call. It returns how much later each message arrived in s than in o, in ascending order, and how
// many of the messages were marked as late.
func (s *collected) against(o *collected) (added []time.Duration, late int) {
	at := map[string]time.Duration{}
	o.mu.Lock()
	for _, a := range o.got {
		at[fmt.Sprint(a.topic, a.offset)] = a.at
	}
	o.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.got[s.seen:] {
		added = append(added, a.at-at[fmt.Sprint(a.topic, a.offset)])
		if a.late {
			late++
		}
	}
	s.seen = len(s.got)
	slices.Sort(added)
	return added, late
}
