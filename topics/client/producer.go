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
	// blockBytes is the size of the blocks that encoded requests share.
	blockBytes = 64 << 10

	// wireTimeout is how long a node waits for a leader by default.
	wireTimeout = 10 * time.Second
	// answerGrace is how much longer than its Timeout a message waits for a node's answer,
	// which may say that it was certainly not written.
	answerGrace = time.Second

	// alwaysAllowed is the size of the largest message that every node accepts.
	alwaysAllowed = 1 << 10
)

// ProducerOptions configure a Producer.
type ProducerOptions struct {
	// Name is the producer's name in the cluster; default a random one. A program with a
	// name of its own can continue after a restart: see Producer.Last. If two programs use
	// a name for the same partition, the one that began first fails with ErrFenced.
	Name string
}

// Producer publishes a series of messages without waiting for each. It numbers them under its
// name, so that each is stored once and, in each partition, in the order of the calls of Send,
// even if connections break and messages are sent again. Methods may be called concurrently.
//
// The goroutine run owns the connection, reads replies and calls the done functions; writeLoop
// and watch run as long as a connection. They share the queue.
type Producer struct {
	c      *Client
	name   string
	random bool // the name: no other program has it
	// pooled: it belongs to the pool of Publish. It continues if a topic is deleted and created
	// again.
	pooled bool
	used   time.Duration // when it was last returned to the pool, on the clock's Mono
	node   atomic.Int64  // see route.at
	wait   time.Duration // how long a node may wait for a leader
	cancel context.CancelFunc
	done   chan struct{} // closed when run has returned
	wakec  chan struct{} // holds one: there may be something to send
	asking chan struct{} // full while a call asks for an epoch

	mu       sync.Mutex // guards the fields below; not held across I/O or a call of a done function
	changed  sync.Cond  // room in the window, outcomes, or the end
	waiting  int        // in changed.Wait
	topics   map[string]*producerTopic
	streams  int    // partitions in topics
	taken    uint64 // messages taken
	finished uint64 // outcomes delivered
	replies  uint64
	since    time.Duration // on the clock's Mono: when the node began to owe an answer
	max      int           // the largest message of the last greeting; 0 before it
	greet    bool          // Send waits for the first greeting
	limit    int           // maximum number of messages on the wire
	block    []byte        // the rest of it takes the next request
	stopped  error         // set: no more messages are taken
	refusal  error         // see Refusal
	backlog
}

// backlog is the unanswered messages of a Producer.
type backlog struct {
	queue fifo.Queue[entry]
	sent  int // how many of the queue are on the wire: the first ones
	bytes int // of all requests
	// refused are messages older than queue that need other numbers. They get them when the
	// outcome of all messages sent after them is known; until then nothing new is sent.
	refused []entry
}

// entry is an unanswered message.
type entry struct {
	n        uint64
	request  []byte
	done     func(Result)
	deadline time.Duration // on the clock's Mono: it is not sent again after that
	alone    bool          // no message follows it: the Producer survives if it is refused
	// named: the cluster recognises the message if it is sent again.
	named bool
	// doubt: it was sent, and the outcome is unknown.
	doubt bool
	// numbers and seq identify the message, unless numbers is nil.
	numbers *numbers
	seq     uint64
	// after are later messages that were answered while this one waits for another number.
	after []outcome
}

// outcome is an answered message.
type outcome struct {
	entry
	result Result
}

// Producer starts a producer with a connection of its own. Close it.
func (c *Client) Producer(opt ProducerOptions) (*Producer, error) {
	if len(opt.Name) > wire.MaxProducerBytes {
		return nil, wire.Errorf(wire.Syntax, "a producer's name has at most %d bytes, but this one has %d", wire.MaxProducerBytes, len(opt.Name))
	}
	return c.newProducer(opt.Name, false, 0)
}

func (c *Client) newProducer(name string, pooled bool, first int) (*Producer, error) {
	p := &Producer{c: c, name: cmp.Or(name, rand.Text()), random: name == "", pooled: pooled,
		limit: c.opt.WindowMessages, wait: c.opt.Timeout,
		done: make(chan struct{}), wakec: make(chan struct{}, 1), asking: make(chan struct{}, 1), topics: make(map[string]*producerTopic)}
	if pooled {
		p.wait = max(c.opt.Stall-answerGrace, c.opt.Stall/2) // then another node is tried
	}
	if c.opt.Direct {
		p.wait = wire.MaxTimeout
	}
	p.changed.L = &p.mu
	p.node.Store(int64(first))
	ctx, cancel := context.WithCancel(c.ctx)
	p.cancel = cancel
	return p, c.start(func() { p.run(ctx) })
}

