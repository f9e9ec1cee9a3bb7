package timesvc

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"time"
)

// Kernel reports whether arrival times come from the kernel's timestamps.
//
// Deprecated: At works with and without them.
func (a *Arrivals) Kernel() bool { return a.system != nil }

// Promise sets an origin's closed timestamp.
//
// Deprecated: Use SetClosed.
func (m *Merge) Promise(origin, ts uint64) { m.SetClosed(origin, ts) }

// NextQuestion returns the time until the next request is due.
//
// Deprecated: Use NextRequest.
func (r *Reference) NextQuestion() time.Duration { return r.NextRequest() }

// Question returns a request that is due.
//
// Deprecated: Use Request.
func (r *Reference) Question(dst []byte) (to uint64, packet []byte, ok bool) { return r.Request(dst) }

// RawName returns the name of the clock that Raw reads.
//
// Deprecated: The name depends only on runtime.GOOS.
func (s *System) RawName() string {
	if runtime.GOOS == "linux" {
		return "CLOCK_MONOTONIC_RAW"
	}
	return "the monotonic clock"
}

// Virtual is a simulated time that moves only in Advance. Timers fire in the order of their due
// times, and then in the order in which they were set. Methods may be called concurrently, but only
// one goroutine may call Advance.
//
// Deprecated: Use testing/synctest for timers, and timesvctest.Virtual for clocks that are wrong.
type Virtual struct {
	start time.Time

	mu      sync.Mutex // also guards the clocks and the timers
	now     time.Duration
	pending []*virtualTimer // in the order in which they were set
}

// NewVirtual returns a simulated time that starts at start.
//
// Deprecated: See Virtual.
func NewVirtual(start time.Time) *Virtual { return &Virtual{start: start.Round(0)} }

// Elapsed returns the true time since the start.
func (v *Virtual) Elapsed() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.now
}

// Next returns the time until the next timer fires; ok is false if none is set.
func (v *Virtual) Next() (d time.Duration, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if t := v.firstLocked(); t != nil {
		return max(0, t.dueLocked()-v.now), true
	}
	return 0, false
}

// Advance advances the time by d and fires the timers that become due, each at its due time. It
// calls the functions of AfterFunc itself.
func (v *Virtual) Advance(d time.Duration) {
	v.mu.Lock()
	end := v.now + d
	for t := v.firstLocked(); t != nil && t.dueLocked() <= end; t = v.firstLocked() {
		v.now = max(v.now, t.dueLocked())
		t.fireLocked()
		if t.f != nil {
			v.mu.Unlock()
			t.f()
			v.mu.Lock()
		}
	}
	v.now = max(v.now, end)
	v.mu.Unlock()
}

func (v *Virtual) firstLocked() *virtualTimer {
	if len(v.pending) == 0 {
		return nil
	}
	return slices.MinFunc(v.pending, func(a, b *virtualTimer) int { return cmp.Compare(a.dueLocked(), b.dueLocked()) })
}

// Node returns a new clock with the given skew.
func (v *Virtual) Node(skew Skew) *VirtualClock {
	now := v.Elapsed()
	return &VirtualClock{v: v, skew: skew, born: now, since: now}
}

// VirtualClock is one node's Clock, driven by a Virtual.
//
// Deprecated: See Virtual.
type VirtualClock struct {
	v    *Virtual
	skew Skew
	born time.Duration // true time at which the clock was created
	// The drift last changed at the true time since, when Mono was base.
	since, base time.Duration
}

// Now implements Clock.
func (c *VirtualClock) Now() time.Time {
	c.v.mu.Lock()
	defer c.v.mu.Unlock()
	return c.nowLocked()
}

// Mono implements Clock.
func (c *VirtualClock) Mono() time.Duration {
	c.v.mu.Lock()
	defer c.v.mu.Unlock()
	return c.monoLocked()
}

// Raw implements Clock. A simulated machine is never suspended.
func (c *VirtualClock) Raw() (time.Duration, uint32) { return c.Mono(), 0 }

// Step moves the wall clock by d. The monotonic clock and timers are not affected.
func (c *VirtualClock) Step(d time.Duration) {
	c.v.mu.Lock()
	defer c.v.mu.Unlock()
	c.skew.Shift += d
}

// SetDrift changes the rate of the clock, also for its pending timers.
func (c *VirtualClock) SetDrift(ppm int64) {
	c.v.mu.Lock()
	defer c.v.mu.Unlock()
	c.base, c.since = c.monoLocked(), c.v.now
	c.skew.DriftPPM = ppm
}

// NewTimer implements Clock.
func (c *VirtualClock) NewTimer(d time.Duration) Timer {
	t := &virtualTimer{clock: c, c: make(chan time.Time, 1)}
	t.Reset(d)
	return t
}

// NewTicker implements Clock.
func (c *VirtualClock) NewTicker(d time.Duration) Ticker {
	t := virtualTicker{&virtualTimer{clock: c, c: make(chan time.Time, 1), repeats: true}}
	t.Reset(d)
	return t
}

// AfterFunc implements Clock.
func (c *VirtualClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &virtualTimer{clock: c, f: f}
	t.Reset(d)
	return t
}

func (c *VirtualClock) nowLocked() time.Time {
	return c.v.start.Add(c.born + c.skew.Shift + c.monoLocked())
}

func (c *VirtualClock) monoLocked() time.Duration { return c.base + c.skew.Local(c.v.now-c.since) }

type virtualTimer struct {
	clock   *VirtualClock
	c       chan time.Time // nil if f is set
	f       func()
	repeats bool
	period  time.Duration
	at      time.Duration // when the timer is due, on the clock's Mono
}

func (t *virtualTimer) C() <-chan time.Time { return t.c }

func (t *virtualTimer) Stop() bool {
	t.clock.v.mu.Lock()
	defer t.clock.v.mu.Unlock()
	return t.stopLocked()
}

func (t *virtualTimer) Reset(d time.Duration) bool {
	t.clock.v.mu.Lock()
	defer t.clock.v.mu.Unlock()
	active := t.stopLocked()
	t.period = max(d, 0)
	t.addLocked()
	return active
}

// dueLocked returns the true time at which the timer fires.
func (t *virtualTimer) dueLocked() time.Duration {
	return t.clock.since + t.clock.skew.Real(t.at-t.clock.base)
}

func (t *virtualTimer) fireLocked() {
	t.removeLocked()
	if t.repeats {
		t.addLocked()
	}
	select {
	case t.c <- t.clock.nowLocked():
	default:
	}
}

func (t *virtualTimer) stopLocked() bool {
	select {
	case <-t.c:
	default:
	}
	return t.removeLocked()
}

func (t *virtualTimer) addLocked() {
	t.at = t.clock.monoLocked() + t.period
	t.clock.v.pending = append(t.clock.v.pending, t)
}

func (t *virtualTimer) removeLocked() bool {
	v := t.clock.v
	i := slices.Index(v.pending, t)
	if i >= 0 {
		v.pending = slices.Delete(v.pending, i, i+1)
	}
	return i >= 0
}

type virtualTicker struct{ *virtualTimer }

func (t virtualTicker) Stop() { t.virtualTimer.Stop() }

func (t virtualTicker) Reset(d time.Duration) {
	if d <= 0 {
		panic("timesvc: the period of a ticker must be positive")
	}
	t.virtualTimer.Reset(d)
}
