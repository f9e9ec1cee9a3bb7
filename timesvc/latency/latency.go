// Package latency counts durations in histograms and computes percentiles.
//
// A Histogram accepts durations from any goroutine without locks or allocations. The difference of
// two snapshots covers the time between them, so readers with different intervals can share one
// histogram: for example Prometheus, a status page and a periodic log line. Start reading at
// Histogram.
package latency

import (
	"slices"
	"sync/atomic"
	"time"
)

// bounds are the upper bounds of the buckets: 10 µs, 12, 15, 18 and so on up to 10 s, each
// about 20 % larger than the previous one.
var bounds = func() (b [numBounds]time.Duration) {
	steps := [stepsPerDecade]time.Duration{10, 12, 15, 18, 22, 27, 33, 39, 47, 56, 68, 82}
	scale := time.Microsecond
	for i := range b {
		if i > 0 && i%stepsPerDecade == 0 {
			scale *= 10
		}
		b[i] = steps[i%stepsPerDecade] * scale
	}
	return b
}()

const (
	stepsPerDecade = 12
	numBounds      = 6*stepsPerDecade + 1
)

// Histogram counts durations in buckets. The zero value is ready to use. All
// methods may be called concurrently.
type Histogram struct {
	counts [numBounds + 1]atomic.Uint64 // the last one counts durations above all bounds
	sum    atomic.Int64
}

// Observe counts one duration.
func (h *Histogram) Observe(d time.Duration) { h.ObserveMany(d, 1) }

// ObserveMany is like n calls of Observe.
func (h *Histogram) ObserveMany(d time.Duration, n int) {
	i, _ := slices.BinarySearch(bounds[:], d) // the first bound that is not below d
	h.counts[i].Add(uint64(n))
	h.sum.Add(int64(d) * int64(n))
}

// Snapshot returns the current counts.
func (h *Histogram) Snapshot() Snapshot {
	s := Snapshot{Sum: time.Duration(h.sum.Load())}
	for i := range h.counts {
		s.counts[i] = h.counts[i].Load()
	}
	return s
}

// Snapshot has the counts of a Histogram at one moment, or the difference between two such
// snapshots.
type Snapshot struct {
	Sum    time.Duration
	counts [numBounds + 1]uint64
}

// Since returns what was counted after an earlier snapshot of the same histogram.
func (s Snapshot) Since(earlier Snapshot) Snapshot {
	s.Sum -= earlier.Sum
	for i := range s.counts {
		s.counts[i] -= earlier.counts[i]
	}
	return s
}

// Count returns the number of durations.
func (s Snapshot) Count() (n uint64) {
	for _, c := range s.counts {
		n += c
	}
	return n
}

// Quantile returns the q-quantile of the durations (for example, the median if q is 0.5), or 0 if
// there are none. Like Prometheus' histogram_quantile, it interpolates within a bucket. If the
// quantile lies above all bounds, it returns the largest bound.
func (s Snapshot) Quantile(q float64) time.Duration {
	count := s.Count()
	if count == 0 {
		return 0
	}
	rank := q * float64(count)
	var lower time.Duration
	for i, upper := range bounds {
		n := float64(s.counts[i])
		if n > 0 && rank <= n {
			return lower + time.Duration(float64(upper-lower)*rank/n)
		}
		rank -= n
		lower = upper
	}
	return lower
}

// Buckets maps each upper bound, in seconds, to the number of durations up to that bound. These are
// the buckets of a Prometheus histogram, except the one for +Inf.
func (s Snapshot) Buckets() map[float64]uint64 {
	buckets := make(map[float64]uint64, numBounds)
	var n uint64
	for i, bound := range bounds {
		n += s.counts[i]
		buckets[bound.Seconds()] = n
	}
	return buckets
}
