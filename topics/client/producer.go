package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/topics/fifo"
	"github.com/wiber/wiber/topics/wire"
)

const (
	// blockBytes is the size of a block of memory for encoded requests. Many requests share one
	// block, which saves allocations.
	blockBytes = 64 << 10

	// wireTimeout is how long a node waits for a leader by default.
	wireTimeout = 10 * time.Second
	// answerGrace is how long the client keeps waiting for a node's answer after a message's
	// Timeout. The answer may confirm that the message was not written.
	answerGrace = time.Second

	// alwaysAllowed is a message size that every node accepts, whatever its configuration.
	alwaysAllowed = 1 << 10
)

// ProducerOptions configure a Producer.
type ProducerOptions struct {
	// Name is the producer's name in the cluster; the default is random. A program that uses a
	// fixed name can resume after a restart; see Producer.Last. If two programs use the same name
	// for the same partition, the one that started first fails with ErrFenced.
	Name string
}

// Producer publishes a series of messages without waiting for each. It gives them sequence numbers,
// so each is stored once and each partition keeps the order of the Send calls, even if connections
// break and messages are resent. Methods may be called concurrently.
//
// The goroutine of Producer.run owns the connection, reads replies, and calls the done functions
// that were passed to Send. Each connection has two more goroutines, writeLoop and watch. All three
// goroutines share the queue of unanswered messages.
type Producer struct {
	c      *Client
	name   string
	random bool // the name is random, so no other program uses it
	// pooled is set if the Producer belongs to the pool that Publish uses. Such a Producer keeps
	// working if a topic is deleted and recreated.
	pooled bool
	used   time.Duration // monotonic time at which the Producer was last returned to the pool
	node   atomic.Int64  // which node to connect to; see route.at
	first  int           // spreads the Producers of a pool over nodes and partitions
	wait   time.Duration // how long a node may wait for a leader
	cancel context.CancelFunc
	done   chan struct{} // closed when run has returned
	wakec  chan struct{} // signals that there may be something to send
	asking chan struct{} // semaphore, held while an epoch is requested

	mu        sync.Mutex // guards the fields below; not held across I/O or a call of a done function
	changed   sync.Cond  // signalled when the window has room, an outcome is delivered, or the Producer stops
	waiting   int        // goroutines blocked in changed.Wait
	topics    map[string]*producerTopic
	streams   int    // the number of partitions for which the Producer keeps sequence numbers
	taken     uint64 // messages accepted by Send
	finished  uint64 // outcomes delivered
	replies   uint64
	since     time.Duration // when the Producer began to wait for the next answer, on the monotonic clock
	max       int           // the message size limit in the latest greeting of a node; 0 until one arrives
	ungreeted int           // the number of Sends that are waiting for the first greeting
	limit     int           // maximum number of messages in flight
	block     []byte        // the current block; the next request is encoded into its unused capacity
	stopped   error         // once set, no more messages are accepted
	refusal   error         // what Producer.Refusal returns
	// unnumbered is set for the Producer of Client.Send. Its messages get no sequence numbers, so
	// the failure of one does not stop it.
	unnumbered bool
	backlog
}

// backlog holds the unanswered messages of a Producer.
type backlog struct {
	queue fifo.Queue[entry]
	sent  int // number of messages at the head of queue that are in flight
	bytes int // total size of the encoded requests
	// refused holds messages that a node has refused and that need new sequence numbers. They are
	// older than all messages in queue. They are renumbered once every message sent after them has
	// a known outcome. Until then, nothing new is sent.
	refused []entry
}

// entry is an unanswered message.
type entry struct {
	n        uint64
	request  []byte
	done     func(Result)
	deadline time.Duration // monotonic time after which the message is not resent
	// alone is set for the message of Client.Publish, or of PublishAll with only one message. If
	// such a message is refused and certainly not written, the Producer does not stop.
	alone bool
	// named is set if the message has an id, a sequence number or a restored offset, so that a retry
	// is deduplicated.
	named bool
	// doubt is set if the message was sent and its outcome is unknown.
	doubt bool
	// seq is the message's sequence number. The field numbers points to the state from which seq
	// was assigned, and is nil if the message has no sequence number.
	numbers *numbers
	seq     uint64
	// after holds the outcomes of later messages that were answered while this one was waiting for
	// a new sequence number. They are delivered after this one's outcome, to keep the order.
	after []outcome
}

// outcome is an answered message.
type outcome struct {
	entry
	result Result
}

// Producer starts a producer with its own connection. The caller must close it.
func (c *Client) Producer(opt ProducerOptions) (*Producer, error) {
	if len(opt.Name) > wire.MaxProducerBytes {
		return nil, wire.Errorf(wire.Syntax, "a producer's name has at most %d bytes, but this one has %d", wire.MaxProducerBytes, len(opt.Name))
	}
	return c.newProducer(opt.Name, false, 0)
}

