// Package timesvctest provides Virtual, a simulated time for tests with clocks that are wrong or
// drift. Other tests use testing/synctest.
package timesvctest

import (
	"time"

	"github.com/wiber/wiber/timesvc"
)

// Virtual is a simulated time shared by any number of nodes. Each node has its own clock, which is
// driven by the shared time but can be set and can drift. Time only moves in Advance. A Virtual and
// its clocks are not safe for concurrent use.
type Virtual struct {
	start time.Time
	now   time.Duration // how much time has passed since start
}

// NewVirtual returns a simulated time that starts at start.
func NewVirtual(start time.Time) *Virtual { return &Virtual{start: start.Round(0)} }

// Elapsed returns the true time since the start, without the skew of any node.
func (v *Virtual) Elapsed() time.Duration { return v.now }

// Advance advances the time by d.
func (v *Virtual) Advance(d time.Duration) { v.now += d }

// Node returns a new clock with the given skew.
func (v *Virtual) Node(skew timesvc.Skew) *VirtualClock {
	return &VirtualClock{v: v, born: v.now, skew: skew}
}

// VirtualClock is one node's clock, driven by a Virtual. It has no timers.
type VirtualClock struct {
	timesvc.Clock // always nil; embedded only to satisfy the interface

	v    *Virtual
	born time.Duration // the value of v.Elapsed() when the clock was created
	skew timesvc.Skew
}

// Now implements Clock.
func (c *VirtualClock) Now() time.Time { return c.v.start.Add(c.born + c.skew.Shift + c.Mono()) }

// Mono implements Clock.
func (c *VirtualClock) Mono() time.Duration { return c.skew.Local(c.v.now - c.born) }

// Raw implements Clock. It returns the same time as Mono. The second result, which counts
// suspensions, is always 0, because a simulated machine is never suspended.
func (c *VirtualClock) Raw() (time.Duration, uint32) { return c.Mono(), 0 }

// Step moves the wall clock by d. The monotonic clock is not affected.
func (c *VirtualClock) Step(d time.Duration) { c.skew.Shift += d }