// Send takes a message and calls done once, when its outcome is known, in the
// order of the calls of Send, from one goroutine; done must not block and may be
// nil. Send waits while the window is full, and for a node when a partition is used for the
// first time; if it returns an error, the message was not taken and done is not called. The
// bytes of m may be used again when Send returns.
//
// A message is sent again under its number until Options.Deadline. The first
// message that fails, refused or not answered in time, ends the Producer: all
// later ones fail too, each with its own class, and so does Send. Only a message
// whose ID belongs to another one (ErrReused) fails alone.
//
// When a topic gets more partitions, the Producer continues. Messages that move to another
// partition may come after later ones there that have other keys. When it is deleted, the
// Producer ends, even if there is a new topic of that name.
func (p *Producer) Send(ctx context.Context, m Message, done func(Result)) error {
	return p.send(ctx, &m, false, done)
}

func (p *Producer) send(ctx context.Context, m *Message, alone bool, done func(Result)) error {
	topic, err := wire.ParseTopic(m.Topic)
	if err != nil {
		return &PublishError{Class: wire.NotWritten, Err: err}
	}
	q := wire.Request{Verb: wire.Pubn, Topic: topic, Key: m.Key, ID: m.ID, Headers: m.Headers, Payload: m.Value, Timeout: m.Timeout, Restored: m.Restored}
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
		return nil
	}
}

// take puts a message into the queue. It numbers the message under the lock, so that the
// numbers have the order of the queue.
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
	e.named = q.Producer != "" || q.ID != nil
	e.request = p.encode(q, timeout)
	p.taken++
	e.n = p.taken
	p.queue.Push(e)
	p.bytes += len(e.request)
	if p.queue.Len()-p.sent == 1 { // otherwise an earlier message has woken writeLoop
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

// greeted waits for the first greeting if the message might exceed a node's
// maximum: instead of answering a much larger one, the node closes the connection.
func (p *Producer) greeted(ctx context.Context, size int) error {
	if p.max > 0 || size <= alwaysAllowed {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer p.c.opt.Clock.AfterFunc(p.c.opt.Deadline, func() { cancel(ErrDeadline) }).Stop()
	p.greet = true
	p.wake()
	defer func() { p.greet = false }()
	return p.await(ctx, func() bool { return p.stopped != nil || p.max > 0 })
}

// await waits until ok. It returns an error if the Producer or ctx has ended.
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

// encode appends a request to the current block. A block is freed when the last of its
// requests is answered. The node waits for a leader no longer than the message has time.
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
	if cap(out) == cap(p.block) { // it fitted; otherwise the request has a block of its own
		p.block = out
	}
	return out[at:len(out):len(out)]
}

// wake has writeLoop or run look for something to send.
func (p *Producer) wake() {
	select {
	case p.wakec <- struct{}{}:
	default:
	}
}

// reusable reports whether a Producer of the pool can publish more: its connection must allow
// the largest messages, whose size can grow.
func (p *Producer) reusable() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stopped == nil && p.streams < maxPooledNumbers && (p.max == 0 || int64(p.max) >= p.c.max.Load())
}

// Publish is Send, and waits for the outcome. If ctx ends first, the error is
// a *PublishError of class Unknown, and the message may still be written.
func (p *Producer) Publish(ctx context.Context, m Message) (wire.Receipt, error) {
	outcome := make(chan Result, 1)
	if err := p.Send(ctx, m, func(r Result) { outcome <- r }); err != nil {
		return wire.Receipt{}, err
	}
	select {
	case r := <-outcome:
		return r.Receipt, r.Err
	case <-ctx.Done(): // it has a number and cannot be withdrawn
		return wire.Receipt{}, &PublishError{Class: wire.Unknown, Err: context.Cause(ctx)}
	}
}

// Last returns how many messages the producer has published to a partition (topic/partition,
// or a topic for its partition 0), including those of earlier runs under its name. It is 0 for
// a new name, and for one that was forgotten, 7 days after its last message. Earlier runs cannot
// write to the partition any more.
//
// A program that knows which message was its n-th continues after a restart without losing
// or repeating any: it calls Last before it sends, and begins with the next message. It names
// the partition in Message.Topic if the topic has several, or may get more.
func (p *Producer) Last(ctx context.Context, topic string) (uint64, error) {
	t, err := wire.ParseTopic(topic)
	if err != nil {
		return 0, err
	}
	return p.ask(ctx, t)
}

// Flush waits until all messages taken before have their outcomes. It returns ctx's
// error, or an error that wraps ErrProducerEnded if a message failed.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	target := p.taken
	return p.await(ctx, func() bool { return p.finished >= target })
}

// Refusal returns the *wire.Error for which the Producer last had to send messages again,
// or nil if a message has been acknowledged since. It explains a missing outcome.
func (p *Producer) Refusal() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.refusal
}

// Close ends the producer. Unanswered messages fail; call Flush before. It must
// not be called from a done function.
func (p *Producer) Close() error {
	p.stop(ErrClosed)
	p.cancel()
	<-p.done
	return nil
}
