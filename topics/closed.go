package topics

import (
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/timesvc"
)

// ClosedTimestamp is a leader's statement that its log gets no further entry with a
// timestamp at or below TS in this term. It is valid for replicas that have applied all
// entries up to the timestamp After, the last one that the leader had assigned. Leaders of
// other terms are not bound by it.
type ClosedTimestamp struct{ Term, After, TS uint64 }

// Check returns an error if c is too far ahead of now, the reference time, and of last, the
// group's last known timestamp. The next leader assigns timestamps above the ones
// that it has received, so one in the distant future would move them there permanently.
func (c ClosedTimestamp) Check(now int64, last uint64) error {
	if limit := max(uint64(max(now, 0)), last) + clocksApartUS; c.TS > limit {
		return malformed("a closed timestamp of %d, more than a day ahead of %d", c.TS, limit-clocksApartUS)
	}
	return nil
}

// CloseTimestamp closes all timestamps before the reference time. This delays no entry,
// because later ones get higher timestamps anyway. ok is false if this node does not lead,
// has not applied all entries of earlier terms, or is not synchronised: the next leader would
// have to continue above a wrong time.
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
	closed := max(l.given, l.stamper.Last(), now-1) // the next entry may still get now
	l.stamper.Observe(timesvc.Stamp{TS: closed})
	c = ClosedTimestamp{Term: l.term, After: uint64(l.given), TS: uint64(closed)}
	if planted.Bug == planted.ClosedUnbound {
		c.After = l.o.Machine.LastStamp().TS
	}
	return c, true
}

// Above makes this node assign timestamps above ts while it leads in this term. It is not
// required, but it keeps the closed timestamps of earlier leaders valid, as far as this node
// knows them.
func (l *Leader) Above(ts uint64) {
	if l.term != 0 {
		l.stamper.Observe(timesvc.Stamp{TS: int64(ts)})
	}
}
