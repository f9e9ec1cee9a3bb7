package timesvc

import "time"

// SteerPPM is the maximum rate, in parts per million, at which a node's clock is steered towards
// the machine's wall clock. Two nodes may be steered in opposite directions, which increases the
// drift between their clocks by at most 2*SteerPPM. The total drift must stay within RhoPPM, so
// their oscillators may differ by at most RhoPPM - 2*SteerPPM.
const SteerPPM = 100

const (
	steerEvery = int64(time.Second)     // minimum time between two changes of the rate
	steerFor   = int64(4 * time.Second) // steering stops if the wall clock was not read for this time
	steerOver  = 8                      // the rate is chosen to remove the difference in this many seconds

	lookEvery = int64(50 * time.Millisecond) // minimum time between two readings of the wall clock
	stepped   = int64(time.Millisecond)      // the wall clock has jumped if it moved this much more than drift can explain
	calm      = int64(10 * time.Second)      // steering pauses for this time after the wall clock has jumped
)

// steering computes a correction that moves a node's clock gradually towards the machine's wall
// clock. The node's clock is the raw clock (Clock.Raw) plus this correction. The raw clock never
// jumps, but its oscillator may gain or lose up to about 2 s a day, and a time daemon corrects only
// the wall clock. If the wall clock jumps, steering pauses until 10 s (the constant calm) have
// passed without a further jump.
//
// It is not safe for concurrent use. Times are nanoseconds of the raw clock.
type steering struct {
	now, before leg   // the period with the current rate, and the period before it
	looked      int64 // when the wall clock was last read
	ahead       int64 // wall clock minus raw clock at that reading
	since       int64 // when the wall clock last jumped
}

// leg is a period with a constant steering rate. from is its start time, and moved is the
// correction at that time.
type leg struct {
	from, moved int64
	ppb         int64 // the steering rate, in parts per billion
}

func (l leg) at(t int64) int64 {
	return l.moved + min(max(t-l.from, 0), steerFor)*l.ppb/int64(time.Second)
}

// at returns the correction at time t, which may be slightly in the past.
func (s *steering) at(t int64) int64 {
	if t < s.now.from {
		return s.before.at(t)
	}
	return s.now.at(t)
}

// due reports whether it is time to read the wall clock again.
func (s *steering) due(t int64) bool { return t-s.looked >= lookEvery }

// look records a reading of the wall clock: ahead is the wall clock minus the raw clock at time t.
// t must not decrease between calls.
func (s *steering) look(t, ahead int64) {
	if moved := ahead - s.ahead; max(moved, -moved) > stepped+rho(t-s.looked) {
		s.since = t
	}
	s.looked, s.ahead = t, ahead
	if t-s.now.from < steerEvery {
		return
	}
	next := leg{from: t, moved: s.now.at(t)}
	if t-s.since >= calm {
		next.ppb = min(max((ahead-next.moved)/steerOver, -SteerPPM*1000), SteerPPM*1000)
	}
	s.before, s.now = s.now, next
}
