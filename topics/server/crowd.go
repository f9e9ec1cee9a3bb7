package server

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
	"github.com/wiber/wiber/topics/wire"
)

// This file decides which connections to close when resources run out: idle ones if there are too
// many connections, and slow ones if memory is short.

// reservedPlaces returns how many extra connections trusted clients may open when the ordinary
// limit on connections is reached.
func reservedPlaces(limit int) int { return min(128, limit/16) }

// crowd tracks the network sessions and limits their number.
type crowd struct {
	mu   sync.Mutex // guards the fields below; while it is held, only the locks of memory budgets may be taken
	open map[*session]bool
	own  []*session // the open sessions that have a reserved place, oldest first
}

// enter adds a session. At the limit, it evicts the session that has been idle for longest. If none
// is idle, a trusted client such as the controller still gets a reserved place. If all reserved
// places are taken too, the session that has held one for longest is evicted.
//
// gone is the evicted session, if any, and the caller must close it. why is the reason for the
// eviction, such as "was idle the longest". ok is false if s was not added.
func (c *crowd) enter(s *session, most int) (gone *session, why string, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.open)-len(c.own) >= most {
		reserved := reservedPlaces(most)
		gone, why = c.idleLocked(), "was idle the longest"
		switch {
		case gone != nil:
		case !s.client.IsAdmin() && !access.IsOwnUser(s.conn) || reserved == 0:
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

// idleSince returns the time at which the session became idle, or 0 if it is not idle. A session is
// idle if its client is not waiting for anything, or has not read for Options.SlowAfter. A client
// that has no permissions at all (a stranger) always counts as idle.
func (s *session) idleSince() int64 {
	if since := s.strangerSince.Load(); since != 0 {
		return since
	}
	if since := s.taking.since.Load(); since != 0 && s.srv.clock.Mono()-time.Duration(since-1) >= s.srv.opts.SlowAfter {
		return since
	}
	if s.bytes.InUse() > 0 {
		return 0
	}
	return s.resting.Load()
}

// rest is called when writeLoop has nothing to write. It marks the session as idle from now on,
// unless the session has subscriptions.
func (s *session) rest() {
	since := int64(0)
	if len(s.subs) == 0 {
		since = int64(s.srv.clock.Mono()) + 1
	}
	s.resting.Store(since)
}

// dismiss sends an error to the client and closes the connection. If the client does not read the
// error, the connection is closed after one second (linger).
func (s *session) dismiss(why *wire.Error) {
	s.srv.clock.AfterFunc(linger, s.close)
	s.dismissed.Store(true)
	// Queue the reply first, because after stopReading writeLoop exits as soon as the queue is
	// empty.
	s.update(func() { s.pushLocked(&reply{err: why, done: true, last: true}) })
	s.stopReading()
}

// hold reserves more memory for the request that is being read. hold(ctx, 0) releases all the
// memory reserved so far. A client that has not logged in and has no permissions gets an error
// instead of memory. Only readLoop calls hold.
func (s *session) hold(ctx context.Context, bytes int) error {
	if bytes == 0 {
		s.arriving.Release()
		return nil
	}
	if s.client.IsAnonymous() && s.isStranger() {
		refusal := *errAuth
		refusal.Close = true
		return &refusal
	}
	defer s.sending.resume(s.sending.pause()) // the wait for memory is not the client's fault
	return s.arriving.Grow(ctx, int64(bytes))
}

// close closes the connection, and cancels everything that the session waits for.
func (s *session) close() {
	s.cancel()
	s.conn.Close()
}

// closeIfBroken is called while the session waits for memory. A client that has closed only its
// sending side still gets its replies, so the session then continues to wait.
func (s *session) closeIfBroken() bool {
	broken := web.IsBroken(s.conn)
	if broken {
		s.close()
	}
	return broken
}

// patience is a timeout that closes the connection of a client that keeps the server waiting too
// long. The time limit is normally the value of the field most. It is only one second if other
// sessions need the memory that this session holds.
type patience struct {
	s      *session
	wanted func() bool // reports whether others are waiting for this session's memory
	most   time.Duration
	reason string // for the log
	timer  timesvc.Timer
	since  atomic.Int64 // 1 plus the monotonic time at which the wait began; 0 if the server is not waiting
}

const (
	// patienceWhenFull is how long a slow client may hold memory while other sessions wait for it.
	patienceWhenFull = time.Second
	// A session that holds no more than fewBytes is not closed to free its memory.
	fewBytes = 4 << 10
)

func (s *session) newPatience(most time.Duration, reason string, wanted func() bool) *patience {
	p := &patience{s: s, most: most, reason: reason, wanted: wanted}
	p.timer = s.srv.clock.AfterFunc(time.Hour, p.check)
	p.timer.Stop()
	return p
}

func (p *patience) begin() { p.resume(0) }

// pause is like end, and returns how long the server has waited.
func (p *patience) pause() (waited time.Duration) {
	if since := p.since.Load(); since != 0 {
		waited = p.s.srv.clock.Mono() - time.Duration(since-1)
	}
	p.end()
	return waited
}

// resume continues after a pause.
func (p *patience) resume(waited time.Duration) {
	p.since.Store(int64(p.s.srv.clock.Mono()-waited) + 1)
	p.timer.Reset(max(min(patienceWhenFull, p.most)-waited, 0))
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
		p.s.close()
		return
	}
	p.timer.Reset(min(patienceWhenFull, p.most-waited))
}
