package timesvc

import (
	"math"
	"slices"
	"time"
)

// RhoPPM is the maximum drift between the clocks of two nodes, in microseconds per second. All
// error bounds rely on it. Typical oscillators differ by 30 ppm, and each node changes the rate of
// its clock by up to SteerPPM to follow its wall clock. A peer whose readings show more drift is
// distrusted.
const RhoPPM = 500

// granularity is the maximum error of an exchange's timestamps, in nanoseconds. The error comes
// from rounding and from converting kernel timestamps to the node's clock.
const granularity = 2000

// rho returns how far two clocks may drift apart within d nanoseconds.
func rho(d int64) int64 {
	if d < 0 {
		d = -d
	}
	return (d + 1999) / 2000
}

// Exchange has the four timestamps of a probe: the request was sent at T1 and received at T2,
// the response was sent at T3 and received at T4. T1 and T4 are from this node's clock, T2 and T3
// from the peer's, in nanoseconds since 1970.
type Exchange struct{ T1, T2, T3, T4 int64 }

// sound reports whether the timestamps are in order and small enough to compute with.
func (x Exchange) sound() bool {
	const most = 1 << 62
	return 0 <= x.T1 && x.T1 <= x.T4 && x.T4 < most && 0 <= x.T2 && x.T2 <= x.T3 && x.T3 < most
}

// reading is the result of an exchange: the peer's clock was ahead by offset ± half. The field at
// is the time of the reading on this node's clock.
type reading struct{ offset, half, at int64 }

// reading computes the offset from the timestamps. ok is false if the peer claims to have held the
// request for longer than the whole exchange took, which is impossible unless the clocks drift
// apart by more than RhoPPM.
//
// The error bound is derived as follows. Let q and a be the times on this node's clock at which the
// peer took T2 and T3, and o(t) the offset at time t. Then T2 = q + o(q) and T3 = a + o(a). So the
// mean of T2-T1 and T3-T4 equals the mean of o(q) and o(a), give or take half the network delay
// (T4-T1)-(a-q). Drift adds two errors: T3-T2 only approximates a-q, and the offset keeps changing
// as the reading ages. The total is at most delay/2 + rho(age + T4-T1).
func (x Exchange) reading() (r reading, ok bool) {
	whole, held := x.T4-x.T1, x.T3-x.T2
	delay := whole - held
	if delay < -(rho(whole) + granularity) {
		return r, false
	}
	return reading{
		offset: (x.T2-x.T1)/2 + (x.T3-x.T4)/2,
		half:   max(delay, 0)/2 + rho(whole) + granularity,
		at:     x.T4,
	}, true
}

// bound returns the maximum error of the reading at the time now.
func (r reading) bound(now int64) int64 { return r.half + rho(now-r.at) }

// interval is a range that is known to contain a clock's offset.
type interval struct{ lo, hi int64 }

var unknown = interval{math.MinInt64, math.MaxInt64}

func (i interval) mid() int64 { return i.lo + (i.hi-i.lo)/2 }

func (i interval) known() bool { return i.lo != math.MinInt64 && i.hi != math.MaxInt64 }

func (i interval) grown(by int64) interval {
	if !i.known() {
		return unknown
	}
	return interval{i.lo - by, i.hi + by}
}

func (i interval) and(j interval) interval { return interval{max(i.lo, j.lo), min(i.hi, j.hi)} }
func (i interval) empty() bool             { return i.lo > i.hi }

// A distrusted peer is trusted again once trustAfter has passed since its last contradiction, and
// it has had trustReadings consistent readings since then.
const (
	trustAfter    = int64(10 * time.Second)
	trustReadings = 16
)

