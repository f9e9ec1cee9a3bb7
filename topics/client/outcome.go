package client

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/wiber/wiber/topics/fifo"
	"github.com/wiber/wiber/topics/wire"
)

// answered handles the reply to the oldest sent message. If it returns an error, the connection is
// closed.
func (p *Producer) answered(reply *wire.Reply) error {
	p.mu.Lock()
	p.replies++
	if p.sent == p.limit {
		p.wake() // another message can be sent
	}
	p.limit++
	switch {
	case p.sent == 0 && reply.Kind == wire.KindError:
		p.mu.Unlock()
		return reply.Err
	case p.sent == 0:
		p.mu.Unlock()
		return fmt.Errorf("%w: unexpected acknowledgement", wire.ErrMalformed)
	case reply.Kind == wire.KindAck:
		e := p.pop()
		p.refusal = nil
		p.mu.Unlock()
		return p.settle(e, Result{Receipt: reply.Receipt})
	}

	e := &p.queue.Items()[0]
	class := reply.Err.Code.Class()
	if p.stopped == nil && (p.outdated(e, reply.Err) || len(p.refused) > 0 && class == wire.NotWritten && !e.doubt) {
		defer p.mu.Unlock()
		e := p.pop()
		e.doubt = false
		p.refused = append(p.refused, e)
		p.bytes += len(e.request)
		return p.drained()
	}
	e.doubt = e.doubt || class != wire.NotWritten
	if p.stopped == nil && reply.Err.Code.Retryable() && p.c.opt.Clock.Mono() < e.deadline && (e.named || !e.doubt) {
		p.refusal = reply.Err
		p.mu.Unlock()
		return fmt.Errorf("%w: %w", errRetry, reply.Err) // the next connection sends all messages again, in order
	}
	failed := p.pop()
	if class == wire.NotWritten && failed.doubt && !certain(reply.Err) {
		class = wire.Unknown
	}
	switch {
	case p.stopped != nil, p.unnumbered:
	case reply.Err.Code == wire.Reused: // this refusal uses up the sequence number, so the Producer can continue
	case failed.alone && class == wire.NotWritten:
		if failed.numbers != nil {
			failed.numbers.last = failed.seq - 1
		}
	default:
		p.stopped = fmt.Errorf("%w: %w", ErrProducerEnded, reply.Err)
	}
	ended := p.stopped != nil && p.sent == 0
	p.mu.Unlock()
	err := p.settle(failed, Result{Err: &PublishError{Class: class, Err: reply.Err}})
	if ended {
		return ErrProducerEnded
	}
	return err
}

// certain reports whether a refusal proves that no earlier attempt was written either. That is true
// of wire.Reused and wire.Partitions: if an earlier attempt had been written, the shard would have
// acknowledged the message as a duplicate instead.
func certain(err error) bool {
	var refused *wire.Error
	return errors.As(err, &refused) && (refused.Code == wire.Reused || refused.Code == wire.Partitions)
}

// settle delivers a message's outcome. If earlier messages are still waiting in p.refused, it holds
// the outcome back until theirs are delivered, to keep the order.
func (p *Producer) settle(e entry, r Result) error {
	p.mu.Lock()
	n := len(p.refused)
	if n == 0 {
		p.mu.Unlock()
		p.deliver(e, r)
		return nil
	}
	defer p.mu.Unlock()
	e.request = nil
	p.refused[n-1].after = append(p.refused[n-1].after, outcome{e, r})
	return p.drained()
}

// pop removes the oldest message from the queue.
func (p *Producer) pop() entry {
	e := p.queue.Pop()
	p.bytes -= len(e.request)
	p.sent = max(p.sent-1, 0)
	return e
}

// doubtful finds the last message in the queue that is in flight or may have been written. It
// returns the number of messages up to and including that one, or 0 if there is none.
func (p *Producer) doubtful() int {
	end := p.queue.Len()
	for end > p.sent && !p.queue.Items()[end-1].doubt {
		end--
	}
	return end
}

// drained gives the messages in p.refused new sequence numbers, so that they can be sent again. It
// does nothing while any queued message is in flight or may have been written. If the Producer
// needs a new epoch before it can assign the numbers, drained returns errNumbers, which makes the
// caller close the connection.
func (p *Producer) drained() error {
	if p.doubtful() > 0 {
		return nil
	}
	if _, err := p.renumber(); err != nil {
		return errNumbers
	}
	p.wake()
	return nil
}

