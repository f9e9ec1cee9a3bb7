package timesvc

// These names are exported for the tests in package timesvc_test. Those tests cannot be in package
// timesvc, because they use timesvctest, which imports timesvc.
const (
	MaxUnanswered = maxUnanswered
	NoKeyPause    = noKeyPause
)

var TestKey = testKey

// RequestOf returns a probe request as a node of the cluster named "demo" would send it.
func RequestOf(from, to, incarnation uint64, epoch uint32) []byte {
	return testCodec("demo").seal(nil, &probe{kind: probeRequest, from: from, to: to, incarnation: incarnation, epoch: epoch, eps: Unsynchronised})
}

// Readings returns how many readings of a voter's clock the reference has had.
func (r *Reference) Readings(voter int) int { return r.ens.peers[voter].readings }

// SetClock replaces the clock.
func (r *Reference) SetClock(c Clock) { r.o.Clock = c }
