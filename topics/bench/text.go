package bench

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// textClient uses the text protocol. It needs no lock, because its clients are created while the
// run is set up, before the goroutines that publish or read are started.
type textClient struct {
	*run
	clients map[string]*client.Client // by node name; the client under "" connects to any node
	names   []string                  // the name of each partition, as "topic/partition"
	leaders map[string][]int          // by node name: the partitions that the node leads, as indexes into run.partitions
}

func (t *textClient) client(node string) (*client.Client, error) {
	if c := t.clients[node]; c != nil {
		return c, nil
	}
	window := t.Batch * t.Inflight
	const requestOverhead = 1 << 10
	c, err := t.Connect(t.ctx, node, client.Options{WindowMessages: window, WindowBytes: window * (t.Size + requestOverhead)})
	if err != nil {
		return nil, err
	}
	if t.clients == nil {
		t.clients = map[string]*client.Client{}
	}
	t.clients[node] = c
	return c, nil
}

func (t *textClient) close() {
	for _, c := range t.clients {
		c.Close()
	}
}

// leader returns a client that is connected to a partition's leader. If there is no such client, it
// returns one that connects to any node. That can happen if the user has given --nodes without the
// leader's address.
func (t *textClient) leader(partition int) *client.Client {
	return cmp.Or(t.clients[t.partitions[partition].Leader], t.clients[""])
}

func (t *textClient) prepare() error {
	t.names, t.leaders = nil, map[string][]int{}
	for i, p := range t.partitions {
		t.names = append(t.names, p.Topic+"/"+strconv.Itoa(p.Partition))
		t.leaders[p.Leader] = append(t.leaders[p.Leader], i)
	}
	for node := range t.leaders {
		// Ignore a failed connection: the method leader then returns a client of any node.
		_, _ = t.client(node)
	}
	return nil
}

func (t *textClient) publisher(i int, acked func(span)) (sendFunc, error) {
	first := i % len(t.partitions)
	producer, err := t.leader(first).Producer(client.ProducerOptions{}) // closing the client also closes the producer
	if err != nil {
		return nil, err
	}
	// Connect before the measurement starts.
	if _, err := producer.Last(t.ctx, t.names[first]); err != nil {
		return nil, fmt.Errorf("publish to %s: %w", t.names[first], err)
	}
	check := func(r client.Result) {
		if r.Err != nil {
			t.fail(fmt.Errorf("publish: %w", r.Err))
		}
	}
	keys := t.newKeys()
	return func(partition int, s span, payloads []byte) error {
		keys.begin()
		done := check
		for i := range s.count {
			// Outcomes arrive in order, so the outcome of the last message completes the batch.
			if i == s.count-1 {
				done = func(r client.Result) {
					if check(r); r.Err == nil {
						acked(s)
					}
				}
			}
			m := client.Message{Topic: t.names[partition], Key: keys.next(partition), Value: payloads[i*t.Size:][:t.Size]}
			if err := producer.Send(t.ctx, m, done); err != nil {
				return fmt.Errorf("publish: %w", err)
			}
		}
		return nil
	}, nil
}

func (t *textClient) read(m *meter) {
	for _, partitions := range t.leaders {
		t.start(func() error {
			for found := true; found; {
				found = false
				for _, i := range partitions {
					if !hasMessages(t.partitions[i]) {
						continue
					}
					found = true
					if err := t.history(i, m); err != nil {
						return fmt.Errorf("read %s: %w", t.names[i], err)
					}
				}
			}
			return nil
		})
	}
}

// history reads a partition once.
func (t *textClient) history(partition int, m *meter) error {
	h := t.leader(partition).History(t.ctx, t.names[partition], client.HistoryOptions{Until: wire.OffsetPosition(t.partitions[partition].Next)})
	defer h.Close()
	for {
		s, bytes := span{first: t.Clock.Mono()}, 0
		for s.count < t.Batch && h.Next() {
			s.count++
			bytes += len(h.Message().Value)
		}
		m.add(t.Clock.Mono(), bytes, s)
		if s.count < t.Batch {
			return cmp.Or(h.Err(), t.ctx.Err())
		}
	}
}

func (t *textClient) follow(m *meter) error {
	s := t.leader(0).Subscribe(t.ctx, t.pattern(), client.SubscribeOptions{
		Expired: func(g client.Gap) { t.fail(errors.New("the subscriber is too slow: " + g.String())) },
	})
	if !s.Begin() {
		defer s.Close()
		return fmt.Errorf("subscribe to %s: %w", t.pattern(), s.Err())
	}
	t.start(func() error {
		defer s.Close()
		c := receiver{run: t.run, meter: m}
		for s.Next() {
			c.add(s.Message().Value)
			// Count the message at once. The next call of s.Next may block, and that wait must not be
			// added to this message's latency.
			c.flush()
		}
		return fmt.Errorf("subscribe to %s: %w", t.pattern(), s.Err())
	})
	return nil
}
