package topics

import (
	"container/heap"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/sim/planted"
)

// Expiry finds the messages of a shard that exceed their topic's retention, and asks the Leader to
// remove them. It checks only partitions that have changed or whose oldest message may have
// expired. Every replica runs an Expiry, so that a new leader can take over immediately.
//
// Expiry is not safe for concurrent use. It takes the shard's lock briefly for each partition, and
// does not hold it while reading the log.
type Expiry struct {
	// Checked, if set, is called by Run for each partition that it checks, without the shard's lock.
	// These include all partitions that have changed.
	Checked func(Stream)

	reader   *Reader
	leader   *Leader
	defaults Retention
	term     uint64   // the Leader's term at the last Run
	changed  []Stream // partitions to check in the next Run
	// due is the monotonic time at which each partition must be checked again. queue has the same
	// times in order. It may also contain stale entries, whose time is no longer the one in the
	// map.
	due   map[Stream]time.Duration
	queue expiryQueue
}

// NewExpiry returns the Expiry of a shard. The retention in "defaults" applies to topics that set
// no limits of their own.
func NewExpiry(r *Reader, l *Leader, defaults Retention) *Expiry {
	return &Expiry{reader: r, leader: l, defaults: defaults, due: map[Stream]time.Duration{}}
}

const (
	// lookAgain is the delay before a partition with expired messages is checked again. The retry is
	// needed because this node may not be the leader, or the Trim command may be lost.
	lookAgain = time.Minute
	// retentionSlack lets a partition exceed its limits on bytes and on messages by one sixteenth.
	// Messages are then removed in a few large steps rather than after every publish.
	retentionSlack = 16
)

// Changed schedules a partition for the next Run. Call it when the topic's settings have changed.
func (x *Expiry) Changed(s Stream) { x.changed = append(x.changed, s) }

// Run checks the partitions that have changed or whose check is due. now is the current monotonic
// time. Run reports whether the Leader has an entry to write. An error means that some partitions
// could not be checked; a later Run tries them again.
func (x *Expiry) Run(now time.Duration) (pending bool, err error) {
	x.reader.mu.Lock()
	x.changed = append(x.changed, x.reader.broker.takeTouched()...)
	pending, term := len(x.leader.cuts) > 0, x.leader.term
	x.reader.mu.Unlock()
	if term != 0 && term != x.term { // the previous leader may have left expired messages
		for _, e := range x.queue {
			x.changed = append(x.changed, e.Stream)
		}
	}
	x.term = term
	if pending {
		return true, nil
	}
	for len(x.queue) > 0 && x.queue[0].at <= now {
		if e := heap.Pop(&x.queue).(expiryEntry); x.due[e.Stream] == e.at {
			delete(x.due, e.Stream)
			x.changed = append(x.changed, e.Stream)
		}
	}
	var cuts []Cut
	for len(x.changed) > 0 && len(cuts) < maxCuts {
		s := x.changed[0]
		x.changed = x.changed[1:]
		if x.Checked != nil {
			x.Checked(s)
		}
		c, lerr := x.look(s, x.keep(s), now)
		if lerr != nil {
			err = fmt.Errorf("find expired messages: %w", lerr) // continue with the other partitions
		}
		if c.First > c.From {
			cuts = append(cuts, c)
		}
	}
	x.reader.mu.Lock()
	defer x.reader.mu.Unlock()
	return x.leader.trim(x.current(cuts), len(x.due) > 0), err
}

// keep returns the retention limits of a partition, or the zero value if there are none.
func (x *Expiry) keep(s Stream) Retention {
	t, ok := x.leader.o.View.Topic(s.UID)
	if !ok {
		return Retention{}
	}
	return t.Spec.Limits(x.defaults).finite()
}

// finite returns r with 0 for each limit that is turned off, so that it causes no checks. Such limits
// are stored as values that are never reached, which nodes of every feature level obey.
func (r Retention) finite() Retention {
	unless := func(limit, off uint64) uint64 {
		if limit == off {
			return 0
		}
		return limit
	}
	forever := uint64(v1alpha1.Forever.Duration().Microseconds())
	return Retention{unless(r.AgeUS, forever), unless(r.Bytes, math.MaxUint64), unless(r.Messages, math.MaxUint64)}
}

// current returns the cuts that are still valid. For each stale cut, it schedules the partition to
// be checked again. A cut is stale if its topic's retention has changed since it was computed. All
// cuts are stale if this node's copy of the catalogue is behind the shard's log, because the copy
// may then show an outdated retention. The caller must hold the shard's lock.
func (x *Expiry) current(cuts []Cut) []Cut {
	behind := x.leader.o.View.Version() < x.reader.broker.catalogueIndex
	return slices.DeleteFunc(cuts, func(c Cut) bool {
		if !behind && x.keep(c.Stream) == c.keep {
			return false
		}
		x.changed = append(x.changed, c.Stream)
		return true
	})
}

