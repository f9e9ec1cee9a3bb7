package topics

import (
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/timesvc"
)

// ClosedTimestamp is a leader's promise to assign no further timestamp at or below TS in this term.
// The field After is the last timestamp that the leader had assigned when it made the promise. A
// replica may rely on the promise once it has applied all entries up to that timestamp. The promise
// does not bind leaders of other terms.
type ClosedTimestamp struct{ Term, After, TS uint64 }

// Check returns an error if c is too far ahead of both now (the reference time) and last (the
// group's last known timestamp). The check is needed because a new leader assigns only timestamps
// above the closed timestamps that it has received. One bogus value would therefore move all later
// timestamps of the group into the future.
func (c ClosedTimestamp) Check(now int64, last uint64) error {
	if limit := max(uint64(max(now, 0)), last) + clocksApartUS; c.TS > limit {
		return malformed("a closed timestamp of %d, more than a day ahead of %d", c.TS, limit-clocksApartUS)
	}
	return nil
}

// CloseTimestamp promises that all further timestamps from this leader will be at or after the
// current reference time. This promise is easy to keep, because later entries would get such
// timestamps anyway.
//
// ok is false if this node is not the leader, or has not applied all entries of earlier terms. It
// is also false if the clock is not synchronised: the clock could be far ahead, and the next leader
// would have to assign timestamps above it.
func (l *Leader) CloseTimestamp() (c ClosedTimestamp, ok bool) {
	if l.term == 0 {
		return ClosedTimestamp{}, false
	}
	if _, term := l.o.Machine.Applied(); term != l.term {
		return ClosedTimestamp{}, false
	}
	now, eps := l.o.Reference()
	if eps < 0 && planted.Bug != planted.ClosedUnsynchronised {
		return ClosedTimestamp{}, false
	}
	l.given = max(l.given, int64(l.o.Machine.LastStamp().TS))
	closed := max(l.given, l.stamper.Last(), now-1) // the next entry may still be stamped with now
	l.stamper.Observe(timesvc.Stamp{TS: closed})
	c = ClosedTimestamp{Term: l.term, After: uint64(l.given), TS: uint64(closed)}
	if planted.Bug == planted.ClosedUnbound {
		c.After = l.o.Machine.LastStamp().TS
	}
	return c, true
}

// Above makes this node assign only timestamps greater than ts for the rest of its term as leader.
// A new leader calls it with the closed timestamps that it has received from earlier leaders.
// Correctness does not depend on this, because a closed timestamp is valid only for the term in
// which it was issued.
func (l *Leader) Above(ts uint64) {
	if l.term != 0 {
		l.stamper.Observe(timesvc.Stamp{TS: int64(ts)})
	}
}