func (c *Client) newProducer(name string, pooled bool, first int) (*Producer, error) {
	p := &Producer{c: c, name: cmp.Or(name, rand.Text()), random: name == "", pooled: pooled, first: first,
		limit: c.opt.WindowMessages, wait: c.opt.Timeout,
		done: make(chan struct{}), wakec: make(chan struct{}, 1), asking: make(chan struct{}, 1), topics: make(map[string]*producerTopic)}
	if pooled {
		p.wait = max(c.opt.Stall-answerGrace, c.opt.Stall/2) // so that the node answers before Stall expires
	}
	if c.opt.Direct {
		p.wait = wire.MaxTimeout
	}
	p.changed.L = &p.mu
	p.node.Store(int64(first % c.nodes.current().preferred))
	ctx, cancel := context.WithCancel(c.ctx)
	p.cancel = cancel
	return p, c.start(func() { p.run(ctx) })
}

// Send queues a message and calls done once, when the outcome is known. The done functions are
// called from one goroutine, in the order of the Send calls; done must not block and may be nil.
// Send blocks while the window is full, and the first Send to each partition waits for an answer
// from a node. If Send returns an error, the message was not queued and done is not called. The
// caller may reuse the bytes of m after Send returns.
//
// A message is retried with the same sequence number until Options.Deadline. The first message that
// is refused or times out ends the Producer. All later messages then fail too, and the Class of
// each PublishError says whether that message may have been written. Further calls to Send also
// fail. The exception is a refusal with ErrReused: only that message fails, and the Producer
// continues.
//
// If a topic gains partitions, the Producer continues. An unanswered message may then move to
// another partition. There it may be stored after messages that have other keys and were sent
// later. If a topic is deleted, the Producer ends, even if a new topic has the same name.
func (p *Producer) Send(ctx context.Context, m Message, done func(Result)) error {
	return p.send(ctx, &m, false, done)
}

func (p *Producer) send(ctx context.Context, m *Message, alone bool, done func(Result)) error {
	topic, err := wire.ParseTopic(m.Topic)
	if err != nil {
		return &PublishError{Class: wire.NotWritten, Err: err}
	}
	q := wire.Request{Verb: wire.Pubn, Topic: topic, Key: m.Key, ID: m.ID, Headers: m.Headers, Payload: m.Value,
		RecordFields: m.RecordFields, Timeout: m.Timeout, Restored: m.Restored, Gap: m.Gap, Batches: m.Batch}
	if m.Restored != nil && m.Restored.TS == 0 {
		// This drops earlier messages, after which the shard would not recognise their retries. If one of
		// them fails, take does too.
		_ = p.Flush(ctx)
	}
	for {
		q.Topic = topic
		err := p.take(ctx, &q, entry{alone: alone, done: done})
		if errors.Is(err, errNoEpoch) {
			if _, err = p.ask(ctx, q.Topic); err == nil {
				continue
			}
		}
		if err != nil {
			return &PublishError{Class: wire.NotWritten, Err: err}
		}
		if m.Restored != nil && !alone && p.firstRestored(q.Topic) {
			// An empty partition begins at any offset, so no message may overtake the first one.
			_ = p.Flush(ctx) // done gets the outcome
		}
		return nil
	}
}

// take queues a message. It assigns the sequence number under the lock, so that numbers follow the
// order of the queue.
func (p *Producer) take(ctx context.Context, q *wire.Request, e entry) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	size := q.MessageBytes()
	if err := p.greeted(ctx, size); err != nil {
		return err
	}
	if err := p.room(ctx, size); err != nil {
		return err
	}
	if p.max > 0 && size > p.max {
		return wire.Errorf(wire.TooLarge, "a message has at most %d bytes (payload, key and headers), but this one has %d", p.max, size)
	}
	if err := p.number(&e, q); err != nil {
		return err
	}
	timeout := cmp.Or(q.Timeout, p.c.opt.Deadline)
	e.deadline = p.c.opt.Clock.Mono() + timeout
	e.named = q.Producer != "" || q.ID != nil || q.Restored != nil
	e.request = p.encode(q, timeout)
	p.taken++
	e.n = p.taken
	p.queue.Push(e)
	p.bytes += len(e.request)
	// Wake writeLoop only if this is the only unsent message. If there are other unsent messages,
	// writeLoop has already been woken for them.
	if p.queue.Len()-p.sent == 1 {
		p.wake()
	}
	return nil
}

// room waits until the window has room for size more bytes.
func (p *Producer) room(ctx context.Context, size int) error {
	return p.await(ctx, func() bool {
		n := len(p.refused) + p.queue.Len()
		return p.stopped != nil || n == 0 || n < p.c.opt.WindowMessages && p.bytes+size <= p.c.opt.WindowBytes
	})
}