// look schedules the next check of a partition, and returns the cut that removes its expired
// messages. The cut is empty if this node does not lead the shard.
func (x *Expiry) look(s Stream, keep Retention, now time.Duration) (Cut, error) {
	if keep == (Retention{}) {
		delete(x.due, s)
		return Cut{}, nil
	}
	x.reader.mu.Lock()
	e, leads := x.reader.broker.Cleaning(s), x.leader.term != 0
	expired, left := x.leader.expired(keep.AgeUS, e.Oldest)
	x.reader.mu.Unlock()
	switch {
	case e.First == e.Next:
		delete(x.due, s)
		return Cut{}, nil
	case e.Oldest > expired && !exceeds(e.Bytes, keep.Bytes) && !exceeds(e.Next-e.First, keep.Messages):
		if keep.AgeUS > 0 {
			x.again(s, now+left)
		}
		return Cut{}, nil
	}
	x.again(s, now+lookAgain)
	if !leads {
		return Cut{}, nil
	}
	return x.cut(s, e, keep, expired)
}

func exceeds(n, limit uint64) bool { return limit > 0 && n > limit && n-limit > limit/retentionSlack }

// again schedules a check of a partition for the given time, unless an earlier check is already
// scheduled.
func (x *Expiry) again(s Stream, at time.Duration) {
	if due, ok := x.due[s]; !ok || at < due {
		x.due[s] = at
		heap.Push(&x.queue, expiryEntry{s, at})
	}
}

// cut returns the Cut that removes all batches that exceed the limits in "keep". The parameter
// "expired" is the cutoff for age: messages with a timestamp at or below it are too old.
func (x *Expiry) cut(s Stream, e Cleaning, keep Retention, expired uint64) (Cut, error) {
	above := func(n, limit uint64) bool { return limit > 0 && n >= limit }
	c, err := x.reader.cut(s, e, func(b *Located, bytesAfter uint64) bool {
		return b.TS <= expired || above(bytesAfter, keep.Bytes) || above(e.Next-b.Next(), keep.Messages)
	})
	c.keep = keep
	return c, err
}

// trim queues cuts for the next entry, and reports whether it queued any. The parameter "ages" is
// true if the shard has messages that will expire later; the leader must then write entries even
// while the shard is idle, because the shard's elapsed time advances only with entries.
func (l *Leader) trim(cuts []Cut, ages bool) bool {
	if l.term == 0 {
		return false
	}
	l.ages = ages
	if len(cuts) > 0 {
		l.cuts = cuts
	}
	return len(cuts) > 0
}

// expired returns the cutoff for a retention age: messages with a timestamp at or below ts have
// expired. ts is 0 if age is 0. A message expires only if it is old enough by two measures: its
// timestamp, and the shard's elapsed time. The parameter "oldest" is the timestamp of a partition's
// oldest message. The result "left" is an estimate of the time until that message expires.
func (l *Leader) expired(age, oldest uint64) (ts uint64, left time.Duration) {
	if age == 0 {
		return 0, 0
	}
	elapsed := l.broker.elapsed
	if l.term != 0 {
		us, _ := l.passed()
		elapsed += uint64(us)
	}
	us, _ := l.o.Reference()
	now := uint64(max(us, 0))
	if now > age {
		ts = now - age
	}
	if planted.Bug != planted.AgeByTimestamps {
		written := uint64(0)
		// Find the newest timestamp that is old enough by the shard's elapsed time. Normally the
		// clock samples tell which one that is. But if even the shard's last entry is old enough,
		// use the timestamp of that entry directly. The samples may lack it, because not every
		// entry gets a sample.
		if elapsed-l.broker.elapsed >= age {
			written = l.broker.last.TS
		} else if elapsed >= age {
			written = l.broker.samples.before(elapsed - age)
		}
		ts = min(ts, written)
	}
	wait := min(max(oldest+min(age, maxWindowUS), now)-now, age)
	return ts, time.Duration(min(max(wait, age/sampleSpacing, second), maxWaitUS)) * time.Microsecond
}

// maxWaitUS caps a wait at about 30 years, so that it fits into a time.Duration.
const maxWaitUS = 1e15

// expiryEntry is a scheduled check of a partition.
type expiryEntry struct {
	Stream
	at time.Duration
}

// expiryQueue is a min-heap ordered by time.
type expiryQueue []expiryEntry

func (q expiryQueue) Len() int           { return len(q) }
func (q expiryQueue) Less(i, j int) bool { return q[i].at < q[j].at }
func (q expiryQueue) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *expiryQueue) Push(e any)        { *q = append(*q, e.(expiryEntry)) }
func (q *expiryQueue) Pop() any {
	old := *q
	e := old[len(old)-1]
	*q = old[:len(old)-1]
	return e
}
