package clean

import (
	"container/heap"
	"iter"
	"time"
)

// alarms holds the partitions that wait for a time, as a min-heap.
type alarms []*partition

// alarm is a partition's entry in alarms.
type alarm struct {
	at    time.Duration
	place int // the index plus 1, or 0 if the alarm is not set
}

func (a *alarms) set(p *partition, at time.Duration) {
	a.remove(p)
	p.alarm.at = at
	heap.Push(a, p)
}

func (a *alarms) remove(p *partition) {
	if p.alarm.place > 0 {
		heap.Remove(a, p.alarm.place-1)
	}
}

// until removes and yields the partitions whose time has come.
func (a *alarms) until(now time.Duration) iter.Seq[*partition] {
	return func(yield func(*partition) bool) {
		for len(*a) > 0 && (*a)[0].alarm.at <= now && yield(heap.Pop(a).(*partition)) {
		}
	}
}

func (a alarms) Len() int           { return len(a) }
func (a alarms) Less(i, j int) bool { return a[i].alarm.at < a[j].alarm.at }

func (a alarms) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].alarm.place, a[j].alarm.place = i+1, j+1
}

func (a *alarms) Push(p any) {
	*a = append(*a, p.(*partition))
	p.(*partition).alarm.place = len(*a)
}

func (a *alarms) Pop() any {
	last := len(*a) - 1
	p := (*a)[last]
	(*a)[last], *a, p.alarm = nil, (*a)[:last], alarm{}
	return p
}
