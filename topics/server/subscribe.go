package server

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// subscription serves a SUB request. It is owned first by the goroutine that runs prepare, and then
// by writeLoop.
type subscription struct {
	s          *session
	client     access.Client
	sid        string
	want       []selection
	sharedFrom bool     // the client gave one start position for all its topics and patterns
	withUID    bool     // messages are sent with the uid of their topic
	cut        uint64   // if not 0, values are truncated to this length
	order      *ordered // nil unless messages are ordered by time

	left    uint64 // number of messages that may still be sent before the client's limit is reached
	version uint64 // the catalogue's version at the last update of the field sources
	sources map[topics.Stream]*source
	found   []*source // the sources that prepare has created, in the order of topics and partitions

	// The fields named and wild hold indexes into the slice want, which may have thousands of
	// entries. With them, the selections for a topic can be found without scanning that slice. The
	// two fields never change after newSubscription.
	named map[string][]int // the selections that name a topic or one of its partitions, by topic name
	wild  []int            // the selections that are patterns
}

// source is a subscription's read position in one partition.
type source struct {
	sub    *subscription
	by     *selection
	r      *reader
	stop   func() // stops watching the partition for new messages
	active bool   // the source is in the list session.active
	dead   bool

	// Used only when messages are ordered by time.
	merged *timesvc.MergeSource
	came   []arrival // when the unsent messages arrived, oldest first
	head   uint64    // offset of the message that was offered to the merge
	parked bool      // the message at head was dropped from memory, and must be read again
	fresh  bool      // the source is in the list ordered.fresh

	queued bool // the source is in the list session.news; guarded by session.mu
}

// position returns the offset of the next message for the client.
func (src *source) position() uint64 {
	if src.merged != nil && src.merged.Waiting() {
		return src.head
	}
	return src.r.lo
}

func newSubscription(s *session, q *wire.Request) *subscription {
	sub := &subscription{
		s: s, client: s.client, sid: q.SID, sharedFrom: len(q.Froms) == 0, withUID: len(q.UIDs) > 0, cut: q.MaxValue,
		left: math.MaxUint64, sources: make(map[topics.Stream]*source), named: make(map[string][]int),
	}
	for i, t := range q.Topics {
		w := selection{TopicSelector: t, from: mark{Position: q.From}}
		if !sub.sharedFrom {
			w.from.Position = q.Froms[i]
		}
		if sub.withUID {
			w.uid = q.UIDs[i]
		}
		sub.want = append(sub.want, w)
		if t.IsPattern() {
			sub.wild = append(sub.wild, i)
		} else {
			sub.named[t.Name] = append(sub.named[t.Name], i)
		}
	}
	if q.Limit > 0 {
		sub.left = q.Limit
	}
	if q.ByTime {
		sub.order = newOrdered(sub, q.MaxDelay)
	}
	return sub
}

// emit implements job: it starts the subscription.
func (sub *subscription) emit(dst []byte) ([]byte, bool) {
	s := sub.s
	for sub.sid == "" {
		s.names++
		if name := strconv.FormatUint(s.names, 10); s.subs[name] == nil {
			sub.sid = name
		}
	}
	switch {
	case s.subs[sub.sid] != nil:
		sub.release()
		return wire.AppendError(dst, wire.Errorf(wire.Syntax, "subscription %s already exists: choose another sid", sub.sid)), false
	case s.sources+len(sub.sources) > s.srv.opts.MaxSources:
		sub.release()
		return wire.AppendError(dst, sub.tooMany()), false
	}
	s.subs[sub.sid] = sub
	s.srv.subscriptions.Add(1)
	if sub.order != nil {
		s.ordered = append(s.ordered, sub.order)
	}
	s.mu.Lock()
	s.following = append(s.following, sub)
	s.mu.Unlock()
	if s.watch == nil {
		s.watch = s.srv.backend.WatchTopics(s.follows, func() {
			s.update(func() { s.topicsChanged = true })
		})
	}
	s.sources += len(sub.sources)
	for _, src := range sub.found {
		src.follow()
	}
	sub.found = nil
	s.update(func() { s.topicsChanged = true }) // topics may have changed since prepare
	return wire.AppendSub(dst, sub.sid), false
}

