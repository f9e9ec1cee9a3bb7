package e2e

import (
	"testing"
	"time"
)

// BenchmarkRollout restarts three nodes with "rollout restart" while a client publishes 5,000
// messages a second, and reports the longest time without an acknowledgement. Each iteration is one
// rollout. Afterwards every node must have every message, once.
func BenchmarkRollout(b *testing.B) {
	c := newCluster(b, manifest{})
	c.start()
	describeMachine(b, c.dir)
	f := &feed{topic: "orders", size: 100, burst: 50, every: 10 * time.Millisecond}
	c.startFeeds(f)
	c.awaitBytes(f, 5000*f.size)
	numbers := sample{}
	for b.Loop() {
		began, acked := clock.Mono(), f.acked.Load()
		stopc, gapc := make(chan struct{}), make(chan time.Duration, 1)
		go func() { gapc <- f.longestGap(stopc) }()
		func() {
			defer close(stopc)
			c.run("rollout", "restart")
			c.run("rollout", "status")
			numbers.add("rollout-s", (clock.Mono() - began).Seconds())
			c.awaitBytes(f, 5000*f.size)
		}()
		numbers.add("pause-ms", float64((<-gapc).Milliseconds()))
		numbers.add("msgs/s", float64(f.acked.Load()-acked)/(clock.Mono()-began).Seconds())
	}
	c.finishFeeds(f)
	numbers.report(b, "pause-ms", "rollout-s", "msgs/s")
}

// longestGap returns the longest time without an acknowledgement until stopc is closed.
func (f *feed) longestGap(stopc <-chan struct{}) (longest time.Duration) {
	ticker := clock.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for acked, at := f.acked.Load(), clock.Mono(); ; {
		select {
		case <-stopc:
			return longest
		case <-ticker.C():
		}
		longest = max(longest, clock.Mono()-at)
		if now := f.acked.Load(); now != acked {
			acked, at = now, clock.Mono()
		}
	}
}
