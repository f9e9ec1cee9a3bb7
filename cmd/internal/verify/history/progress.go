package history

import (
	"slices"
	"time"
)

// StuckAfter is the time within which every client must progress after the faults have healed.
const StuckAfter = 30 * time.Second

// waiting returns the clients that did not progress within StuckAfter of the healing.
//
// An operation counts only if it started after the healing, because the response to an earlier one
// may have been on its way. For the same reason, a Subscriber or Group must get a message that was
// published after the healing. A Group must also commit.
func (r *Record) waiting() []int {
	inTime := func(s Span) bool { return s.Start >= r.Healed && s.End <= r.Healed+StuckAfter }
	done := make([]bool, len(r.Clients))
	fresh := map[Key]bool{}
	for _, p := range slices.Backward(r.Publishes) {
		if p.Start < r.Healed {
			break
		}
		if p.Outcome == Acknowledged && inTime(p.Span) {
			done[p.Client] = true
		}
		if !p.Again {
			fresh[p.Key] = true
		}
	}
	for _, read := range r.Reads {
		done[read.Client] = done[read.Client] || inTime(read.Span)
	}
	committed := make([]bool, len(r.Clients))
	for _, c := range r.Commits {
		committed[c.Client] = committed[c.Client] || c.Outcome == Acknowledged && inTime(c.Span)
	}
	for _, d := range slices.Backward(r.Deliveries) {
		if d.At < r.Healed {
			break
		}
		role := r.Clients[d.Client].Role
		if (role == Subscriber || role == Group && committed[d.Client]) && inTime(Span{d.At, d.At}) && d.Damage == "" && fresh[d.Key] {
			done[d.Client] = true
		}
	}
	var waiting []int
	for i, c := range r.Clients {
		if c.Role == Cleaner {
			done[i] = slices.ContainsFunc(r.Table.Replays, func(p Replay) bool { return inTime(p.Span) && r.Table.cleanedSince(&p, r.Healed) })
		}
		if !done[i] && !c.Occasional {
			waiting = append(waiting, i)
		}
	}
	return waiting
}