// release releases the memory of a subscription that has ended or does not start.
func (sub *subscription) release() {
	sub.s.positions.release(len(sub.want)*selectionBytes + len(sub.sources)*positionBytes)
}

// follows reports whether a subscription selects the topic with this name. Any goroutine may call it.
func (s *session) follows(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.following, func(sub *subscription) bool { return sub.follows(name) })
}

func (sub *subscription) follows(name string) bool {
	return len(sub.named[name]) > 0 || slices.ContainsFunc(sub.wild, func(i int) bool { return sub.want[i].MatchesName(name) })
}

// follow starts watching the partition, and schedules a read of its existing messages.
func (src *source) follow() {
	src.stop = src.sub.s.srv.backend.Watch(src.r.stream, src.wake)
	src.wake()
}

// wake tells writeLoop that the source may have new messages. The backend calls it, so it must not
// block.
func (src *source) wake() {
	s := src.sub.s
	s.mu.Lock()
	first := !src.queued
	if first {
		src.queued = true
		s.news = append(s.news, src)
	}
	s.mu.Unlock()
	if first {
		s.wake()
	}
}

// pump appends the subscriptions' messages to s.out until that buffer is full, taking one chunk
// from each source in turn. It reports whether it did anything.
func (s *session) pump() bool {
	if s.draining.Load() {
		return false
	}
	for _, o := range s.ordered {
		o.updateClosed()
	}
	s.mu.Lock()
	changed := s.topicsChanged
	s.topicsChanged = false
	news := s.news
	s.news = nil
	for _, src := range news {
		src.queued = false
	}
	s.mu.Unlock()
	for _, src := range news {
		if src.merged != nil {
			src.sub.order.news(src)
		} else if !src.active && !src.dead {
			src.active = true
			s.active = append(s.active, src)
		}
	}
	if changed {
		for _, sub := range s.subs {
			s.refresh(sub)
		}
	}
	worked := changed
	// Iterate over a copy, because o.turn may end the subscription and remove it from s.ordered.
	for _, o := range slices.Clone(s.ordered) {
		worked = !s.large.excludes(o.sub) && o.turn() || worked
	}
	for len(s.active) > 0 && !s.isFull(s.out) && !s.large.excludes(s.active[0].sub) {
		src := s.active[0]
		s.active = s.active[1:]
		src.active = false
		if src.dead {
			continue
		}
		worked = true
		src.active = s.read(src)
		if src.active && src.r.it.More() {
			// Finish the batch first, so that it is decompressed only once.
			s.active = slices.Insert(s.active, 0, src)
			continue
		}
		src.r.rest() // between its turns a source keeps only its position
		if src.active {
			s.active = append(s.active, src)
		}
	}
	return worked
}

// holding reports whether a time-ordered subscription is holding back messages.
func (s *session) holding() bool {
	return !s.draining.Load() && slices.ContainsFunc(s.ordered, (*ordered).pending)
}

// turnBytes is how much one source writes before others get their turn.
const turnBytes = 16 << 10

// read appends a chunk of one source's messages to s.out. It reports whether the source may have
// more messages.
func (s *session) read(src *source) bool {
	sub := src.sub
	most := len(s.out) + turnBytes
	for !s.isFull(s.out) && (len(s.out) < most || len(src.r.batches) > 0) {
		m, err := src.r.next()
		if !src.handle(err) || m == nil || !sub.send(m) {
			return false
		}
	}
	return true
}

// handle processes an error from the source's reader. If the topic was deleted, only the source
// ends; any other error ends the subscription. It reports whether the subscription continues.
func (src *source) handle(err error) bool {
	if err != nil && !errors.Is(err, backend.ErrTopicGone) {
		// If the error is an unreadable batch, move the position past that batch. The next= field
		// of the error line then tells the client to continue after it.
		src.r.lo = max(src.r.lo, src.r.unreadableEnd)
		src.sub.s.fail(src.sub, err)
		return false
	}
	if err != nil {
		src.sub.s.forget(src)
	}
	return true
}

