package timesvc

// Exported for package timesvc_test. Its tests cannot be in this package, because they use
// timesvctest, which imports it.
const (
	MaxUnanswered = maxUnanswered
	NoKeyPause    = noKeyPause
)

var TestKey = testKey

// RequestOf returns a probe of a node of the cluster demo.
func RequestOf(from, to, incarnation uint64, epoch uint32) []byte {
	return testCodec("demo").seal(nil, &probe{kind: probeRequest, from: from, to: to, incarnation: incarnation, epoch: epoch, eps: Unsynchronised})
}

// Readings returns how many readings of a voter's clock the reference has had.
func (r *Reference) Readings(voter int) int { return r.ens.peers[voter].readings }

// SetClock replaces the clock.
func (r *Reference) SetClock(c Clock) { r.o.Clock = c }
