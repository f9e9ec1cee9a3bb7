package member

import "time"

// diskUse records the free space of a disk over the last day, to forecast when the disk will be
// full. Because it measures free space, the forecast includes other nodes and programs that use the
// same disk.
type diskUse struct {
	samples []freeSpace
}

type freeSpace struct {
	at    time.Duration // on the monotonic clock
	bytes uint64
}

const (
	diskInterval = 5 * time.Minute
	diskSamples  = 24 * 60 / 5
	// diskWindow is the minimum history needed for a forecast.
	diskWindow = time.Hour
	// diskAhead limits how far a forecast looks ahead, as a multiple of the history it is based on.
	diskAhead = 8
)

// add records the free space, and returns the time until the disk is full at the current rate of
// growth. It returns 0 if usage is not growing, or if the history is too short to look that far
// ahead.
func (d *diskUse) add(now freeSpace) time.Duration {
	if n := len(d.samples); n == 0 || now.at-d.samples[n-1].at >= diskInterval {
		d.samples = append(d.samples[max(0, n-diskSamples):], now)
	}
	for i := len(d.samples) - 1; i >= 0; i-- {
		before := d.samples[i]
		back := now.at - before.at
		if back < diskWindow || before.bytes <= now.bytes {
			continue
		}
		left := float64(now.bytes) / float64(before.bytes-now.bytes) * float64(back)
		if left <= diskAhead*float64(back) {
			return max(time.Duration(left), time.Second)
		}
	}
	return 0
}
