package topics

import (
	"container/heap"
	"fmt"
	"slices"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
)

// Expiry finds the messages of a shard that its topics' retention does not keep, and has the
// Leader remove them. It looks only at partitions that have changed, and at those whose oldest
// message may have expired. Every replica has one, so that a new leader can continue at once.
//
// It is for one goroutine. It takes the shard's lock for each partition, and reads the log
// without it.
type Expiry struct {
	reader   *Reader
	leader   *Leader
	defaults Retention
	term     uint64   // of the Leader at the last Run
	changed  []Stream // partitions to look at
	// due has the time at which to look at a partition again, by a clock that is never adjusted.
	// queue has the same in order, and entries that no longer apply.
	due   map[Stream]time.Duration
	queue expiryQueue
}

// NewExpiry returns the Expiry of a shard. defaults apply to topics without own limits.
func NewExpiry(r *Reader, l *Leader, defaults Retention) *Expiry {
	return &Expiry{reader: r, leader: l, defaults: defaults, due: map[Stream]time.Duration{}}
}

const (
	// lookAgain is the time after which a partition is looked at again if it has expired messages:
	// this node may not lead the shard, or the command may be lost.
	lookAgain = time.Minute
	// maxScanned limits the number of batches that are removed from a partition at once.
	maxScanned = 1 << 20
	// locatedAtOnce is the number of positions that are looked up at once. Each lookup takes longer if
	// the log has many files.
	locatedAtOnce = 1024
	// retentionSlack determines the size of the steps in which messages are removed: a partition
	// may exceed its limits by a retentionSlack-th.
	retentionSlack = 16
)

// Changed has the next Run look at a partition, because its topic's settings have changed.
func (x *Expiry) Changed(s Stream) { x.changed = append(x.changed, s) }

// Run looks at the partitions for which it is time; now is the time of a clock that is never
// adjusted. It reports whether the Leader has something to write. An error concerns some
// partitions, which are looked at again later.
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
		c, lerr := x.look(s, x.keep(s), now)
		if lerr != nil {
			err = fmt.Errorf("find expired messages: %w", lerr) // the others are not affected
		}
		if c.First > c.From {
			cuts = append(cuts, c)
		}
	}
	x.reader.mu.Lock()
	defer x.reader.mu.Unlock()
	return x.leader.trim(x.current(cuts), len(x.due) > 0), err
}

// keep returns the limits of a partition, zero if there are none.
func (x *Expiry) keep(s Stream) Retention {
	t, ok := x.leader.o.View.Topic(s.UID)
	if !ok {
		return Retention{}
	}
	return t.Spec.Retention.Or(x.defaults)
}

// current removes the cuts of partitions whose limits have changed since. The shard has confirmed
// the change only if this node's copy of the catalogue has it. It is called under the shard's lock.
func (x *Expiry) current(cuts []Cut) []Cut {
	behind := x.leader.o.View.Version() < x.reader.broker.seen
	return slices.DeleteFunc(cuts, func(c Cut) bool {
		if !behind && x.keep(c.Stream) == c.keep {
			return false
		}
		x.changed = append(x.changed, c.Stream)
		return true
	})
}

// look returns the cut that removes a partition's expired messages, if this node leads the
// shard. Otherwise the cut is empty.
func (x *Expiry) look(s Stream, keep Retention, now time.Duration) (Cut, error) {
	if keep == (Retention{}) {
		delete(x.due, s)
		return Cut{}, nil
	}
	x.reader.mu.Lock()
	e, leads := x.reader.broker.Extent(s), x.leader.term != 0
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

// again looks at a partition again at a time, or earlier.
func (x *Expiry) again(s Stream, at time.Duration) {
	if due, ok := x.due[s]; !ok || at < due {
		x.due[s] = at
		heap.Push(&x.queue, expiryEntry{s, at})
	}
}

// cut returns the cut after the last batch that is not kept. Messages with timestamps up to
// expired are too old.
func (x *Expiry) cut(s Stream, e Extent, keep Retention, expired uint64) (Cut, error) {
	c := Cut{Stream: s, From: e.First, First: e.First, keep: keep}
	above := func(n, limit uint64) bool { return limit > 0 && n >= limit }
	for scanned := 0; c.First < e.Next; {
		found, _, _, err := x.reader.locate(s, c.First, locatedAtOnce)
		if err != nil {
			return Cut{}, err
		}
		if len(found) == 0 || found[0].Base != c.First {
			return Cut{}, nil // trimmed or deleted in the meantime
		}
		for i := range found {
			b := &found[i]
			if b.Base >= e.Next {
				break
			}
			next := b.Base + uint64(b.Count)
			if scanned++; scanned > maxScanned || b.TS > expired && !above(e.Bytes-c.Bytes-uint64(b.Len), keep.Bytes) && !above(e.Next-next, keep.Messages) {
				c.Oldest = b.TS
				return c, nil
			}
			c.First, c.Bytes = next, c.Bytes+uint64(b.Len)
		}
	}
	return c, nil
}

// trim adds cuts to the next entry, and reports whether there is one to write. ages is set if
// messages of the shard expire by age.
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

// expired returns the highest timestamp of messages that are older than age, by both the
// timestamps and the time that has passed in the shard; 0 if age is 0. left is the approximate
// time until the message with the timestamp oldest expires.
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
		if elapsed-l.broker.elapsed >= age { // the last entry may have no sample
			written = l.broker.last.TS
		} else if elapsed >= age {
			written = l.broker.samples.before(elapsed - age)
		}
		ts = min(ts, written)
	}
	wait := min(max(oldest+min(age, maxWindowUS), now)-now, age)
	return ts, time.Duration(min(max(wait, age/sampleSpacing, second), maxWaitUS)) * time.Microsecond
}

// maxWaitUS prevents an overflow of a time.Duration: 30 years.
const maxWaitUS = 1e15

// expiryEntry is a partition to look at.
type expiryEntry struct {
	Stream
	at time.Duration
}

// expiryQueue is a heap.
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
