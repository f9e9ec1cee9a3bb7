package timesvc

import (
	"cmp"
	"container/heap"
	"time"
)

// Merge orders the messages of several sources (partitions) by timestamp. Ties are ordered by the
// source's name and part. Each source belongs to an origin (its shard). An origin closes a
// timestamp to promise that it will send no further message at or below it. The message with the
// lowest timestamp is released (handed to the caller) when all origins have closed its timestamp,
// or when any message has waited for the maximum delay. A message that arrives after a newer one
// was released is released at once and marked as late.
//
// Merge tracks one message per source, called its head, and stores only its timestamp. The caller
// offers the next message after the head was taken. Before calling Next, the caller must offer a
// head for every source that has messages; otherwise Merge could release a newer message before an
// older one that it was not offered. Merge is not safe for concurrent use, and reads no clock: the
// caller passes times of one monotonic clock.
type Merge struct {
	delay   time.Duration
	byStamp mergeHeap // the sources that have a head, ordered by the head's timestamp
	byAge   mergeHeap // the same sources, ordered by how long the head has waited
	origins map[uint64]*mergeOrigin
	least   uint64 // every origin has closed at least this timestamp
	high    uint64 // largest timestamp released
}

// MergeSource is a sequence of messages with non-decreasing timestamps: a partition.
type MergeSource struct {
	Name string
	Part int

	origin  *mergeOrigin
	ts      uint64
	arrived time.Duration
	place   [2]int // the source's indexes in byStamp and in byAge; -1 if it has no head
}

// mergeOrigin is a shard. Its closed timestamp applies to all its sources.
type mergeOrigin struct {
	id      uint64
	closed  uint64
	sources int
}

// Released is a message that may be sent now.
type Released struct {
	Source *MergeSource
	TS     uint64
	// Late is set if a newer message has already been released.
	Late bool
	// Forced is set if the maximum delay expired before all origins had closed the timestamp.
	Forced bool
}

// NewMerge returns a Merge without sources. delay is the maximum time that a message is held back
// in case an older one still arrives.
func NewMerge(delay time.Duration) *Merge {
	return &Merge{
		delay: delay, origins: make(map[uint64]*mergeOrigin),
		byStamp: mergeHeap{kind: 0, before: func(a, b *MergeSource) bool {
			return cmp.Or(cmp.Compare(a.ts, b.ts), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Part, b.Part)) < 0
		}},
		byAge: mergeHeap{kind: 1, before: func(a, b *MergeSource) bool { return a.arrived < b.arrived }},
	}
}

// Add adds a source that belongs to an origin.
func (m *Merge) Add(origin uint64, name string, part int) *MergeSource {
	o := m.origins[origin]
	if o == nil {
		o = &mergeOrigin{id: origin}
		m.origins[origin] = o
		m.least = 0
	}
	o.sources++
	return &MergeSource{Name: name, Part: part, origin: o, place: [2]int{-1, -1}}
}

// Remove removes a source and discards its head. If it was the last source of its origin, the
// origin is removed too.
func (m *Merge) Remove(s *MergeSource) {
	if s.Waiting() {
		m.take(s)
	}
	if s.origin.sources--; s.origin.sources == 0 {
		delete(m.origins, s.origin.id)
	}
}

// Waiting reports whether the source has a head.
func (s *MergeSource) Waiting() bool { return s.place[0] >= 0 }

// Offer sets the head of a source: the timestamp of its next message, and when that message
// arrived.
func (m *Merge) Offer(s *MergeSource, ts uint64, arrived time.Duration) {
	if s.Waiting() {
		panic("timesvc: a merge is offered a second head")
	}
	s.ts, s.arrived = ts, arrived
	heap.Push(&m.byStamp, s)
	heap.Push(&m.byAge, s)
}

// SetClosed sets an origin's closed timestamp: all of its messages with timestamps up to ts
// have arrived.
func (m *Merge) SetClosed(origin, ts uint64) {
	if o := m.origins[origin]; o != nil {
		o.closed = max(o.closed, ts)
	}
}

// Origins calls f with each origin.
func (m *Merge) Origins(f func(origin uint64)) {
	for id := range m.origins {
		f(id)
	}
}

// Next takes the next message that may be released now. ok is false if there is none.
func (m *Merge) Next(now time.Duration) (Released, bool) {
	if m.byStamp.Len() == 0 {
		return Released{}, false
	}
	first := m.byStamp.items[0]
	r := Released{Source: first, TS: first.ts, Late: first.ts < m.high}
	if !r.Late && !m.closed(r.TS) {
		// Until gives the deadline of the message that has waited longest, which may be a different
		// message than r. But r has the lowest timestamp, so no other message can leave before it.
		// Therefore r is released when that deadline passes.
		if until, _ := m.Until(); now < until {
			return Released{}, false
		}
		r.Forced = true
	}
	m.take(first)
	m.high = max(m.high, r.TS)
	return r, true
}

// Until returns the time at which the longest-waiting message reaches the maximum delay. ok is
// false if no message is waiting.
func (m *Merge) Until() (time.Duration, bool) {
	if m.byAge.Len() == 0 {
		return 0, false
	}
	return m.byAge.items[0].arrived + m.delay, true
}

// Missing calls f with each origin that has not closed the timestamp ts of the next message.
func (m *Merge) Missing(f func(origin, closed, ts uint64)) {
	if m.byStamp.Len() == 0 {
		return
	}
	ts := m.byStamp.items[0].ts
	m.Behind(ts, func(origin, closed uint64) { f(origin, closed, ts) })
}

// Behind calls f with each origin whose closed timestamp is below ts.
func (m *Merge) Behind(ts uint64, f func(origin, closed uint64)) {
	for id, o := range m.origins {
		if o.closed < ts {
			f(id, o.closed)
		}
	}
}

// closed reports whether all origins have closed ts.
func (m *Merge) closed(ts uint64) bool {
	if ts <= m.least {
		return true
	}
	least := ^uint64(0)
	for _, o := range m.origins {
		least = min(least, o.closed)
	}
	m.least = least
	return ts <= least
}

func (m *Merge) take(s *MergeSource) {
	heap.Remove(&m.byStamp, s.place[0])
	heap.Remove(&m.byAge, s.place[1])
}

// mergeHeap is a heap of sources that have a head.
type mergeHeap struct {
	items  []*MergeSource
	kind   int // which element of MergeSource.place holds a source's index in this heap
	before func(a, b *MergeSource) bool
}

// Len implements heap.Interface, as do the next four methods.
func (h *mergeHeap) Len() int { return len(h.items) }

// Less compares two sources.
func (h *mergeHeap) Less(i, j int) bool { return h.before(h.items[i], h.items[j]) }

// Swap swaps two sources.
func (h *mergeHeap) Swap(i, j int) {
	h.items[i], h.items[j] = h.items[j], h.items[i]
	h.items[i].place[h.kind], h.items[j].place[h.kind] = i, j
}

// Push adds a source at the end.
func (h *mergeHeap) Push(x any) {
	s := x.(*MergeSource)
	s.place[h.kind] = len(h.items)
	h.items = append(h.items, s)
}

// Pop removes the last source.
func (h *mergeHeap) Pop() any {
	n := len(h.items) - 1
	s := h.items[n]
	h.items[n] = nil
	h.items = h.items[:n]
	s.place[h.kind] = -1
	return s
}
