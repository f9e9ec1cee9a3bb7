package timesvc

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// readRaw reads the machine's most stable clock, which no time daemon adjusts.
func readRaw() time.Duration { return readClock(unix.CLOCK_MONOTONIC_RAW) }

// readBoot reads a clock that includes the time while the machine was suspended, which
// CLOCK_MONOTONIC does not.
func readBoot() time.Duration { return readClock(unix.CLOCK_BOOTTIME) }

// readClock does the same as unix.ClockGettime, but does not tell Go's scheduler about the system
// call. That is safe because the call never blocks, and it saves time on every timestamp.
func readClock(id int32) time.Duration {
	var ts unix.Timespec
	if _, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, uintptr(id), uintptr(unsafe.Pointer(&ts)), 0); errno != 0 {
		panic("timesvc: clock_gettime: " + errno.Error()) // cannot happen: every Linux that Go runs on has these clocks
	}
	return time.Duration(ts.Nano())
}
