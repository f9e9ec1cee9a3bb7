package timesvc

import "time"

// Status describes the cluster's clocks as this node sees them.
type Status struct {
	State State
	// Why is the reason if the node is not synchronised.
	Why string
	// Now is the reference time, Eps its maximum error, both in microseconds.
	Now, Eps int64
	// Offset is how far this node's own clock is ahead of the reference, in microseconds. Drift is
	// how much faster that clock runs than the reference, in parts per million. Drift is valid only
	// if DriftKnown is set, which takes a few seconds after the start.
	Offset     int64
	Drift      float64
	DriftKnown bool
	Lamport    uint64
	TestClock  bool
	// Steps counts the jumps of the reference after the first synchronisation. Ignored counts
	// malformed and unauthenticated packets.
	Steps   int
	Ignored uint64
	Peers   []PeerStatus // the voters, then the others, without this node
}

// PeerStatus describes another node's clock as this node sees it.
type PeerStatus struct {
	ID uint64
	// State is one of PeerOK, PeerUnknown, PeerSilent, PeerDistrusted, PeerAhead.
	State string
	// Offset is how far the peer's clock is ahead of the reference, in microseconds, with the
	// maximum error Bound. Known is false before the first reading.
	Known         bool
	Offset, Bound int64
	Drift         float64 // how much faster the peer's clock runs than the reference, in parts per million
	DriftKnown    bool
	// Reading and Age describe the most accurate measurement of the peer's clock. Reading is its
	// maximum error at the time when it was taken, and Age is how long ago that was.
	Reading, Age time.Duration
	// Heard reports whether the peer has sent a probe. The fields below are its last report.
	Heard         bool
	Eps           int64
	ReportedState State
	Lamport       uint64
	TestClock     bool
	// Says equals ReportedState.
	//
	// Deprecated: Use ReportedState.
	Says State
}

// Status returns the current state.
func (r *Reference) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	local := r.localLocked()
	us, eps := r.nowLocked(local)
	e := r.ens
	s := Status{
		State: e.state, Why: e.why, Now: us, Eps: eps, Offset: -e.corr / nsPerUS, Drift: -e.fit.ppm, DriftKnown: e.fit.ok,
		Lamport: r.lamport, TestClock: r.o.TestClock, Steps: e.steps, Ignored: r.ignored,
	}
	if e.alone() {
		s.DriftKnown = true
	}
	for i := range r.peers {
		if i != e.self {
			s.Peers = append(s.Peers, r.peerLocked(i, eps))
		}
	}
	return s
}

func (r *Reference) peerLocked(i int, eps int64) PeerStatus {
	p, c := &r.peers[i], &r.ens.peers[i]
	s := PeerStatus{ID: r.nodes[i], State: r.ens.peerState(i), Heard: p.heard, Eps: p.eps, Lamport: p.lamport,
		TestClock: p.flags&flagTestClock != 0, ReportedState: Unsyncd}
	switch {
	case p.flags&flagSynchronised != 0:
		s.ReportedState = Synchronised
	case p.flags&flagHoldover != 0:
		s.ReportedState = Holdover
	}
	s.Says = s.ReportedState
	if !c.have {
		return s
	}
	at, guess := c.offset(r.ens.at), c.estimate(r.ens.at)
	s.Known, s.Offset = true, (guess-r.ens.corr)/nsPerUS
	s.Bound = (max(at.hi-guess, guess-at.lo) + nsPerUS) / nsPerUS
	if eps >= 0 {
		s.Bound += eps
	}
	drift, ok := c.drift()
	s.Drift, s.DriftKnown = drift-r.ens.fit.ppm, ok && r.ens.fit.ok
	s.Reading = time.Duration(c.best.half)
	s.Age = time.Duration(max(r.ens.at-c.best.at, 0))
	return s
}
