package timesvc

const (
	// Unsynchronised is the eps of a time whose error is unknown.
	Unsynchronised int64 = -1

	// MaxEps is the largest eps of a synchronised node, in microseconds.
	MaxEps int64 = 500_000

	// MaxLamport is the largest Lamport value. Integers up to it are exact as a float64, so
	// JSON preserves them.
	MaxLamport uint64 = 1 << 53
)

// Stamp is the timestamp that a leader assigns to a batch.
type Stamp struct {
	TS      int64  // microseconds since 1970, greater than in the previous stamp
	Eps     int64  // maximum error of TS in microseconds, or Unsynchronised
	Lamport uint64 // logical time, at most MaxLamport
}

// Stamper is a hybrid logical clock: it issues stamps that follow the reference time but always
// increase. The zero value is ready to use. It is not safe for concurrent use.
type Stamper struct {
	last    int64
	lamport Lamport
}

// Next returns a stamp greater than all earlier ones. Normally the stamp consists of the reference
// time ref and its maximum error eps. If ref is not later than the previous stamp, Next uses that
// stamp plus one microsecond instead. The new stamp is then ahead of ref, so its Eps is increased
// by the difference.
func (s *Stamper) Next(ref, eps int64) Stamp {
	ts := max(s.last+1, ref)
	s.last = ts
	return Stamp{TS: ts, Eps: widen(eps, ts-ref), Lamport: s.lamport.Tick()}
}

// Observe records a stamp of another stamper, so that all later stamps from Next are greater. This
// is how a new leader continues after the stamps of the previous one.
func (s *Stamper) Observe(st Stamp) {
	s.last = max(s.last, st.TS)
	s.lamport.Merge(st.Lamport)
}

// Merge records a Lamport value that a client sent with its message. Values above MaxLamport
// count as MaxLamport.
func (s *Stamper) Merge(lamport uint64) { s.lamport.Merge(lamport) }

// Last returns the largest TS issued or observed, or 0.
func (s *Stamper) Last() int64 { return s.last }

// Lamport returns the current Lamport value.
func (s *Stamper) Lamport() uint64 { return s.lamport.Now() }

func widen(eps, ahead int64) int64 {
	if eps < 0 || eps > MaxEps || ahead > MaxEps-eps {
		return Unsynchronised
	}
	return eps + ahead
}

// Lamport is a logical clock that stops at MaxLamport. The zero value is ready to use. It is
// not safe for concurrent use.
type Lamport struct{ n uint64 }

// Tick increments the clock and returns its value.
func (l *Lamport) Tick() uint64 {
	l.n = min(l.n+1, MaxLamport)
	return l.n
}

// Merge raises the clock to n, at most to MaxLamport.
func (l *Lamport) Merge(n uint64) { l.n = min(max(l.n, n), MaxLamport) }

// Now returns the current value.
func (l *Lamport) Now() uint64 { return l.n }

// lamportAhead is one hour in microseconds. The clocks of clients may be ahead by that much.
const lamportAhead = 3600 * 1_000_000

// LamportLimit returns the largest Lamport value to accept from a client at the reference time ref.
// observed is the largest Lamport value that the caller has seen. A correct client sends either a
// value that it has received, or its own time in microseconds since 1970. Larger values are
// refused, because they would push the shard's Lamport clock towards MaxLamport, and that clock
// never goes back.
func LamportLimit(ref int64, observed uint64) uint64 {
	return min(max(uint64(max(ref, 0))+lamportAhead, observed), MaxLamport)
}
