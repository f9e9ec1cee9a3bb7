// Package patience has the ways in which the end-to-end tests wait, on a machine that may be loaded.
package patience

import (
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
)

var clock = timesvc.NewSystem(timesvc.Skew{})

// Busy is the factor by which timeouts are multiplied to allow for a loaded machine. On a loaded
// disk a sync takes seconds, and starting a node needs many syncs.
const Busy = 4

// Eventually waits until cond returns nil. If that takes longer than limit multiplied by the
// constant Busy, it fails the test with cond's last error. Use this function whenever a test waits
// for another process to do something.
func Eventually(t testing.TB, limit time.Duration, what string, cond func() error) {
	t.Helper()
	limit *= Busy
	begin := clock.Mono()
	for {
		attempt := clock.Mono()
		err := cond()
		if err == nil {
			return
		}
		if clock.Mono()-begin > limit {
			t.Fatalf("after %s it is not so that %s: %v", limit, what, err)
		}
		// An expensive condition, such as one that starts a process, leaves time for other tests.
		Wait(min(max(2*(clock.Mono()-attempt), 20*time.Millisecond), 200*time.Millisecond))
	}
}

// Wait sleeps. Use it only if the test needs a certain time to pass, such as the length of a
// simulated pause or the interval between two publishes.
func Wait(d time.Duration) {
	timer := clock.NewTimer(d)
	<-timer.C()
}
