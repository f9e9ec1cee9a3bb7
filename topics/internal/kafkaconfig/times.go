package kafkaconfig

import (
	"math"

	"github.com/wiber/wiber/topics"
)

// TimestampRange returns the earliest and the latest timestamp that t accepts for a new record, in
// milliseconds. It calls now, which returns the cluster's time in microseconds, only if t has a limit.
func TimestampRange(t *topics.Topic, now func() uint64) (earliest, latest int64) {
	earliest, latest = math.MinInt64, math.MaxInt64
	before, after := TimestampLimits(t)
	if before == math.MaxInt64 && after == math.MaxInt64 {
		return earliest, latest
	}
	ms := int64(now() / 1000)
	if before != math.MaxInt64 {
		earliest = ms - before
	}
	return earliest, ms + min(after, math.MaxInt64-ms)
}
