package member

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// While some group has no leader, the raft loop wakes up for every tick. Otherwise it wakes up less
// often, and handles several ticks at once. After the process was paused, most of the missed ticks
// are dropped, so that the node does not start an election before it has read the messages that the
// leaders sent during the pause.
func TestTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tick = 100 * time.Millisecond
		n := &node{clock: timesvc.NewSystem(timesvc.Skew{}), tick: tick}
		ticks := n.newTicks()
		for i, x := range []struct {
			led   bool
			wait  time.Duration // how long the test waits before it reads the timer
			after time.Duration // expected time since the last wake-up
			due   int
		}{
			{false, 0, tick, 1},
			{false, 0, tick, 1},
			{true, 0, heartbeatTicks * tick, heartbeatTicks},
			{true, 0, heartbeatTicks * tick, heartbeatTicks},
			{false, 0, tick, 1},
			{false, time.Minute, time.Minute, heartbeatTicks},
			{false, 0, tick, 1},
		} {
			began := n.clock.Mono()
			ticks.arm(x.led)
			pause(t.Context(), n.clock, x.wait)
			<-ticks.timer.C()
			ticks.next = 0
			after, due := n.clock.Mono()-began, ticks.due()
			if after != x.after || due != x.due {
				t.Errorf("wake-up %d: %d ticks after %v, want %d after %v", i, due, after, x.due, x.after)
			}
		}
	})
}

// Ticks stay on schedule even if messages wake the raft loop in between.
func TestTicksAreOnTimeInABusyLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{clock: timesvc.NewSystem(timesvc.Skew{}), tick: 100 * time.Millisecond}
		ticks, sum := n.newTicks(), 0
		for range 1000 {
			pause(t.Context(), n.clock, 7*time.Millisecond)
			sum += ticks.due()
			ticks.arm(true)
		}
		if sum != 70 {
			t.Errorf("%d ticks in 7 s, want 70", sum)
		}
	})
}
