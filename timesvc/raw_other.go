//go:build !linux

package timesvc

import "time"

var processStart = time.Now()

// readRaw reads the monotonic clock. A time daemon may change the rate of that clock; the change is
// assumed to stay within RhoPPM.
func readRaw() time.Duration { return time.Since(processStart) }

// readBoot also reads the monotonic clock. On Linux, it reads a clock that keeps running while the
// machine is suspended, and System detects a suspension by comparing the two clocks. That does not
// work here. The only sign of a suspension is that new readings of the peers' clocks contradict
// earlier ones.
func readBoot() time.Duration { return time.Since(processStart) }
