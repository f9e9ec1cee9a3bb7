package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/topics/client"
	"github.com/wiber/wiber/topics/wire"
)

// A flow publishes the numbers from 0 to a topic over one protocol, and follows the topic over the
// same one. The test retries nothing: each client must continue by itself, and deliver each number
// once and in order.
type flow struct {
	topic   string
	publish func(ctx context.Context, value string) error
	follow  func(ctx context.Context, deliver func(value string)) error

	load
	acked, read atomic.Int64
	slowest     atomic.Int64 // the duration of the slowest publish
}

// textFlow uses a Go client that is given only one node.
func (c *cluster) textFlow(node string) *flow {
	cl := c.roamingClient(client.Options{}, node)
	return &flow{
		topic: "text",
		publish: func(ctx context.Context, value string) error {
			_, err := cl.Publish(ctx, client.Message{Topic: "text", Value: []byte(value)})
			return err
		},
		follow: func(ctx context.Context, deliver func(string)) error {
			s := cl.Subscribe(ctx, "text", client.SubscribeOptions{From: wire.Position{Kind: wire.Earliest}})
			defer s.Close()
			for s.Next() {
				deliver(string(s.Message().Value))
			}
			return s.Err()
		},
	}
}

// roamingClient returns a client that is given one node, and learns the others.
func (c *cluster) roamingClient(o client.Options, node string) *client.Client {
	c.t.Helper()
	o.Nodes, o.Deadline, o.Timeout = c.addresses(node), busy*time.Minute, busy*10*time.Second
	cl, err := client.New(o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { cl.Close() })
	return cl
}

// kafkaFlow uses a Kafka client whose only bootstrap server is one node.
func (c *cluster) kafkaFlow(node string) *flow {
	cl, err := newFranz(c.broker(node), kgo.ConsumeTopics("kafka"), kgo.AllowAutoTopicCreation(), kgo.ProducerLinger(0))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(cl.Close)
	return &flow{
		topic: "kafka",
		publish: func(ctx context.Context, value string) error {
			return cl.ProduceSync(ctx, &kgo.Record{Topic: "kafka", Value: []byte(value)}).FirstErr()
		},
		follow: func(ctx context.Context, deliver func(string)) error {
			for {
				fetches := cl.PollFetches(ctx)
				fetches.EachRecord(func(r *kgo.Record) { deliver(string(r.Value)) })
				if err := fetches.Err(); err != nil {
					return err
				}
			}
		},
	}
}

// httpFlow uses the controller. Its stream is one request, which must stay open.
func (c *cluster) httpFlow() *flow {
	request := func(ctx context.Context, method, path, body string, read func(io.Reader) error) error {
		r, err := http.NewRequestWithContext(ctx, method, c.url("/topics/http/"+path), strings.NewReader(body))
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			text, _ := io.ReadAll(resp.Body)
			return fmt.Errorf("%s: %s", resp.Status, text)
		}
		return read(resp.Body)
	}
	return &flow{
		topic: "http",
		publish: func(ctx context.Context, value string) error {
			return request(ctx, http.MethodPost, "messages?timeout=2m", value, func(body io.Reader) error {
				return json.NewDecoder(body).Decode(new(httpReceipt))
			})
		},
		follow: func(ctx context.Context, deliver func(string)) error {
			return request(ctx, http.MethodGet, "stream?from=earliest", "", func(body io.Reader) error {
				lines := bufio.NewScanner(body)
				for lines.Scan() {
					if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
						var m struct{ Value string }
						if json.Unmarshal([]byte(data), &m) != nil || m.Value == "" {
							return errors.New(data)
						}
						deliver(m.Value)
					}
				}
				return fmt.Errorf("the stream has ended: %v", lines.Err())
			})
		},
	}
}

// startFlows returns when each flow has delivered messages.
func (c *cluster) startFlows(flows ...*flow) {
	c.t.Helper()
	var followers sync.WaitGroup
	c.t.Cleanup(followers.Wait)
	whole := c.t.Context()
	for _, f := range flows {
		var ctx context.Context
		ctx, f.cancel = context.WithCancel(whole)
		c.t.Cleanup(f.stop)
		f.wg.Go(func() {
			for ; ctx.Err() == nil; wait(20 * time.Millisecond) {
				began := clock.Mono()
				if err := f.publish(whole, fmt.Sprint(f.acked.Load())); err != nil {
					if whole.Err() == nil {
						c.t.Errorf("publish %d to %s: %v", f.acked.Load(), f.topic, err)
					}
					return
				}
				f.slowest.Store(max(f.slowest.Load(), int64(clock.Mono()-began)))
				f.acked.Add(1)
			}
		})
		followers.Go(func() {
			wrong := false
			err := f.follow(whole, func(value string) {
				if want := fmt.Sprint(f.read.Add(1) - 1); value != want && !wrong {
					wrong = true
					c.t.Errorf("%s delivered %s instead of %s", f.topic, value, want)
				}
			})
			if whole.Err() == nil {
				c.t.Errorf("follow %s: %v", f.topic, err)
			}
		})
	}
	c.awaitFlows(flows...)
}

// awaitFlows waits until each flow has delivered a message that is published after the call.
func (c *cluster) awaitFlows(flows ...*flow) {
	c.t.Helper()
	for _, f := range flows {
		want := f.acked.Load() + 2
		eventually(c.t, 30*time.Second, f.topic+" continues", func() error {
			if c.t.Failed() {
				c.t.FailNow()
			}
			if got := f.read.Load(); got < want {
				return fmt.Errorf("%d of %d messages; %d are acknowledged", got, want, f.acked.Load())
			}
			return nil
		})
	}
}

// finishFlows stops the publishers. Exactly the acknowledged messages must arrive, and be stored on
// each node.
func (c *cluster) finishFlows(flows ...*flow) {
	c.t.Helper()
	for _, f := range flows {
		f.stop()
		eventually(c.t, 30*time.Second, f.topic+" has delivered everything", func() error {
			if got, want := f.read.Load(), f.acked.Load(); got != want {
				return fmt.Errorf("%d of %d messages", got, want)
			}
			return nil
		})
	}
	c.awaitSettled()
	for _, node := range c.names {
		for _, f := range flows {
			h := c.client(client.Options{}, node).History(c.t.Context(), f.topic, client.HistoryOptions{Read: wire.ReadLocal})
			var n int64
			for h.Next() && string(h.Message().Value) == fmt.Sprint(n) {
				n++
			}
			if h.Next() || n != f.acked.Load() {
				c.t.Errorf("%s on %s differs from offset %d on; %d messages are acknowledged: %v", f.topic, node, n, f.acked.Load(), h.Err())
			}
			h.Close()
		}
	}
}
