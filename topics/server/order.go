package server

import (
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/wire"
)

// ordered merges the messages of a subscription's sources by timestamp. A source is the
// subscription's read position in one partition. Like the subscription, ordered is owned by
// writeLoop.
//
// It works in rounds. Each round first reads the shards' closed timestamps, and then collects the
// notifications of new messages. Because of this order, the notifications cover every message up to
// the closed timestamps. The round then reads the next message of each source and offers it to the
// merge (timesvc.Merge). Finally it sends the messages that the merge releases as being next in
// order.
//
// While a message waits in the merge, its timestamp and offset always stay in memory. If the
// subscription's sources hold more than orderBytes in total, the message's content is dropped and
// is read again later.
type ordered struct {
	sub   *subscription
	merge *timesvc.Merge
	of    map[*timesvc.MergeSource]*source
	fresh []*source // sources that may have something to read
	held  int       // total size of the batches that the sources hold in memory
	delay time.Duration

	timer  timesvc.Timer // starts another round
	waits  []func()      // functions that cancel the current waits for closed timestamps
	silent map[uint64]bool
}

const (
	orderBytes = 1 << 20
	// orderLoads is the maximum number of sources that one call of turn reads. The limit gives the
	// session's other work a chance to run.
	orderLoads = 256
	// A message cannot be sent while its timestamp is later than a shard's closed timestamp. The
	// subscription then pauses before it asks the shard for its closed timestamp again. The pause
	// is as long as the gap between the two timestamps, but at least askAgainMin and at most
	// askAgainMax.
	askAgainMin = 5 * time.Millisecond
	askAgainMax = 50 * time.Millisecond
)

// arrival records the time at which the messages below offset next became readable.
type arrival struct {
	next uint64
	at   time.Duration
}

func newOrdered(sub *subscription, delay time.Duration) *ordered {
	return &ordered{
		sub: sub, delay: delay, silent: make(map[uint64]bool),
		merge: timesvc.NewMerge(delay), of: make(map[*timesvc.MergeSource]*source),
	}
}

func (o *ordered) add(src *source) {
	src.merged = o.merge.Add(o.sub.s.srv.backend.Group(src.r.stream), src.r.msg.Topic, src.r.msg.Partition)
	o.of[src.merged] = src
}

func (o *ordered) remove(src *source) {
	o.merge.Remove(src.merged)
	delete(o.of, src.merged)
	o.rest(src)
}

// news records that a source may have new messages, and when they arrived.
func (o *ordered) news(src *source) {
	if src.dead {
		return
	}
	_, next, err := o.sub.s.srv.backend.Bounds(src.r.stream)
	if err == nil {
		at := o.sub.s.srv.clock.Mono()
		if n := len(src.came); n == 0 || at-src.came[n-1].at > o.delay/64 {
			src.came = append(src.came, arrival{next, at})
		} else {
			src.came[n-1].next = next
		}
	}
	if !src.merged.Waiting() && !src.fresh {
		src.fresh = true
		o.fresh = append(o.fresh, src)
	}
}

// updateClosed passes the shards' current closed timestamps to the merge.
func (o *ordered) updateClosed() {
	o.merge.Origins(func(group uint64) { o.merge.SetClosed(group, o.sub.s.srv.backend.Closed(group)) })
}

// turn sends the messages that the merge releases, and stops after about turnBytes of output. It
// reports whether it did any work.
func (o *ordered) turn() (worked bool) {
	s := o.sub.s
	for n := 0; len(o.fresh) > 0; n++ {
		if n == orderLoads {
			return true
		}
		src := o.fresh[0]
		o.fresh = o.fresh[1:]
		src.fresh = false
		if !src.dead && !src.merged.Waiting() && !o.load(src) {
			return true // the subscription has ended
		}
	}
	now := s.srv.clock.Mono()
	for most := len(s.out) + turnBytes; len(s.out) < most && !s.flushSoon; {
		r, ok := o.merge.Next(now)
		if !ok {
			o.await(now)
			return worked
		}
		worked = true
		if !o.release(r) {
			return true
		}
	}
	return true
}

