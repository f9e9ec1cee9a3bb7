package member

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// lookups holds the publishes that are waiting for an id lookup. A lookup is needed if partitions
// were added to a topic within its dedupWindow (the time for which ids are remembered). The key of
// a retried message may then map to a new partition, while the first attempt is stored in the old
// one. So the old partition must be checked for the id before the message is sent. Later publishes
// from the same session to the same partition wait behind that message, so that they keep their
// order.
type lookups struct {
	mu     sync.Mutex
	queues map[lookupKey]*lookupQueue // empty queues are deleted
}

type lookupKey struct {
	session uint64
	stream  topics.Stream
}

func (k lookupKey) compare(o lookupKey) int {
	return cmp.Or(cmp.Compare(k.session, o.session), cmp.Compare(k.stream.UID, o.stream.UID), cmp.Compare(k.stream.Partition, o.stream.Partition))
}

type lookupQueue struct {
	waiting []*lookup
	busy    bool // waiting[0] is being sent
}

// lookup is a publish in a queue.
type lookup struct {
	p        *backend.Publish
	deadline time.Duration
	left     int           // how many of the earlier partitions have not answered yet
	known    *wire.Receipt // receipt of the stored message with this id, if one was found
	err      error
}

// earlierPartitions returns the partitions in which the message's id may have been stored
// while the topic had fewer partitions.
func earlierPartitions(t *topics.Topic, p *backend.Publish) (partitions []uint32) {
	if p.ID == "" || p.Partitions != t.Partitions || planted.Bug == planted.MovedIDs {
		return nil
	}
	for _, n := range t.Earlier {
		if was := p.Hash % n; was != p.Partition && !slices.Contains(partitions, was) {
			partitions = append(partitions, was)
		}
	}
	return partitions
}

// queue adds a publish to its queue. If the publish needs no lookup and no other publish is ahead
// of it, queue does not add it and returns false: it can be sent at once.
func (l *lookups) queue(k lookupKey, q *lookup) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.queues[k]
	if queue == nil {
		if q.left == 0 {
			return false
		}
		if l.queues == nil {
			l.queues = make(map[lookupKey]*lookupQueue)
		}
		queue = new(lookupQueue)
		l.queues[k] = queue
	}
	queue.waiting = append(queue.waiting, q)
	return true
}

// ready returns the first publish of a queue if it can be sent now, and otherwise nil. Once ready
// has returned a publish, it returns nil for that queue until done is called.
func (l *lookups) ready(k lookupKey) *lookup {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.queues[k]
	if queue == nil || queue.busy || queue.waiting[0].left > 0 {
		return nil
	}
	queue.busy = true
	return queue.waiting[0]
}

func (l *lookups) done(k lookupKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queue := l.queues[k]
	queue.busy = false
	if queue.waiting = queue.waiting[1:]; len(queue.waiting) == 0 {
		delete(l.queues, k)
	}
}

// expire removes and returns the publishes whose deadline has passed. It also returns the keys of
// the affected queues.
func (l *lookups) expire(now time.Duration) (late []*backend.Publish, keys []lookupKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Visit the queues in sorted order, so that simulations repeat exactly.
	for _, k := range slices.SortedFunc(maps.Keys(l.queues), lookupKey.compare) {
		queue := l.queues[k]
		begun := len(late)
		queue.waiting = slices.DeleteFunc(queue.waiting, func(q *lookup) bool {
			expired := q.deadline <= now && (!queue.busy || q != queue.waiting[0])
			if expired {
				late = append(late, q.p)
			}
			return expired
		})
		if len(late) == begun {
			continue
		}
		keys = append(keys, k)
		if len(queue.waiting) == 0 {
			delete(l.queues, k)
		}
	}
	return late, keys
}

// expireLookups fails the queued publishes whose deadline has passed.
func (pub *publisher) expireLookups(now time.Duration) {
	late, keys := pub.lookups.expire(now)
	for _, p := range late {
		p.Done.Complete(wire.Receipt{}, notLookedUp(nil))
	}
	for _, k := range keys {
		pub.sendReady(k)
	}
}

// lookUp looks for the publish's id in the earlier partitions. The publish is sent once all lookups
// have returned and the publishes ahead of it have been sent.
func (pub *publisher) lookUp(p *backend.Publish, earlier []uint32) {
	k := lookupKey{p.Session, topics.Stream{UID: p.UID, Partition: p.Partition}}
	q := &lookup{p: p, deadline: pub.mono() + p.Timeout, left: len(earlier)}
	if !pub.lookups.queue(k, q) {
		pub.submitPublish(p)
		return
	}
	for _, partition := range earlier {
		s := topics.Stream{UID: p.UID, Partition: partition}
		cmd := topics.Publish{UID: p.UID, Partition: partition, HasID: true, ID: topics.HashID(s, p.ID)}
		pub.groups.SenderOf(s).Submit(topics.NewLookup(cmd, pub.cat.Version()), p.Timeout, func(r topics.Result, err error) {
			if err == nil {
				err = pub.publishError(p, r)
			}
			pub.lookups.mu.Lock()
			q.left--
			if r.Duplicate {
				known := receipt(r)
				q.known, q.err = &known, err
			} else if q.known == nil && err != nil {
				q.err = err
			}
			pub.lookups.mu.Unlock()
			pub.sendReady(k)
		})
	}
}

// sendReady sends publishes from the front of a queue until it reaches one with outstanding
// lookups.
func (pub *publisher) sendReady(k lookupKey) {
	for {
		q := pub.lookups.ready(k)
		if q == nil {
			return
		}
		q.p.Timeout = q.deadline - pub.mono()
		switch {
		case q.known != nil && q.p.Producer != "":
			pub.skip(q.p, *q.known, q.err)
		case q.known != nil:
			q.p.Done.Complete(*q.known, q.err)
		case q.err != nil:
			q.p.Done.Complete(wire.Receipt{}, notLookedUp(q.err))
		case q.p.Timeout <= 0:
			q.p.Done.Complete(wire.Receipt{}, notLookedUp(nil))
		default:
			pub.submitPublish(q.p)
		}
		pub.lookups.done(k)
	}
}

// notLookedUp returns the error of a publish whose id could not be looked up. Whatever the lookup's
// error was, the message has not been written.
func notLookedUp(err error) error {
	if e, ok := err.(*wire.Error); err != nil && (!ok || e.Code.Class() == wire.NotWritten) {
		return err
	}
	return wire.Errorf(wire.NoQuorum, "partitions were added to the topic, and checking for the id in a previous partition timed out: nothing was written; try again")
}

// skip marks the producer's sequence number as used without storing the message, because another
// partition already has a message with the same id. It then completes the publish with known, the
// receipt of that message. If the two messages differ in content, the caller passes an error in
// reused, and the publish fails with that error instead.
func (pub *publisher) skip(p *backend.Publish, known wire.Receipt, reused error) {
	s := topics.Stream{UID: p.UID, Partition: p.Partition}
	cmd := topics.Publish{UID: p.UID, Partition: p.Partition, HasProducer: true, Producer: topics.HashProducer(p.Producer), Epoch: p.Epoch, Seq: p.Seq}
	pub.groups.SenderOf(s).Submit(topics.NewSkip(cmd, pub.cat.Version()), p.Timeout, func(r topics.Result, err error) {
		if err == nil {
			err = pub.publishError(p, r)
		}
		if err == nil {
			err = reused
		}
		p.Done.Complete(known, err)
	})
}
