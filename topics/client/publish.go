package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

const (
	// idleTimeout is how long an unused pooled Producer keeps its connection.
	idleTimeout = 30 * time.Second
	// A pooled Producer is replaced once it has published to maxPooledNumbers partitions. This
	// bounds the memory for its sequence numbers.
	maxPooledNumbers = 4096
)

// Publish publishes a message and waits for its receipt. It tries each node in turn until
// Options.Deadline or the message's Timeout. The message is stored at most once, and its failure
// does not affect other messages. The messages of concurrent calls may be stored in any order. The
// error is a *PublishError. If ctx ends first, the message may still be written, unless the error's
// class is NotWritten.
func (c *Client) Publish(ctx context.Context, m Message) (wire.Receipt, error) {
	r := c.PublishAll(ctx, []Message{m})[0]
	return r.Receipt, r.Err
}

// PublishAll publishes several messages without waiting for each, and returns their results. The
// first message's Timeout applies to the whole call.
//
// Each message is stored at most once, and in order within its partition. After a message fails, no
// later message is written to that partition, unless the error is ErrReused. So if all messages
// have IDs, repeating the call stores the missing ones, still in order.
func (c *Client) PublishAll(ctx context.Context, ms []Message) []Result {
	results := make([]Result, len(ms))
	if len(ms) == 0 {
		return results
	}
	for i := range results {
		results[i].N = uint64(i + 1)
	}
	timeout := cmp.Or(ms[0].Timeout, c.opt.Deadline)
	until := c.opt.Clock.Mono() + timeout
	ctx, cancel := context.WithTimeoutCause(ctx, timeout+2*answerGrace, ErrDeadline)
	defer cancel()
	fail := func(rest []Result, err error) {
		for i := range rest {
			rest[i].Err = &PublishError{Class: wire.NotWritten, Err: err}
		}
	}
	p, err := c.pool.take(ctx, c)
	if err != nil {
		fail(results, err)
		return results
	}
	defer c.pool.put(p)
	for i, m := range ms {
		m.Timeout = max(until-c.opt.Clock.Mono(), time.Millisecond)
		hasID := m.ID != nil
		err := p.send(ctx, &m, len(ms) == 1, func(r Result) {
			r.N = results[i].N
			// Report a duplicate only for a message with an id. Without an id, a duplicate only
			// means that the client itself sent the message twice.
			r.Receipt.Duplicate = r.Receipt.Duplicate && hasID
			results[i] = r
		})
		if err != nil {
			results[i].Err = err
			fail(results[i+1:], fmt.Errorf("%w: %w", ErrProducerEnded, err))
			break
		}
	}
	// If Flush fails, some messages may still be unanswered. Closing the Producer fills in their
	// results.
	if p.Flush(ctx) != nil {
		p.stop(context.Cause(ctx))
		p.Close()
	}
	return results
}

// pool holds the Producers that Publish and PublishAll use. Each call has a Producer to itself, so
// its messages never wait for those of other calls.
type pool struct {
	tokens chan struct{} // a semaphore that holds one token for each Producer in use

	mu   sync.Mutex  // guards the fields below; not held across I/O
	idle []*Producer // the most recently used Producer comes last
	made int
}

// take returns an unused Producer, or waits for one.
func (l *pool) take(ctx context.Context, c *Client) (*Producer, error) {
	select {
	case l.tokens <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for {
		l.mu.Lock()
		n := len(l.idle)
		if n == 0 {
			first := l.made // so that the Producers are spread over the nodes
			l.made++
			l.mu.Unlock()
			p, err := c.newProducer("", true, first)
			if err != nil {
				<-l.tokens
			}
			return p, err
		}
		p := l.idle[n-1]
		l.idle = l.idle[:n-1]
		l.mu.Unlock()
		if p.reusable() {
			return p, nil
		}
		p.Close()
	}
}

// put returns a Producer to the pool, and closes those that were idle for idleTimeout.
func (l *pool) put(p *Producer) {
	now := p.c.opt.Clock.Mono()
	p.used = now
	l.mu.Lock()
	l.idle = append(l.idle, p)
	unused := 0
	for now-l.idle[unused].used > idleTimeout {
		unused++
	}
	closing := slices.Clone(l.idle[:unused])
	l.idle = slices.Delete(l.idle, 0, unused)
	l.mu.Unlock()
	<-l.tokens
	for _, p := range closing {
		p.Close()
	}
}
