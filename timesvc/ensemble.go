package timesvc

import (
	"math"
	"slices"
	"time"
)

// State is how accurately a node knows the cluster's time.
type State string

const (
	// Synchronised means that the clocks of a majority of voters were read recently.
	Synchronised State = "synchronised"
	// Holdover means that the clocks of a majority were not read recently, so the node relies on
	// older readings. In this state eps grows by RhoPPM microseconds per second.
	Holdover State = "holdover"
	// Unsyncd means that too few clocks can be trusted, or eps would exceed MaxEps.
	Unsyncd State = "unsynchronised"
)

// States of a peer's clock, as this node sees it.
const (
	PeerOK         = "ok"
	PeerUnknown    = "unknown"    // never read
	PeerSilent     = "silent"     // its last reading is older than freshFor
	PeerDistrusted = "distrusted" // its readings contradict each other
	PeerAhead      = "ahead"      // more than MaxEps ahead of the reference, so it is ignored
)

const (
	freshFor = int64(3 * time.Second)
	maxEpsNS = MaxEps * 1000

	// Before its first synchronisation, a node waits up to settleFor to read the remaining clocks,
	// because a wrong first reference could only be corrected slowly (see slew). It does not wait
	// if the clocks that it has already read agree to within agreeWithin.
	agreeWithin = int64(2 * time.Millisecond)
	settleFor   = int64(time.Second)
	nsPerUS     = int64(time.Microsecond)
)

// ensemble computes the cluster's reference time: the median of the voters' clocks, or the mean of
// the middle two if their number is even. Times are nanoseconds on this node's clock. An offset is
// how far another clock is ahead of this node's.
//
// A clock that was not read could show any time, so the median is known only when a majority was
// read. If only a minority of the clocks is wrong, the median still lies between the slowest and
// the fastest correct clock.
//
// It is not safe for concurrent use.
type ensemble struct {
	peers  []peerClock // indexed by node; the node's own entry is unused
	self   int
	ahead  []bool         // for each node, whether its clock is ignored for being more than MaxEps ahead
	voters []int          // indexes into peers
	former []formerVoters // oldest first

	// The reference is this node's clock plus the correction corr. The field at is the time of the
	// last update, which is the last call of advance. While synchronised, corr changes by at most
	// RhoPPM microseconds per second.
	corr, at   int64
	began      int64    // creation time
	credit     int64    // remainder that slew carries over to its next call, in millionths of a nanosecond
	within     interval // contains the median clock's offset at the last update; unknown until a majority was read
	observed   interval // contains the median clock's offset at observedAt, the last time it could be computed
	observedAt int64
	state      State
	why        string // the reason why the node is unsynchronised, if it is
	steps      int    // how often the reference has jumped since the first synchronisation
	ever       bool   // whether the node has ever been synchronised
	fit        fit    // estimates how much faster the median clock runs than this node's

	los, his []int64 // scratch space for the method order
}

// newEnsemble returns an ensemble in which all nodes vote.
func newEnsemble(nodes, self int, now int64) *ensemble {
	e := &ensemble{at: now, began: now, peers: make([]peerClock, nodes), self: self, ahead: make([]bool, nodes), within: unknown, observed: unknown, state: Unsyncd}
	for v := range nodes {
		e.voters = append(e.voters, v)
	}
	return e
}

// forget drops the readings of a peer whose clock has restarted.
func (e *ensemble) forget(voter int) { e.peers[voter] = peerClock{} }

// reset drops all readings, because this node's own clock stopped while the machine was suspended.
func (e *ensemble) reset() {
	for i := range e.peers {
		e.forget(i)
	}
	e.observed, e.fit = unknown, fit{}
	e.desync("its own clock stopped while the machine was suspended, and the other clocks have not been read since")
}

func (e *ensemble) desync(why string) { e.state, e.why = Unsyncd, why }

// offset returns the offset of a voter's clock, unknown if the clock is distrusted.
func (e *ensemble) offset(voter int, now int64) interval {
	switch {
	case voter == e.self:
		return interval{}
	case voter == gone || e.peers[voter].distrusted:
		return unknown
	}
	return e.peers[voter].offset(now)
}

// medianOffset returns the offset of the median clock at the time now. If a clock is more than
// MaxEps ahead of the median, it is marked in e.ahead, and the median is computed again with no
// upper limit on that clock's offset.
func (e *ensemble) medianOffset(now int64) interval {
	clear(e.ahead)
	i := e.order(e.voters, now)
	if !i.known() {
		return i
	}
	again := false
	for v := range e.peers {
		if o := e.offset(v, now); o.known() && o.lo > i.mid()+maxEpsNS {
			e.ahead[v], again = true, true
		}
	}
	if again {
		return e.order(e.voters, now)
	}
	return i
}

// order returns the interval that contains the median clock's offset. Each clock's offset is known
// only as an interval, so the result runs from the median of their lower ends to the median of
// their upper ends.
func (e *ensemble) order(voters []int, now int64) interval {
	e.los, e.his = e.los[:0], e.his[:0]
	for _, v := range voters {
		o := e.offset(v, now)
		if o.known() && e.ahead[v] {
			o.hi = unknown.hi // the clock is ahead, but how far is not trusted
		}
		e.los, e.his = append(e.los, o.lo), append(e.his, o.hi)
	}
	if i := (interval{median(e.los), median(e.his)}); i.known() {
		return i
	}
	return unknown
}

