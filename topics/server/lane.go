package server

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

// lane holds the publishes of one session to one topic name. It submits them to the backend in
// request order, even if the topic has to be created, is recreated, or gains partitions. session.mu
// guards the lane.
//
// Usually a publish goes straight to the backend. If it cannot, it waits in the lane until
// routeLoop has found or created the topic. If the topic has changed, some of the publishes that
// were already submitted may have to be retried. So the lane switches to the changed topic only
// after all of them have an outcome.
type lane struct {
	name string
	// topic is the topic to which publishes were last submitted. It is set to nil when that topic
	// turns out to have changed. Further publishes then wait until all submitted ones have an
	// outcome.
	topic   *topics.Topic
	out     int // number of submitted publishes without an outcome
	waiting []*publish
	routing bool // routeLoop is running
}

// maxRouting limits how many topics one session looks up or creates concurrently.
const maxRouting = 64

// idle reports whether no earlier publish is waiting in the lane.
func (l *lane) idle() bool { return len(l.waiting) == 0 && !l.routing }

// use reports whether publishes may be submitted to t now. If so, t becomes the lane's topic.
func (l *lane) use(t *topics.Topic) bool {
	if l.out > 0 && (l.topic == nil || l.topic.UID != t.UID || l.topic.Partitions != t.Partitions) {
		l.topic = nil
		return false
	}
	l.topic = t
	return true
}

// repeat puts a publish back into the lane, at its original place in the order, because its topic
// has changed.
func (l *lane) repeat(p *publish) {
	i, _ := slices.BinarySearchFunc(l.waiting, p, func(a, b *publish) int { return cmp.Compare(a.number, b.number) })
	l.waiting = slices.Insert(l.waiting, i, p)
	l.topic = nil
}

// route submits a publish, or puts it into its lane. Only readLoop calls it.
func (s *session) route(p *publish) {
	t, ready := s.srv.backend.Topic(p.Topic)
	ready = ready && p.needs.metBy(t)
	s.mu.Lock()
	l := s.laneLocked(p.Topic)
	for !ready && l.idle() && s.routing >= maxRouting {
		s.routed.Wait()
		l = s.laneLocked(p.Topic)
	}
	p.lane = l
	idle := l.idle()
	if ready && idle && l.use(t) {
		l.out++
		s.mu.Unlock()
		p.submit(t)
		return
	}
	l.waiting = append(l.waiting, p)
	if idle {
		s.startLocked(l)
	}
	s.mu.Unlock()
}

func (s *session) laneLocked(topic string) *lane {
	l := s.lanes[topic]
	if l == nil {
		l = &lane{name: topic}
		s.lanes[topic] = l
	}
	return l
}

// leaveLocked records that a submitted publish has an outcome or was requeued.
func (s *session) leaveLocked(l *lane) {
	l.out--
	s.startLocked(l)
}

// startLocked starts routeLoop if there are waiting publishes that may be submitted. If the lane
// has neither waiting nor submitted publishes, startLocked removes it.
func (s *session) startLocked(l *lane) {
	switch {
	case l.routing || l.out > 0 && (l.topic == nil || len(l.waiting) == 0):
	case len(l.waiting) == 0:
		delete(s.lanes, l.name)
	case s.goLocked(func() { s.routeLoop(l) }):
		l.routing = true
		s.routing++
	default: // the session has ended
		for _, p := range l.waiting {
			p.err = s.srv.problem(context.Canceled, wire.NoQuorum)
			s.doneLocked(&p.reply)
		}
		l.waiting = nil
	}
}

// routeLoop finds or creates the topic for the waiting publishes, and submits them.
func (s *session) routeLoop(l *lane) {
	for {
		s.mu.Lock()
		if len(l.waiting) == 0 || l.out > 0 && l.topic == nil {
			l.routing = false
			s.routing--
			s.routed.Signal()
			s.startLocked(l)
			s.mu.Unlock()
			return
		}
		first, deadline := l.waiting[0], l.waiting[0].deadline
		for _, p := range l.waiting {
			deadline = min(deadline, p.deadline)
		}
		s.mu.Unlock()

		ctx, cancel := context.WithTimeout(s.ctx, deadline-s.srv.clock.Mono())
		t, err := first.find(ctx, s.srv.backend)
		timedOut := (ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)) && s.ctx.Err() == nil
		cancel()
		if err == nil {
			s.submitWaiting(l, t)
		} else {
			s.refuseWaiting(l, first.needs, err, timedOut)
		}
	}
}

// submitWaiting submits the waiting publishes to the topic t, in order. It stops at the first
// publish for which t is not suitable (see the type needs).
func (s *session) submitWaiting(l *lane, t *topics.Topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for ok := l.use(t); ok && len(l.waiting) > 0 && l.waiting[0].needs.metBy(t); ok = l.topic == t {
		p := l.waiting[0]
		l.waiting = l.waiting[1:]
		l.out++
		s.mu.Unlock()
		p.submit(t)
		s.mu.Lock()
	}
}

// refuseWaiting fails waiting publishes after a topic lookup has failed. If the lookup timed out,
// it fails the publishes whose deadline has passed. Otherwise it fails the first publish, for which
// the lookup was made. The publishes directly behind that one fail too, as long as they have the
// same requirements of the topic (see the type needs).
func (s *session) refuseWaiting(l *lane, of needs, err error, timedOut bool) {
	now, same := s.srv.clock.Mono(), true
	var refused []*publish
	s.mu.Lock()
	l.waiting = slices.DeleteFunc(l.waiting, func(p *publish) bool {
		same = same && p.needs == of
		refuse := same
		if timedOut {
			refuse = p.deadline <= now
		}
		if refuse {
			refused = append(refused, p)
		}
		return refuse
	})
	l.out += len(refused)
	s.mu.Unlock()
	for _, p := range refused {
		p.refuse(err)
	}
}
