package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wiber/wiber/topics/wire"
)

// writeBytes is roughly the most that one call writes to the connection.
const writeBytes = 256 << 10

var errRetry = errors.New("the node asked to try again")

// run sends the Producer's messages. If a node fails, it continues with another one. It returns
// when the Producer has ended.
func (p *Producer) run(ctx context.Context) {
	defer close(p.done)
	r := route{c: p.c, at: &p.node}
	_ = r.retry(ctx, func() error { return p.attempt(ctx, &r) }, p.broken) // the error is already stored in p.stopped
	p.stop(ErrClosed)
	_ = p.broken(nil) // fails the remaining messages
}

// attempt connects when there is something to send, and uses the connection until it breaks. It
// returns nil if ctx ends before there is something to send.
func (p *Producer) attempt(ctx context.Context, r *route) error {
	if !p.waitWork(ctx) {
		return nil
	}
	before := p.outcomes()
	if err := p.numberAgain(ctx); err != nil {
		return err
	}
	cn, err := r.connect(ctx)
	if err != nil {
		return err
	}
	err = p.serve(cn)
	if p.outcomes() != before {
		r.fails = 0
	}
	return err
}

// waitWork waits until there is something to send. It returns false when ctx ends.
func (p *Producer) waitWork(ctx context.Context) bool {
	for ctx.Err() == nil {
		if !p.idle() {
			return true
		}
		select {
		case <-p.wakec:
		case <-ctx.Done():
		}
	}
	return false
}

func (p *Producer) idle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.queue.Len() == 0 && len(p.refused) == 0 && p.ungreeted == 0
}

func (p *Producer) outcomes() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.finished
}

// serve uses one connection until it breaks, and returns the reason.
//
// serve also sets p.limit, the maximum number of messages in flight, for the next connection. Like
// TCP, that connection starts slowly: its limit begins at the number of answers that this
// connection received, and grows by one with each further answer. Without the limit, the Producer
// would never make progress if its connections always broke before the whole window was sent.
func (p *Producer) serve(cn *conn) error {
	p.mu.Lock()
	p.max = cn.hello.Max
	before := p.replies
	p.changed.Broadcast()
	p.mu.Unlock()
	var both sync.WaitGroup
	both.Go(func() { p.writeLoop(cn) })
	both.Go(func() { p.watch(cn) })
	err := p.readLoop(cn)
	cn.close(err)
	both.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit = int(min(max(p.replies-before, 1), uint64(p.c.opt.WindowMessages)))
	return fmt.Errorf("%s: %w", cn.addr, err)
}

func (p *Producer) writeLoop(cn *conn) {
	var buf []byte
	for {
		buf = p.gather(buf[:0])
		if len(buf) == 0 {
			select {
			case <-p.wakec:
				continue
			case <-cn.ctx.Done():
				return
			}
		}
		if _, err := cn.Write(buf); err != nil {
			cn.close(err)
			return
		}
		if cap(buf) > 4*writeBytes {
			buf = nil
		}
	}
}

// gather appends the next requests to buf, and marks them as sent.
func (p *Producer) gather(buf []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped != nil {
		return buf
	}
	queue := p.queue.Items()
	if len(p.refused) > 0 {
		queue = queue[:p.doubtful()]
	}
	if p.sent == 0 {
		p.since = p.c.opt.Clock.Mono()
	}
	for p.sent < min(len(queue), p.limit) && len(buf) < writeBytes {
		buf = append(buf, queue[p.sent].request...)
		p.sent++
	}
	return buf
}

// watch closes the connection if the oldest message passes its deadline, or if the node stops
// answering. With Options.Direct, a silent node is no reason to close the connection, because there
// is no other node to try.
func (p *Producer) watch(cn *conn) {
	clock := p.c.opt.Clock
	tick := clock.NewTicker(max(p.c.opt.Stall/8, time.Millisecond))
	defer tick.Stop()
	var replies uint64
	for {
		select {
		case <-tick.C():
		case <-cn.ctx.Done():
			return
		}
		now := clock.Mono()
		p.mu.Lock()
		if p.replies != replies {
			replies, p.since = p.replies, now
		}
		silent := p.sent > 0 && now-p.since >= p.c.opt.Stall && !p.c.opt.Direct
		overdue := now - answerGrace
		expired := len(p.refused) > 0 && overdue >= p.refused[0].deadline || p.queue.Len() > 0 && overdue >= p.queue.First().deadline
		p.mu.Unlock()
		if expired || silent {
			cn.close(errStalled)
			return
		}
	}
}

func (p *Producer) readLoop(cn *conn) error {
	var reply wire.Reply
	for {
		if err := cn.next(&reply); err != nil {
			return err
		}
		if reply.Kind != wire.KindAck && reply.Kind != wire.KindError {
			return fmt.Errorf("%w: unexpected response", wire.ErrMalformed)
		}
		if err := p.answered(&reply); err != nil {
			return err
		}
		p.tellWaiting(cn.in.Buffered() == 0)
	}
}