// send appends a message to the session's output. It returns false if the subscription has reached
// its limit and ended.
func (sub *subscription) send(m *wire.Message) bool {
	s := sub.s
	s.out = s.appendMessage(s.out, sub.sid, m)
	if sub.left--; sub.left == 0 {
		s.drop(sub)
	}
	return sub.left > 0
}

// fail ends a subscription with an error that says where to continue.
func (s *session) fail(sub *subscription, err error) {
	e := *s.srv.problem(err, wire.NoQuorum)
	e.Text = "sub=" + sub.sid + " " + sub.resume() + " " + e.Text
	s.out = wire.AppendError(s.out, &e)
	s.drop(sub)
}

// refresh adds and removes sources after changes of the catalogue.
func (s *session) refresh(sub *subscription) {
	changes, version := s.srv.backend.TopicChanges(sub.version)
	sub.version = version
	for _, c := range changes {
		if !sub.follows(c.Name) {
			continue
		}
		for _, src := range sub.sources {
			if src.r.msg.Topic == c.Name && (c.Topic == nil || src.r.stream.UID != c.Topic.UID) {
				s.forget(src)
			}
		}
		if c.Topic == nil {
			continue
		}
		for p := range c.Topic.Partitions {
			if src := sub.sources[c.Topic.Stream(p)]; src != nil {
				src.r.msg.Partitioned = c.Topic.Partitions > 1
				continue
			}
			w := sub.selects(c.Topic, p)
			if w == nil {
				continue
			}
			if s.sources >= s.srv.opts.MaxSources {
				s.fail(sub, sub.tooMany())
				return
			}
			if err := sub.join(w, c.Topic, p); err != nil && !errors.Is(err, backend.ErrTopicGone) {
				s.fail(sub, err)
				return
			}
		}
	}
}

// forget removes a source from its subscription.
func (s *session) forget(src *source) {
	if src.dead {
		return
	}
	src.dead = true
	if src.stop != nil {
		src.stop()
		s.sources--
	}
	delete(src.sub.sources, src.r.stream)
	s.positions.release(positionBytes)
	if src.merged != nil {
		src.sub.order.remove(src)
	}
	src.r.rest()
}

// drop ends a subscription.
func (s *session) drop(sub *subscription) {
	for _, src := range sub.sources {
		s.forget(src)
	}
	if s.subs[sub.sid] == sub {
		delete(s.subs, sub.sid)
		sub.release()
		s.mu.Lock()
		s.following = slices.DeleteFunc(s.following, func(other *subscription) bool { return other == sub })
		s.mu.Unlock()
		s.srv.subscriptions.Add(-1)
	}
	if sub.order != nil {
		sub.order.stopWaits()
		s.ordered = slices.DeleteFunc(s.ordered, func(o *ordered) bool { return o == sub.order })
	}
}

// endSlow ends the subscriptions that are too far behind.
func (s *session) endSlow() {
	for _, sub := range s.subs {
		if behind := sub.behind(); behind >= s.srv.opts.SlowBehind {
			s.srv.metrics.slow.Add(1)
			s.fail(sub, wire.Errorf(wire.Busy, "behind=%d", behind))
		}
	}
}

// behind returns how many offsets the subscription has not read yet.
func (sub *subscription) behind() (total uint64) {
	for _, src := range sub.sources {
		if _, next, err := sub.s.srv.backend.Bounds(src.r.stream); err == nil {
			total += next - min(next, src.position())
		}
	}
	return total
}

// unsubscribe serves an UNSUB request.
type unsubscribe struct {
	s   *session
	sid string
}

// prepare implements job.
func (*unsubscribe) prepare(context.Context) *wire.Error { return nil }

// emit implements job.
func (u *unsubscribe) emit(dst []byte) ([]byte, bool) {
	sub := u.s.subs[u.sid]
	if sub == nil {
		return wire.AppendError(dst, wire.Errorf(wire.Range, "subscription %s does not exist, or has ended", u.sid)), false
	}
	u.s.drop(sub)
	return wire.AppendOK(dst), false
}
