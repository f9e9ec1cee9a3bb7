package timesvc

import (
	"sync"
	"time"
)

// System reads the machine's clocks. Tests can distort them with a Skew.
type System struct {
	start time.Time     // the moment from which Mono counts; includes Go's monotonic clock reading
	raw   time.Duration // the value of readRaw at the same moment
	skew  Skew

	mu     sync.Mutex    // guards the fields below; no other lock is taken while it is held
	asleep time.Duration // total time for which the machine has been suspended
	epoch  uint32
	// wall is the wall clock minus the monotonic clock. It is updated whenever that difference has
	// changed by minSuspend or more.
	wall time.Duration
	// bootAhead is the boot clock minus the monotonic clock, as measured at the start or after the
	// last suspension. It may be slightly too large, but never too small. The kernel's boot clock
	// keeps running while the machine is suspended; the monotonic clock does not.
	bootAhead time.Duration
}

// NewSystem returns a clock that starts now.
func NewSystem(skew Skew) *System {
	s := &System{start: time.Now(), raw: readRaw(), skew: skew}
	s.bootAhead = s.awake()
	s.bootAhead += readBoot() // read last, so that a delay can only make bootAhead too large
	s.wall = time.Duration(s.start.UnixNano())
	return s
}

// awake returns the monotonic time since the start, negated. So readBoot() + awake() is the boot
// clock minus the monotonic clock, which grows only while the machine is suspended.
func (s *System) awake() time.Duration { return -time.Since(s.start) }

// minSuspend is the shortest suspension that is detected. A smaller difference between the kernel's
// clocks may be noise.
const minSuspend = 5 * time.Millisecond

// Raw implements Clock.
func (s *System) Raw() (elapsed time.Duration, epoch uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checkSuspendLocked()
	return s.elapsed(readRaw()) + s.asleep, s.epoch
}

// checkSuspendLocked detects whether the machine was suspended. The monotonic clock stops during a
// suspension, so the wall clock moves relative to it. Setting the wall clock has the same effect,
// and the boot clock tells the two cases apart. Reading the boot clock is a system call, so it is
// done only after the wall clock has moved.
func (s *System) checkSuspendLocked() {
	now := time.Now()
	wall := time.Duration(now.UnixNano()) - now.Sub(s.start)
	if (wall - s.wall).Abs() < minSuspend {
		return
	}
	s.wall = wall
	// Read the boot clock before the monotonic clock (in awake). If the goroutine is delayed between
	// the two reads, slept is then too small rather than too large, so the delay is not mistaken for
	// a suspension.
	boot := readBoot()
	if slept := boot + s.awake() - s.bootAhead; slept > minSuspend {
		most := s.awake()
		s.bootAhead = readBoot() + most
		s.asleep += slept
		s.epoch++
	}
}

// at converts a recent reading of the raw clock to the value that Raw would have returned at that
// moment.
func (s *System) at(raw time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.elapsed(raw) + s.asleep
}

// elapsed converts a reading of the raw clock to the time since the start, including the drift of
// s.skew.
func (s *System) elapsed(raw time.Duration) time.Duration { return s.skew.Local(raw - s.raw) }

// Skew returns the skew that was passed to NewSystem.
func (s *System) Skew() Skew { return s.skew }

// Now implements Clock.
func (s *System) Now() time.Time {
	now := time.Now()
	if s.skew.IsZero() {
		return now
	}
	elapsed := now.Sub(s.start)
	// Round removes the monotonic reading, which does not follow the skew.
	return now.Round(0).Add(s.skew.Shift + s.skew.Local(elapsed) - elapsed + s.skew.strobe(elapsed))
}

// Mono implements Clock.
func (s *System) Mono() time.Duration { return s.skew.Local(time.Since(s.start)) }

// NewTimer implements Clock.
func (s *System) NewTimer(d time.Duration) Timer {
	return systemTimer{time.NewTimer(s.skew.Real(d)), s.skew}
}

// NewTicker implements Clock.
func (s *System) NewTicker(d time.Duration) Ticker {
	return systemTicker{time.NewTicker(s.skew.Real(d)), s.skew}
}

// AfterFunc implements Clock.
func (s *System) AfterFunc(d time.Duration, f func()) Timer {
	return systemTimer{time.AfterFunc(s.skew.Real(d), f), s.skew}
}

type systemTimer struct {
	t    *time.Timer
	skew Skew
}

func (t systemTimer) C() <-chan time.Time        { return t.t.C }
func (t systemTimer) Stop() bool                 { return t.t.Stop() }
func (t systemTimer) Reset(d time.Duration) bool { return t.t.Reset(t.skew.Real(d)) }

type systemTicker struct {
	t    *time.Ticker
	skew Skew
}

func (t systemTicker) C() <-chan time.Time   { return t.t.C }
func (t systemTicker) Stop()                 { t.t.Stop() }
func (t systemTicker) Reset(d time.Duration) { t.t.Reset(t.skew.Real(d)) }

// Deadline returns the time d from now, for a connection's SetDeadline. Deadlines use the operating
// system's clock even if the node has a test clock.
func Deadline(d time.Duration) time.Time { return time.Now().Add(d) }