// broken decides which messages are sent again after a connection has broken, and fails the
// others. If the Producer has ended, it returns the reason.
func (p *Producer) broken(err error) error {
	p.mu.Lock()
	now := p.c.opt.Clock.Mono()
	if isLockedOut(err) && p.max == 0 {
		// A Send may be waiting for the maximum message size (see Producer.greeted). Normally
		// Producer.serve sets p.max, but this connection failed before serve was called.
		// If no node has sent a greeting, let a message of any size pass: it then fails with the
		// reason why the Producer cannot connect.
		p.max = cmp.Or(int(p.c.max.Load()), math.MaxInt)
		p.changed.Broadcast()
	}
	p.markUnansweredLocked(err)
	kept, failed := p.splitBacklogLocked(err, now)
	p.requeueLocked(kept, now)
	stopped := p.stopped
	p.mu.Unlock()
	for _, o := range failed {
		p.deliver(o.entry, o.result)
	}
	p.tellWaiting(true)
	return stopped
}

// markUnansweredLocked records that the messages in flight may have been written. If err is
// errRetry, the oldest of these messages is not marked here: the node has replied to it, and
// Producer.answered has already recorded whether it may have been written.
func (p *Producer) markUnansweredLocked(err error) {
	unanswered := p.queue.Items()[:p.sent]
	if len(unanswered) > 0 && errors.Is(err, errRetry) {
		unanswered = unanswered[1:]
	}
	for i := range unanswered {
		unanswered[i].doubt = true
	}
}

// splitBacklogLocked separates the messages that can be sent again from those that fail. The first
// failure stops the Producer, so all later messages fail too.
func (p *Producer) splitBacklogLocked(err error, now time.Duration) (kept []entry, failed []outcome) {
	for _, e := range slices.Concat(p.refused, p.queue.Items()) {
		reason := p.failure(&e, err, now)
		if reason == nil {
			kept = append(kept, e)
			continue
		}
		class := wire.NotWritten
		if e.doubt {
			class = wire.Unknown
		}
		failed = append(failed, outcome{e, Result{Err: &PublishError{Class: class, Err: reason}}})
		if p.stopped == nil && !p.unnumbered {
			p.stopped = fmt.Errorf("%w: %w", ErrProducerEnded, reason)
		}
	}
	return kept, failed
}

// requeueLocked shortens the backlog to the messages in kept, which must be the oldest messages of
// the backlog, in their original order.
func (p *Producer) requeueLocked(kept []entry, now time.Duration) {
	// Requests near their deadline are encoded again, with a shorter timeout.
	late := 0
	for late < len(kept) && kept[late].deadline-now < p.wait {
		late++
	}
	if err := p.change(kept[:late], func(*entry, *wire.Request) error { return nil }); err != nil && p.stopped == nil {
		p.stopped = err
	}
	first := min(len(p.refused), len(kept))
	p.backlog = backlog{refused: kept[:first:first], queue: fifo.Of(kept[first:])}
	for _, e := range kept {
		p.bytes += len(e.request)
	}
}

// failure returns why a message cannot be sent again after a connection has broken with err, or
// nil if it can.
func (p *Producer) failure(e *entry, err error, now time.Duration) error {
	switch {
	case p.stopped != nil:
		return p.stopped
	case e.deadline <= now:
		return fmt.Errorf("%w; last error: %w", ErrDeadline, err)
	case isLockedOut(err), e.doubt && !e.named:
		return err
	}
	return nil
}

// stop makes the Producer stop accepting and sending messages. The first reason is kept.
func (p *Producer) stop(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped == nil {
		p.stopped = err
	}
	p.changed.Broadcast()
}

func (p *Producer) deliver(e entry, r Result) {
	r.N = e.n
	if e.done != nil {
		e.done(r)
	}
	p.mu.Lock()
	p.finished++
	p.mu.Unlock()
	for _, o := range e.after {
		p.deliver(o.entry, o.result)
	}
}

// tellWaiting wakes blocked Send and Flush calls. If the argument now is false, it wakes them only
// if more than half of the window is free. That avoids a wake-up for every reply.
func (p *Producer) tellWaiting(now bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting > 0 && (now || p.queue.Len() < p.c.opt.WindowMessages/2) {
		p.changed.Broadcast()
	}
}