// peerClock estimates how far a peer's clock is ahead of this node's. The zero value has no
// readings. It is not safe for concurrent use.
type peerClock struct {
	// best is the reading with the smallest error bound. A reading's bound is about half its network
	// delay, plus how far the clocks may have drifted apart since it was taken (see rho). All bounds
	// grow at the same rate, so a worse reading can never become the best one and need not be kept.
	best reading
	have bool

	// meet is the range of offsets that is consistent with all readings, and met is the time for
	// which that range was computed. If the range becomes empty, the readings contradict each
	// other: one of the two clocks has jumped, or they drift apart by more than RhoPPM.
	meet interval
	met  int64

	distrusted bool
	broke      int64 // time of the last contradiction
	agreed     int   // consistent readings since then
	readings   int
	last       reading
	fit        fit
}

// add adds an exchange and reports whether it contradicts the earlier ones.
func (p *peerClock) add(x Exchange) (broke bool) {
	r, possible := x.reading()
	if !possible {
		p.breaks(x.T4)
		p.have = false
		return true
	}
	p.readings++
	p.last = r
	p.fit.add(r)
	now := max(r.at, p.met)
	observed := interval{r.offset - r.bound(now), r.offset + r.bound(now)}
	if p.have {
		both := p.meet.grown(rho(now - p.met)).and(observed)
		if both.empty() {
			p.breaks(now)
			p.best = r
			p.meet, p.met = observed, now
			return true
		}
		observed = both
	}
	if !p.have || r.bound(now) <= p.best.bound(now) {
		p.best = r
	}
	p.have = true
	p.meet, p.met = observed, now
	p.agreed++
	if p.distrusted && now-p.broke >= trustAfter && p.agreed >= trustReadings {
		p.distrusted = false
	}
	return false
}

func (p *peerClock) breaks(now int64) {
	p.distrusted = true
	p.broke = now
	p.agreed = 0
}

// offset returns the interval that contains the peer's offset at the time now.
func (p *peerClock) offset(now int64) interval {
	if !p.have {
		return unknown
	}
	b := p.best.bound(now)
	return interval{p.best.offset - b, p.best.offset + b}
}

// estimate returns the most likely offset at the time now: the offset of the best reading, plus the
// estimated drift since that reading.
func (p *peerClock) estimate(now int64) int64 {
	return p.best.offset + p.fit.moved(now-p.best.at)
}

// drift returns how much faster the peer's clock runs, in parts per million. ok is false until
// there are enough readings.
func (p *peerClock) drift() (ppm float64, ok bool) { return p.fit.ppm, p.fit.ok }

// fit estimates the drift of a clock. It keeps the most accurate reading of each recent second. For
// every pair of these readings it computes how fast the offset changed between them, and takes the
// median of these slopes. This method (Theil–Sen) tolerates outliers. The estimate is only used for
// display; no bound and no reference time depends on it.
type fit struct {
	best []reading // the best reading of each second, oldest first
	from int64     // start of the second that the last element of best covers
	ppm  float64
	ok   bool
}

const (
	fitSeconds = 32
	fitFrom    = int64(2 * time.Second) // the readings must span this long before the drift is estimated
)

func (f *fit) add(r reading) {
	n := len(f.best)
	if n > 0 && r.at-f.from < int64(time.Second) {
		if last := &f.best[n-1]; r.half <= last.half {
			*last = r
		}
		return
	}
	f.slope()
	if n == fitSeconds {
		f.best = slices.Delete(f.best, 0, 1)
	}
	f.best, f.from = append(f.best, r), r.at
}

func (f *fit) slope() {
	n := len(f.best)
	if n < 3 || f.best[n-1].at-f.best[0].at < fitFrom {
		return
	}
	slopes := make([]float64, 0, n*(n-1)/2)
	for i, a := range f.best {
		for _, b := range f.best[i+1:] {
			slopes = append(slopes, float64(b.offset-a.offset)/float64(b.at-a.at))
		}
	}
	slices.Sort(slopes)
	f.ppm, f.ok = slopes[len(slopes)/2]*1e6, true
}

// moved estimates how much the offset changes in age nanoseconds, at a rate of at most RhoPPM.
func (f *fit) moved(age int64) int64 {
	if !f.ok {
		return 0
	}
	return int64(min(max(f.ppm, -RhoPPM), RhoPPM) * float64(age) / 1e6)
}
