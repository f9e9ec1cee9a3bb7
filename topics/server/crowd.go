package server

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// This file decides which connections are closed in favour of others: idle ones if there are
// too many connections, and slow ones if memory is short.

// maxReserved is the largest number of reserved places.
const maxReserved = 128

// crowd is the sessions over the network. Their number is limited.
type crowd struct {
	mu   sync.Mutex // guards the rest; under it, only locks of budgets are taken
	open map[*session]bool
	own  []*session // the open sessions that have a reserved place, oldest first
}

// enter adds a session. If there are already as many as allowed, it removes the one that has
// been idle for longest. If none is idle, programs of the node's own user, such as the
// controller, still get a reserved place; if those are taken too, the session that has had one
// for longest is removed. gone is the session to close, if any, and why completes "this one,
// which …". ok is false if there is no place.
func (c *crowd) enter(s *session, most int) (gone *session, why string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open)-len(c.own) >= most {
		reserved := min(maxReserved, most/16)
		gone, why = c.idleLocked(), "was idle the longest"
		switch {
		case gone != nil:
		case !s.known || reserved == 0:
			return nil, "", false
		case len(c.own) == reserved:
			gone, why = c.own[0], "had a reserved place the longest"
		}
		if gone == nil || slices.Contains(c.own, gone) {
			c.own = append(c.own, s)
		}
		c.leaveLocked(gone)
	}
	c.open[s] = true
	return gone, why, true
}

// idleLocked returns the session that has been idle for longest, nil if none is idle.
func (c *crowd) idleLocked() (idle *session) {
	since := int64(0)
	for s := range c.open {
		if t := s.idleSince(); t != 0 && (idle == nil || t < since) {
			idle, since = s, t
		}
	}
	return idle
}

func (c *crowd) leave(s *session) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveLocked(s)
}

func (c *crowd) leaveLocked(s *session) {
	delete(c.open, s)
	c.own = slices.DeleteFunc(c.own, func(other *session) bool { return other == s })
}

// idleSince returns since when the client has not waited for anything, or has not read for
// SlowAfter. It returns 0 if neither is the case.
func (s *session) idleSince() int64 {
	if since := s.taking.since.Load(); since != 0 && s.srv.clock.Mono()-time.Duration(since-1) >= s.srv.opts.SlowAfter {
		return since
	}
	if s.bytes.InUse() > 0 {
		return 0
	}
	return s.resting.Load()
}

// rest records that writeLoop has nothing to write. A session with subscriptions is not idle.
func (s *session) rest() {
	since := int64(0)
	if len(s.subs) == 0 {
		since = int64(s.srv.clock.Mono()) + 1
	}
	s.resting.Store(since)
}

// dismiss closes the connection after sending the reason, if the client reads it soon.
func (s *session) dismiss(why *wire.Error) {
	s.srv.clock.AfterFunc(linger, func() { s.conn.Close() })
	s.dismissed.Store(true)
	s.update(func() { s.pushLocked(&reply{err: why, done: true, last: true}) }) // before stopReading, after which writeLoop ends when the queue is empty
	s.stopReading()
}

// hold reserves memory for the request that is being read, in addition to what it has; 0
// releases it. Only readLoop calls it.
func (s *session) hold(ctx context.Context, bytes int) error {
	b := s.srv.unfinished
	if bytes == 0 {
		b.Release(s.held)
		s.held = 0
		return nil
	}
	n := min(int64(bytes), b.Total()-s.held) // the longest possible request gets the whole budget
	if n == 0 {
		return nil
	}
	n, err := b.Acquire(ctx, n)
	if err == nil && s.held == 0 {
		s.sending.begin()
	}
	s.held += n
	return err
}

// largeBatches reserves memory for batches of more than largeBytes that a session has read
// and not sent yet. Only the first batch of a session waits for memory, so sessions cannot
// wait for each other.
type largeBatches struct {
	budget *web.Budget
	bytes  atomic.Int64 // reserved
}

const largeBytes = 128 << 10

// try reserves memory for a batch unless other sessions use all of it.
func (l *largeBatches) try(bytes int) bool {
	n := min(int64(bytes), l.budget.Total())
	if bytes <= largeBytes || l.bytes.Load() > 0 {
		return true
	}
	if !l.budget.Try(n) {
		return false
	}
	l.bytes.Add(n)
	return true
}

// wait reserves memory for a batch as soon as other sessions have released enough.
func (l *largeBatches) wait(ctx context.Context, bytes int) error {
	n, err := l.budget.Acquire(ctx, int64(bytes))
	l.bytes.Add(n)
	return err
}

func (l *largeBatches) release() {
	if n := l.bytes.Swap(0); n > 0 {
		l.budget.Release(n)
	}
}

// patience closes the connection when the server has waited for the client too long: after
// most, or after a second if others need the memory that the session holds.
type patience struct {
	s      *session
	wanted func() bool // others wait for memory that this client occupies
	most   time.Duration
	reason string // for the log
	timer  timesvc.Timer
	since  atomic.Int64 // on the clock's Mono, plus 1; 0: the server does not wait
}

const (
	// patienceWhenFull is how long a client may hold memory that others wait for.
	patienceWhenFull = time.Second
	// fewBytes is too little memory to close a connection for it.
	fewBytes = 4 << 10
)

func (s *session) newPatience(most time.Duration, reason string, wanted func() bool) *patience {
	p := &patience{s: s, most: most, reason: reason, wanted: wanted}
	p.timer = s.srv.clock.AfterFunc(time.Hour, p.check)
	p.timer.Stop()
	return p
}

func (p *patience) begin() {
	p.since.Store(int64(p.s.srv.clock.Mono()) + 1)
	p.timer.Reset(min(patienceWhenFull, p.most))
}

func (p *patience) end() {
	p.since.Store(0)
	p.timer.Stop()
}

func (p *patience) check() {
	since := p.since.Load()
	if since == 0 {
		return
	}
	waited := p.s.srv.clock.Mono() - time.Duration(since-1)
	if waited >= p.most || waited >= patienceWhenFull && p.wanted() {
		p.s.srv.log.Info("connection closed: "+p.reason, "addr", p.s.conn.RemoteAddr().String(), "waited", waited)
		p.s.conn.Close()
		return
	}
	p.timer.Reset(min(patienceWhenFull, p.most-waited))
}