// load offers the next message of a source to the merge. It returns false if the subscription
// has ended.
func (o *ordered) load(src *source) bool {
	m, ok := o.read(src)
	if m != nil {
		o.offer(src, m)
	}
	return ok
}

func (o *ordered) offer(src *source, m *wire.Message) {
	src.head = m.Offset
	o.merge.Offer(src.merged, m.TS, o.arrived(src, m.Offset))
	if o.held > orderBytes && !src.r.sameBatch {
		o.held -= src.r.held
		src.r.park()
		src.parked = true
	}
}

// read returns the next message of a source, nil if there is none. ok is false if the
// subscription has ended with an error.
func (o *ordered) read(src *source) (m *wire.Message, ok bool) {
	o.held -= src.r.held
	m, err := src.r.next()
	o.held += src.r.held
	if m == nil {
		o.rest(src)
	}
	return m, src.handle(err)
}

// rest releases the memory of a source.
func (o *ordered) rest(src *source) {
	o.held -= src.r.held
	src.r.rest()
}

// arrived returns when a message became readable on this node.
func (o *ordered) arrived(src *source, offset uint64) time.Duration {
	for len(src.came) > 0 && src.came[0].next <= offset {
		src.came = src.came[1:]
	}
	if len(src.came) == 0 {
		return o.sub.s.srv.clock.Mono()
	}
	return src.came[0].at
}

// release sends a message, and loads the next one of its source. It returns false if the
// subscription has ended.
func (o *ordered) release(r timesvc.Released) bool {
	src := o.of[r.Source]
	m := &src.r.msg
	if src.parked {
		src.parked = false
		var ok bool
		if m, ok = o.read(src); m == nil {
			return ok
		}
		if m.Offset != src.head { // the message was removed, and the next one may have to wait
			o.offer(src, m)
			return true
		}
	}
	if r.Forced {
		o.report(r.TS)
	}
	m.Late = r.Late
	more := o.sub.send(m)
	m.Late = false
	return more && o.load(src)
}

// report logs that messages are being sent although a shard may still have older ones. Each such
// shard is logged only once. It can be logged again after await has found that the shard has
// stopped holding up the next message.
func (o *ordered) report(ts uint64) {
	o.merge.Behind(ts, func(group, _ uint64) {
		if !o.silent[group] {
			o.silent[group] = true
			o.sub.s.srv.log.Info("a shard has not confirmed that it has no older messages; sending messages ordered by time without waiting for it",
				"shard", group-1, "leader", o.sub.s.srv.backend.Leader(group), "addr", o.sub.s.conn.RemoteAddr().String())
		}
	})
}

// await requests closed timestamps from the shards that hold up the next message. The session wakes
// when the closed timestamps reach the message's timestamp, or when the maximum delay has passed.
func (o *ordered) await(now time.Duration) {
	o.stopWaits()
	until, ok := o.merge.Until()
	if !ok {
		return
	}
	s := o.sub.s
	again := askAgainMax
	waits := make(map[uint64]bool)
	o.merge.Missing(func(group, closed, ts uint64) {
		waits[group] = true
		o.waits = append(o.waits, s.srv.backend.AwaitClosed(group, ts, s.wake))
		again = min(again, max(askAgainMin, time.Duration(min(ts-closed, 1e6))*time.Microsecond))
	})
	for group := range o.silent {
		if !waits[group] {
			delete(o.silent, group)
		}
	}
	again = max(min(again, until-now), 0)
	if o.timer == nil {
		o.timer = s.srv.clock.AfterFunc(again, s.wake)
	} else {
		o.timer.Reset(again)
	}
}

func (o *ordered) stopWaits() {
	for _, stop := range o.waits {
		stop()
	}
	o.waits = o.waits[:0]
	if o.timer != nil {
		o.timer.Stop()
	}
}

// pending reports whether any messages are still waiting to be merged.
func (o *ordered) pending() bool {
	_, ok := o.merge.Until()
	return ok || len(o.fresh) > 0
}
