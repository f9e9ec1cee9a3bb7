package server

import (
	"context"
	"slices"
	"sync"

	"github.com/wiber/wiber/topics/wire"
)

// outs pools the output buffers of idle sessions.
var outs buffers

type buffers struct{ pool sync.Pool } // of *[]byte

func (b *buffers) take() []byte {
	if p, ok := b.pool.Get().(*[]byte); ok {
		return *p
	}
	return nil
}

// put returns an empty buffer to the pool.
func (b *buffers) put(p []byte) {
	if cap(p) > 0 {
		b.pool.Put(&p)
	}
}

// writeLoop writes replies and messages until the connection fails, or until readLoop has exited
// and every reply is written. Each pass of the loop appends to s.out the replies that are done, a
// chunk of the current job, and a chunk of each subscription that has new messages. The buffer is
// written to the socket once it holds flushBytes, or when there is nothing more to append.
func (s *session) writeLoop(ctx context.Context) error {
	var done []*reply
	for {
		var idle bool
		done, idle = s.takeReplies(done[:0])
		for i, r := range done {
			if s.srv.faults != nil {
				s.holdAck(r)
			}
			s.appendReply(r)
			if len(s.out) >= flushBytes {
				if err := s.flush(); err != nil {
					for _, unsent := range done[i+1:] {
						s.release(unsent)
					}
					return err
				}
			}
		}
		progress := len(done) > 0
		clear(done)
		if s.quit {
			return s.flush()
		}
		if s.current != nil && (!s.large.excludes(nil) || s.draining.Load()) { // pump does nothing while draining
			s.emit()
			progress = true
		}
		s.appendChangedNodes()
		if s.pump() {
			progress = true
		}
		if s.isFull(s.out) || len(s.out) > 0 && !progress {
			if err := s.flush(); err != nil {
				return err
			}
			continue // the flush may have taken a while, or ended a subscription
		}
		switch {
		case progress:
			continue
		case idle && !s.holding():
			return s.sayLeaving()
		}
		s.rest()
		s.large.release()
		outs.put(s.out)
		s.out = nil
		select {
		case <-s.wakec:
		case <-ctx.Done():
			return ctx.Err()
		}
		s.resting.Store(0)
		s.out = outs.take()
	}
}

// takeReplies moves the replies that may be written now to dst. It first takes the replies to
// tagged requests, which may be written out of order, and then the completed replies at the head of
// the queue. If one of these is a job whose prepare method has succeeded, takeReplies stores it in
// s.current and takes no further replies. If the head of the queue is a job that has not been
// started, takeReplies runs the job's prepare method in a new goroutine, but only once all earlier
// requests are answered. The result idle is true if there will be no more replies or messages.
func (s *session) takeReplies(dst []*reply) (_ []*reply, idle bool) {
	const most = 256
	s.mu.Lock()
	defer s.mu.Unlock()
	dst = append(dst, s.tagged...)
	clear(s.tagged)
	s.tagged = s.tagged[:0]
	for s.current == nil && len(dst) < most {
		r := s.queue.First()
		if r == nil || !r.done || r.last && s.taggedBeforeLocked(r.number) {
			break
		}
		s.queue.Pop()
		if r.job != nil && r.err == nil {
			s.current = r
			break
		}
		dst = append(dst, r)
		if r.last {
			break
		}
	}
	r := s.queue.First()
	if s.current == nil && r != nil && r.job != nil && !r.done && !r.started && !s.taggedBeforeLocked(r.number) {
		r.started = true
		s.goLocked(func() { s.finish(r, r.job.prepare(s.ctx)) })
	}
	idle = s.lastRequest && r == nil && s.current == nil && len(dst) == 0 &&
		!s.taggedBeforeLocked(s.numbers) && (len(s.news) == 0 || s.draining.Load())
	return dst, idle
}

func (s *session) appendReply(r *reply) {
	switch {
	case r.err != nil:
		e := *r.err
		e.Tag = r.tag
		s.out = wire.AppendError(s.out, &e)
	case r.pub != nil:
		s.out = r.pub.appendAck(s.out)
	default:
		s.out = append(s.out, r.text...)
	}
	s.quit = s.quit || r.last
	s.release(r)
}

// emit appends a chunk of the current job.
func (s *session) emit() {
	var more bool
	s.out, more = s.current.job.emit(s.out)
	if !more {
		s.release(s.current)
		s.current = nil
	}
}

const (
	keepBytes = 256 << 10 // a larger output buffer is not reused
	// A value above directBytes is not copied to the output buffer.
	directBytes = 1 << 20
)

// appendMessage appends a message to dst, which is the session's unsent output. For a huge value,
// it writes dst and the value to the connection, and returns only the rest.
func (s *session) appendMessage(dst []byte, sid string, m *wire.Message) []byte {
	s.sent++
	if len(m.Value) <= directBytes {
		return wire.AppendMessage(dst, sid, m)
	}
	dst = wire.AppendMessageLine(dst, sid, m)
	err := s.write(dst)
	for part := range slices.Chunk(m.Value, keepBytes) {
		if err == nil {
			err = s.write(part)
		}
	}
	if err != nil {
		s.close() // the next flush fails, and ends the session
	}
	s.flushSoon = true
	return append(dst[:0], '\n')
}

// isFull reports whether dst, the session's unsent output, should be flushed before more is added.
func (s *session) isFull(dst []byte) bool { return len(dst) >= flushBytes || s.flushSoon }

func (s *session) write(p []byte) error {
	if err := s.awaitResume(); err != nil {
		return err
	}
	s.taking.begin()
	defer s.taking.end()
	_, err := s.conn.Write(p)
	return err
}

// flush writes s.out to the connection. If the write takes SlowAfter or longer, it ends the
// subscriptions that are far behind.
func (s *session) flush() error {
	if s.sent > 0 {
		s.srv.metrics.sent.Add(s.sent)
		s.sent = 0
	}
	s.flushSoon = false
	start := s.srv.clock.Mono()
	if err := s.write(s.out); err != nil {
		return err
	}
	if s.inside && s.large.bytes.Load() > 0 {
		// The HTTP handler holds its copies of a message until its own client has read it. Only then
		// does it read from the pipe again, which is what an empty write waits for.
		if err := s.write(nil); err != nil {
			return err
		}
	}
	if s.out = s.out[:0]; cap(s.out) > keepBytes {
		s.out = nil
	}
	s.large.flushed()
	if len(s.subs) > 0 && s.srv.clock.Mono()-start >= s.srv.opts.SlowAfter {
		s.endSlow()
	}
	return nil
}