// median returns the middle value, or the mean of the middle two. math.MinInt64 and math.MaxInt64
// stand for infinity: if a middle value is one of these, so is the result.
func median(v []int64) int64 {
	slices.Sort(v)
	a, b := v[(len(v)-1)/2], v[len(v)/2]
	switch {
	case a == math.MinInt64 || b == math.MinInt64:
		return math.MinInt64
	case a == math.MaxInt64 || b == math.MaxInt64:
		return math.MaxInt64
	}
	return a + (b-a)/2
}

// advance updates the reference to the time now, which must not decrease. It returns corr, which is
// the reference minus this node's clock, and eps, both in nanoseconds. eps is negative if the node
// is unsynchronised.
func (e *ensemble) advance(now int64) (corr, eps int64) {
	now = max(now, e.at)
	passed := now - e.at
	e.at = now
	observed, guess := e.medianOffset(now), e.corr
	switch {
	case observed.known():
		e.observed, e.observedAt, guess = observed, now, observed.mid() // the midpoint minimises eps
	case e.contradicted():
		// A majority responds, but the readings are inconsistent. This node's own clock may be wrong.
		e.observed = unknown
	}
	e.within = e.observed.grown(rho(now - e.observedAt))
	if !e.within.known() {
		e.desync(e.unknownWhy())
		return e.corr, -1
	}
	if e.state != Unsyncd {
		e.slew(guess, passed)
		if eps = e.distance(e.corr); eps <= maxEpsNS {
			return e.synced(guess, eps)
		}
		e.desync("its time may differ from the majority's by more than 500 ms")
		return e.corr, -1
	}
	return e.resync(observed.known(), guess)
}

// resync tries to leave the unsynchronised state. The node promised nothing about its time in that
// state, so the reference may jump forward by any amount. Jumps backward are restricted: if the
// node has been synchronised before, the reference jumps backward only if its error could otherwise
// exceed MaxEps. A smaller error is corrected gradually by slew.
func (e *ensemble) resync(known bool, guess int64) (corr, eps int64) {
	switch {
	case !known:
		return e.corr, -1
	case e.distance(guess) > maxEpsNS:
		e.desync("the known clocks differ by more than a second, and too few others are available to decide which are correct")
		return e.corr, -1
	case !e.ever && e.within.hi-e.within.lo > agreeWithin && e.at-e.began < settleFor && e.missing():
		e.desync("the clocks of the other nodes are being read")
		return e.corr, -1
	case !e.ever:
		e.ever, e.corr = true, guess
	case guess > e.corr || e.distance(e.corr) > maxEpsNS:
		e.corr = guess
		e.steps++
	}
	return e.synced(guess, e.distance(e.corr))
}

// slew moves the correction corr towards guess. The change is at most RhoPPM millionths of the time
// that has passed, so that the reference never stops or goes back.
func (e *ensemble) slew(guess, passed int64) {
	e.credit += min(passed, int64(time.Hour)) * RhoPPM
	most := e.credit / 1_000_000
	e.credit %= 1_000_000
	e.corr += min(max(guess-e.corr, -most), most)
}

func (e *ensemble) synced(guess, eps int64) (int64, int64) {
	e.state, e.why = Synchronised, ""
	if e.fresh() < len(e.voters)/2+1 {
		e.state = Holdover
	}
	if !e.alone() {
		e.fit.add(reading{offset: guess, half: eps, at: e.at})
	}
	return e.corr, e.coverFormer(eps)
}

// alone reports whether this node is the only voter.
func (e *ensemble) alone() bool { return len(e.voters) == 1 && e.voters[0] == e.self }

// missing reports whether some voter's clock was never read.
func (e *ensemble) missing() bool {
	for _, v := range e.voters {
		if v != e.self && e.peers[v].readings == 0 {
			return true
		}
	}
	return false
}

// distance returns how far the reference could be from the median clock if its correction were
// corr.
func (e *ensemble) distance(corr int64) int64 { return max(e.within.hi-corr, corr-e.within.lo) }

// fresh counts the voters whose clocks are usable and were read recently.
func (e *ensemble) fresh() int {
	n := 0
	for _, v := range e.voters {
		if e.peerState(v) == PeerOK {
			n++
		}
	}
	return n
}

func (e *ensemble) peerState(v int) string {
	p := &e.peers[v]
	switch {
	case e.ahead[v]:
		return PeerAhead
	case v == e.self:
		return PeerOK
	case p.readings == 0:
		return PeerUnknown
	case p.distrusted:
		return PeerDistrusted
	case e.at-p.last.at > freshFor:
		return PeerSilent
	}
	return PeerOK
}

// contradicted reports whether the trusted clocks are too few for a majority, but would be enough
// together with the distrusted ones.
func (e *ensemble) contradicted() bool {
	known, distrusted := 0, 0
	for _, v := range e.voters {
		switch {
		case v == e.self || e.peers[v].have && !e.peers[v].distrusted:
			known++
		case e.peers[v].distrusted:
			distrusted++
		}
	}
	majority := len(e.voters)/2 + 1
	return known < majority && known+distrusted >= majority
}

func (e *ensemble) unknownWhy() string {
	switch {
	case e.contradicted():
		return "the readings of the other nodes' clocks are inconsistent: a clock drifts by more than 500 ppm, or jumped"
	case slices.ContainsFunc(e.voters, func(v int) bool { return e.ahead[v] }):
		return "a clock is more than 500 ms ahead of the others, and too few others are available to decide which is correct"
	case e.ever:
		return e.why
	}
	return "the clocks of too few other nodes have been read"
}
