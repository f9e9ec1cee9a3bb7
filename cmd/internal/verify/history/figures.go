package history

import (
	"slices"
	"time"
)

func count(r *Record, all messages, final []*Log) Counts {
	n := Counts{Reads: len(r.Reads), Deliveries: len(r.Deliveries)}
	byOutcome := [...]*int{Unknown: &n.Unknown, Acknowledged: &n.Acknowledged, Refused: &n.Refused}
	for _, list := range all {
		for _, s := range list {
			if s.first != nil {
				*byOutcome[s.outcome]++
			}
		}
	}
	for i := range r.Publishes {
		if p := &r.Publishes[i]; p.Outcome == Acknowledged && p.Receipt.Duplicate {
			n.Suppressed++
		}
	}
	for _, l := range final {
		if l != nil {
			n.Stored += len(l.Messages)
		}
	}
	for _, c := range r.Commits {
		if c.Outcome == Acknowledged {
			n.Commits++
		}
	}
	for _, f := range r.Faults {
		if f.Effective {
			n.Faults++
		}
	}
	leaders := map[int]string{}
	for _, l := range r.Leaders {
		if l.Node == "" {
			continue
		}
		if previous, ok := leaders[l.Partition]; ok && previous != l.Node {
			n.LeaderChanges++
		}
		leaders[l.Partition] = l.Node
	}
	return n
}

// pauses returns Result.Pauses. It looks at each partition alone, because the others continue
// while one has no leader.
func pauses(r *Record) []time.Duration {
	longest := make([]time.Duration, len(r.Faults))
	acks := map[int][]time.Duration{}
	var stopped time.Duration // when the publishers stopped
	for i := range r.Publishes {
		p := &r.Publishes[i]
		if stopped = max(stopped, p.Start, p.End); p.Outcome == Acknowledged {
			acks[p.Receipt.Partition] = append(acks[p.Receipt.Partition], p.End)
		}
	}
	for _, times := range acks {
		times = append(times, 0, stopped)
		slices.Sort(times)
		for i, f := range r.Faults {
			from, _ := slices.BinarySearch(times, f.Start)
			for j := max(from, 1); j < len(times) && times[j-1] <= f.End; j++ {
				longest[i] = max(longest[i], times[j]-times[j-1])
			}
		}
	}
	return longest
}