// greeted waits for the first greeting from a node, unless the message is so small that every node
// accepts it. The greeting contains the maximum message size. The client must check the size
// itself, because a node closes the connection if a message is far too large.
func (p *Producer) greeted(ctx context.Context, size int) error {
	if p.max > 0 || size <= alwaysAllowed {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer p.c.opt.Clock.AfterFunc(p.c.opt.Deadline, func() { cancel(ErrDeadline) }).Stop()
	p.ungreeted++
	p.wake()
	defer func() { p.ungreeted-- }()
	return p.await(ctx, func() bool { return p.stopped != nil || p.max > 0 })
}

// await waits until ok returns true. It returns an error if the Producer or ctx has ended.
func (p *Producer) await(ctx context.Context, ok func() bool) error {
	if !ok() && ctx.Err() == nil {
		stop := context.AfterFunc(ctx, func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.changed.Broadcast()
		})
		defer stop()
		p.waiting++
		for !ok() && ctx.Err() == nil {
			p.changed.Wait()
		}
		p.waiting--
	}
	if p.stopped != nil {
		return p.stopped
	}
	return context.Cause(ctx)
}

// encode appends a request to the current block. A block is freed when the last of its requests is
// answered. The request's timeout is capped at the time that the message has left.
func (p *Producer) encode(q *wire.Request, timeout time.Duration) []byte {
	if q.Timeout = min(max(timeout, time.Millisecond), p.wait); q.Timeout == wireTimeout {
		q.Timeout = 0
	}
	need := 512 + q.MessageBytes()
	if cap(p.block)-len(p.block) < need {
		p.block = make([]byte, 0, max(need, blockBytes))
	}
	at := len(p.block)
	out := wire.AppendRequest(p.block, q)
	if cap(out) == cap(p.block) { // the request fitted into the block; if not, it has memory of its own
		p.block = out
	}
	return out[at:len(out):len(out)]
}

// wake tells writeLoop or run that there may be something to send.
func (p *Producer) wake() {
	select {
	case p.wakec <- struct{}{}:
	default:
	}
}

// reusable reports whether a pooled Producer can be used again. It cannot be used again if it has
// stopped, if it has published to too many partitions, or if its maximum message size is out of
// date. That size is out of date if another connection of the client has learned a larger one.
func (p *Producer) reusable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopped == nil && p.streams < maxPooledNumbers && (p.max == 0 || int64(p.max) >= p.c.max.Load())
}

// Publish calls Send and waits for the outcome. If ctx ends first, the error is a *PublishError of
// class Unknown, and the message may still be written.
func (p *Producer) Publish(ctx context.Context, m Message) (wire.Receipt, error) {
	outcome := make(chan Result, 1)
	if err := p.Send(ctx, m, func(r Result) { outcome <- r }); err != nil {
		return wire.Receipt{}, err
	}
	select {
	case r := <-outcome:
		return r.Receipt, r.Err
	case <-ctx.Done(): // the message has a sequence number and cannot be withdrawn
		return wire.Receipt{}, &PublishError{Class: wire.Unknown, Err: context.Cause(ctx)}
	}
}

// Last returns how many messages the producer has published to a partition, including the messages
// of earlier Producers with the same name. The argument topic has the form topic/partition; a topic
// name alone means partition 0. The result is 0 if the producer's name is new, or if the cluster
// has forgotten it, which happens 7 days after the producer's last message. Once Last has returned,
// earlier Producers with this name can no longer write to the partition.
//
// A program that can reproduce its input, such as the lines of a file, can resume after a restart
// without losing or repeating messages: it calls Last before sending, and skips that many messages.
// Such a program must name the partition in Message.Topic if the topic has several partitions or
// may get more.
func (p *Producer) Last(ctx context.Context, topic string) (uint64, error) {
	t, err := wire.ParseTopic(topic)
	if err != nil {
		return 0, err
	}
	return p.ask(ctx, t)
}

// Flush waits until all messages queued so far have an outcome. It returns ctx's error, or an error
// that wraps ErrProducerEnded if a message failed.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	target := p.taken
	return p.await(ctx, func() bool { return p.finished >= target })
}

// Refusal returns the latest *wire.Error that made the Producer resend its messages. It returns nil
// if a message has been acknowledged since that error. Use it to explain why an outcome is delayed.
func (p *Producer) Refusal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refusal
}

// Close ends the producer. Unanswered messages fail, so call Flush first. Close must not be called
// from a done function.
func (p *Producer) Close() error {
	p.stop(ErrClosed)
	p.cancel()
	<-p.done
	return nil
}
