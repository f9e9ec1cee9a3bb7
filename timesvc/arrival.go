package timesvc

import (
	"syscall"
	"time"
)

// Arrivals determines when packets arrived on a socket: from the kernel's receive timestamp if
// available, otherwise from the time when they were read. On a busy machine the kernel's timestamp
// is more accurate, because the reader may be scheduled late. Only the goroutine that reads the
// socket may use an Arrivals.
type Arrivals struct {
	clock  Clock
	system *System // nil if kernel timestamps are not available
	before pair
	last   time.Duration // arrival time of the previous packet; the next one cannot have arrived earlier
}

// ArrivalBytes is a sufficient buffer size for the control message with a packet's timestamp.
const ArrivalBytes = 64

// NewArrivals enables kernel timestamps on socket, if the system supports them. Without a
// socket, or with a clock other than System, packets get the time when they were read.
func NewArrivals(clock Clock, socket syscall.RawConn) *Arrivals {
	a := &Arrivals{clock: clock}
	if s, ok := clock.(*System); ok && socket != nil && stampArrivals(socket) == nil {
		a.system = s
		a.before, _ = s.pair()
	}
	return a
}

// maxClockShift is how much the difference between the wall clock and the raw clock may change from
// one packet to the next. After a larger change, the packet's kernel timestamp is ignored.
const maxClockShift = time.Microsecond

// At returns the arrival time, on Clock.Raw, of the packet that was just read together with
// the control message oob.
func (a *Arrivals) At(oob []byte) time.Duration {
	now, _ := a.clock.Raw()
	if a.system != nil {
		if at, ok := a.stamped(oob); ok && at <= now && at >= a.last-maxClockShift {
			now = at
		}
	}
	a.last = now
	return now
}

// stamped converts the kernel's timestamp in oob to a time on Clock.Raw. ok is false if oob has no
// timestamp, or if reading the clocks took too long for an exact conversion. It is also false if
// the wall clock was set since the previous packet, because the timestamp is a reading of the wall
// clock.
func (a *Arrivals) stamped(oob []byte) (at time.Duration, ok bool) {
	stamp, stamped := arrivalStamp(oob)
	after, narrow := a.system.pair()
	before := a.before
	a.before = after
	if !stamped || !narrow || (after.ahead()-before.ahead()).Abs() > maxClockShift+(after.width+before.width)/2 {
		return 0, false
	}
	return a.system.at(after.raw - (after.wall - a.system.strobed(stamp, after))), true
}

// pair holds readings of two clocks at the same moment. raw is the machine's raw clock, without the
// error that a test may simulate (see Skew). wall is the wall clock, as the time since 1970. width
// is how long the reading took.
type pair struct{ raw, wall, width time.Duration }

func (p pair) ahead() time.Duration { return p.wall - p.raw }

// pair reads both clocks as close together as possible, in up to three attempts. narrow is true if
// an attempt took at most 2 µs, so that the two readings count as simultaneous.
func (s *System) pair() (p pair, narrow bool) {
	for range 3 {
		first := readRaw()
		wall := time.Duration(time.Now().UnixNano())
		p = pair{width: readRaw() - first, wall: wall}
		p.raw = first + p.width/2
		p.wall += s.skew.strobe(p.raw - s.raw)
		if p.width <= 2*time.Microsecond {
			return p, true
		}
	}
	return p, false
}

// strobed adds to a kernel timestamp the shift that the simulated wall clock had at that time. The
// shift is zero unless a test makes the wall clock jump back and forth (see Skew.Strobe).
func (s *System) strobed(stamp time.Duration, now pair) time.Duration {
	if s.skew.Strobe == 0 {
		return stamp
	}
	wall := now.wall - s.skew.strobe(now.raw-s.raw)
	return stamp + s.skew.strobe(now.raw-(wall-stamp)-s.raw)
}
