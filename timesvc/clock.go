package timesvc

import "time"

// Clock is a node's view of time. All methods may be called concurrently.
type Clock interface {
	// Now returns the wall clock, for display and logs. It may be set forward or back at any
	// time.
	Now() time.Time

	// Mono returns the time since the clock was created, from the monotonic clock. It never
	// decreases.
	Mono() time.Duration

	// Raw returns the time since the clock was created, from the machine's most stable clock. On
	// Linux that is a clock that no time daemon adjusts. Raw is used to compare the clocks of
	// nodes, and not for timers. After the machine was suspended, epoch changes, and elapsed
	// includes only an estimate of the time spent suspended.
	Raw() (elapsed time.Duration, epoch uint32)

	// NewTimer returns a timer that sends once on its channel after d.
	NewTimer(d time.Duration) Timer

	// NewTicker returns a ticker that sends every d and drops ticks for a slow receiver. It
	// panics if d is not positive, as time.NewTicker does.
	NewTicker(d time.Duration) Ticker

	// AfterFunc calls f after d, in a goroutine of its own.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer fires once. After Stop or Reset has returned, no stale value is received from its
// channel.
type Timer interface {
	// C returns the timer's channel; nil for a timer made by AfterFunc.
	C() <-chan time.Time
	// Stop cancels the timer and reports whether it was active.
	Stop() bool
	// Reset makes the timer fire in d and reports whether it was active.
	Reset(d time.Duration) bool
}

// Ticker repeats until it is stopped.
type Ticker interface {
	// C returns the ticker's channel, which buffers one tick.
	C() <-chan time.Time
	// Stop stops the ticker. It does not close the channel.
	Stop()
	// Reset restarts the ticker with period d.
	Reset(d time.Duration)
}
