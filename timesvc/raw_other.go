//go:build !linux

package timesvc

import "time"

var processStart = time.Now()

// readRaw reads the monotonic clock. A time daemon may change the rate of that clock; the change is
// assumed to stay within RhoPPM.
func readRaw() time.Duration { return time.Since(processStart) }

// readBoot reads the same clock as readRaw, so this node cannot detect that the machine was
// suspended. The only sign of a suspension is that new readings of the peers' clocks contradict
// earlier ones.
func readBoot() time.Duration { return time.Since(processStart) }
