package timesvc

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"
)

// The intervals between two probe requests to the same peer, and related limits.
const (
	probeFast        = int64(20 * time.Millisecond)  // until the peer has responded fastResponses times
	probeSlow        = int64(100 * time.Millisecond) // the normal interval after that
	probeIdle        = int64(500 * time.Millisecond) // when the cluster has assigned no timestamps for idleAfter
	probeUnreachable = int64(time.Second)            // after maxUnanswered requests in a row got no response

	idleAfter = int64(3 * time.Second)

	fastResponses  = 10                    // see probeFast
	maxUnanswered  = 50                    // unanswered requests in a row before probeUnreachable applies
	noKeyPause     = 50 * time.Millisecond // how long to wait before checking again for a key
	maxOutstanding = 16                    // maximum number of unanswered requests to one peer; older ones are dropped
)

// ReferenceOptions configure a Reference.
type ReferenceOptions struct {
	Clock       Clock
	Self        uint64        // this node's number
	Voters      []uint64      // the numbers of the nodes whose clocks make the reference
	Others      []uint64      // the numbers of all other nodes; see Reference.SetNodes
	Incarnation uint64        // identifies this start of the node; each start has a new clock
	TestClock   bool          // set if the clock simulates an error (see Skew); probes tell the peers so
	Nonce       func() uint64 // returns the nonce of a request; default: random
}

// Reference is the cluster's reference time as one node knows it: the median of the voters' clocks.
// The node measures the other nodes' clocks by exchanging probes with them.
//
// The node's own clock starts with the wall clock and advances with Clock.Raw. To stay close to the
// wall clock, it runs faster or slower by at most SteerPPM. So it follows a time daemon's gradual
// corrections but does not jump when the wall clock is set. Until the first synchronisation, the
// node's own clock serves as the reference.
//
// Reference has no goroutine and no socket: the caller waits for the time that NextRequest returns,
// then calls Request and sends the packet. It passes the packets that it receives to Receive. A
// Reference is safe for concurrent use.
type Reference struct {
	o    ReferenceOptions
	base int64         // wall clock at the start, nanoseconds since 1970
	raw  time.Duration // raw clock at the same moment

	mu      sync.Mutex  // guards everything below; no other lock is taken while it is held
	codec   *probeCodec // nil without a key
	ens     *ensemble
	nodes   []uint64       // the numbers of the voters and the others, including this node
	index   map[uint64]int // the position of each number in nodes
	peers   []prober       // in the order of nodes
	epoch   uint32
	steer   steering
	lamport uint64
	stamped int64 // when lamport last increased, on this node's clock
	last    int64 // last result of Now, while synchronised
	ignored uint64
}

// prober has the state of the exchange with one peer.
type prober struct {
	connected   uint64 // incarnation of the peer's current connection to this node, 0 if none
	incarnation uint64
	epoch       uint32
	next        int64 // when the next request is due, on this node's clock
	responses   int   // responses since either node was last restarted or suspended
	silent      int   // requests since the last response
	out         []request
	peerReport
}

// peerReport is the state that a peer reported in its last probe.
type peerReport struct {
	heard   bool // false until the first probe arrives
	eps     int64
	flags   uint8
	lamport uint64
}

type request struct {
	nonce uint64
	sent  int64
}

// NewReference returns a Reference whose own clock starts at the wall clock.
func NewReference(o ReferenceOptions) (*Reference, error) {
	if o.Clock == nil {
		return nil, errors.New("timesvc: a Reference needs a Clock")
	}
	if o.Nonce == nil {
		o.Nonce = drawNonce
	}
	r := &Reference{o: o}
	r.anchor()
	r.stamped = r.base
	r.ens = newEnsemble(0, 0, r.base)
	if err := r.setNodesLocked(o.Voters, o.Others); err != nil {
		return nil, err
	}
	return r, nil
}

// anchor reads the wall clock and the raw clock at the same moment. The node's own clock starts
// from these two values. anchor makes up to five attempts, and keeps the one that took the least
// time.
func (r *Reference) anchor() {
	narrowest := time.Duration(1<<63 - 1)
	for range 5 {
		raw, epoch, wall, width := r.pair()
		if width < narrowest {
			narrowest = width
			r.raw = raw
			r.epoch = epoch
			r.base = wall
		}
		if narrowest < narrow {
			return
		}
	}
}

// narrow is the longest that reading both clocks may take. If it takes longer, the goroutine was
// interrupted and the two values do not belong to the same moment.
const narrow = 20 * time.Microsecond

// pair reads the wall clock and the raw clock. width is how long that took.
func (r *Reference) pair() (raw time.Duration, epoch uint32, wall int64, width time.Duration) {
	before, _ := r.o.Clock.Raw()
	wall = r.o.Clock.Now().UnixNano()
	after, epoch := r.o.Clock.Raw()
	return before + (after-before)/2, epoch, wall, after - before
}

// SetKey sets the key that authenticates probes. Without a key no probes are sent or answered,
// and a cluster of several nodes is unsynchronised.
func (r *Reference) SetKey(key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.codec = newProbeCodec(key)
}

// AcceptKey makes the Reference accept probes with a second key too. Call it after SetKey.
func (r *Reference) AcceptKey(key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.codec.second = newProbeCodec(key)
}

func drawNonce() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// Now returns the reference time in microseconds since 1970, and its maximum error eps in
// microseconds. If the error is unknown, eps is the constant Unsynchronised. While the node is
// synchronised, the time never decreases.
func (r *Reference) Now() (us, eps int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nowLocked(r.localLocked())
}

func (r *Reference) nowLocked(local int64) (us, eps int64) {
	corr, eps := r.ens.advance(local)
	us = (r.ens.at + corr) / nsPerUS
	if eps < 0 {
		r.last = 0
		return us, Unsynchronised
	}
	us = max(us, r.last)
	r.last = us
	if eps == 0 && r.ens.alone() {
		return us, 0
	}
	return us, (eps + nsPerUS) / nsPerUS // rounded up
}

// localLocked reads this node's own clock, in nanoseconds since 1970. If the machine was
// suspended, it drops all readings of other clocks.
func (r *Reference) localLocked() int64 {
	raw, epoch := r.o.Clock.Raw()
	if epoch != r.epoch {
		r.epoch = epoch
		r.ens.reset()
		for i := range r.peers {
			p := &r.peers[i]
			p.out = nil
			p.responses = 0
			p.next = 0
		}
	}
	if r.steer.due(int64(raw - r.raw)) {
		if at, _, wall, width := r.pair(); width < narrow {
			r.steer.look(int64(at-r.raw), wall-r.base-int64(at-r.raw))
			raw = max(raw, at)
		}
	}
	return r.at(raw)
}

// at converts a time of the raw clock to this node's clock.
func (r *Reference) at(raw time.Duration) int64 {
	elapsed := int64(raw - r.raw)
	return r.base + elapsed + r.steer.at(elapsed)
}

// NextRequest returns the time until the next request is due, 0 if one is due now.
func (r *Reference) NextRequest() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.codec == nil && len(r.peers) > 1 {
		return noKeyPause
	}
	now, next := r.localLocked(), int64(time.Second)
	for i := range r.peers {
		if r.nodes[i] != r.o.Self {
			next = min(next, max(r.peers[i].next-now, 0))
		}
	}
	return time.Duration(next)
}

// Request checks whether a request is due. If so, it appends the request to dst and returns the
// peer to send it to; otherwise ok is false. Send the packet at once, because the request's
// timestamp is taken here.
func (r *Reference) Request(dst []byte) (to uint64, packet []byte, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.codec == nil {
		return 0, dst, false
	}
	now := r.localLocked()
	for i := range r.peers {
		p := &r.peers[i]
		if r.nodes[i] == r.o.Self || p.next > now {
			continue
		}
		p.next = r.nextTickLocked(now, r.intervalLocked(p, now))
		p.silent++
		to = r.nodes[i]
		q := r.newProbe(probeRequest, to, now)
		q.nonce = r.o.Nonce()
		packet = r.codec.seal(dst, &q)
		if len(p.out) == maxOutstanding {
			p.out = slices.Delete(p.out, 0, 1)
		}
		p.out = append(p.out, request{q.nonce, r.localLocked()})
		return to, packet, true
	}
	return 0, dst, false
}

// nextTickLocked returns the next time, on this node's clock, at which the reference time is a
// multiple of the given interval. Aligning requests like this saves wake-ups: a node probes all its
// peers together, and synchronised nodes probe at the same moment.
func (r *Reference) nextTickLocked(now, every int64) int64 {
	return now + every - (now+r.ens.corr)%every
}

func (r *Reference) intervalLocked(p *prober, now int64) int64 {
	switch {
	case p.silent >= maxUnanswered:
		return probeUnreachable
	case p.responses < fastResponses:
		return probeFast
	case now-r.stamped > idleAfter:
		return probeIdle
	}
	return probeSlow
}

// newProbe returns a probe with this node's state.
func (r *Reference) newProbe(kind uint8, to uint64, now int64) probe {
	_, eps := r.nowLocked(now)
	q := probe{kind: kind, from: r.o.Self, to: to, incarnation: r.o.Incarnation, epoch: r.epoch, eps: eps, lamport: r.lamport}
	switch r.ens.state {
	case Synchronised:
		q.flags = flagSynchronised
	case Holdover:
		q.flags = flagHoldover
	}
	if r.o.TestClock {
		q.flags |= flagTestClock
	}
	return q
}

// News is what Receive learned from a packet and reports to its caller.
type News struct {
	// Contradicts is the number of the sender, if the packet gave a reading of its clock that
	// contradicts the earlier readings. Otherwise it is 0.
	Contradicts uint64
	// Due is set if a request has become due earlier than NextRequest said.
	Due bool
	// To is the number of the node that the response is for, or 0 if there is no response.
	To uint64
}

// Receive processes a packet; at is its arrival time on Clock.Raw. If the packet needs a response,
// Receive appends it to dst and the caller must send it immediately. Otherwise response is nil.
// Malformed, forged and replayed packets have no effect.
func (r *Reference) Receive(dst, packet []byte, at time.Duration) (response []byte, news News) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.codec == nil {
		return nil, news
	}
	q, err := r.codec.open(packet)
	i, known := r.index[q.from]
	if err != nil || !known || q.to != r.o.Self || q.from == r.o.Self {
		r.ignored++
		return nil, news
	}
	r.localLocked()
	came := r.at(at)
	p := &r.peers[i]
	if !p.current(&q) {
		return nil, news // the peer sent it before its latest restart or suspension
	}
	if q.incarnation != p.incarnation || q.epoch != p.epoch {
		r.ens.forget(i)
		*p = prober{connected: p.connected, incarnation: q.incarnation, epoch: q.epoch, out: p.out}
		news.Due = true
	}
	p.peerReport = peerReport{heard: true, eps: q.eps, flags: q.flags, lamport: q.lamport}
	if q.kind == probeRequest {
		if p.silent >= maxUnanswered {
			p.silent, p.next, news.Due = 0, 0, true // the peer is reachable again
		}
		a := r.newProbe(probeResponse, q.from, r.localLocked())
		a.nonce = q.nonce
		a.received = came
		a.sent = max(r.localLocked(), came)
		news.To = q.from
		return r.codec.seal(dst, &a), news
	}
	k := slices.IndexFunc(p.out, func(o request) bool { return o.nonce == q.nonce })
	if k < 0 {
		return nil, news
	}
	x := Exchange{T1: p.out[k].sent, T2: q.received, T3: q.sent, T4: came}
	p.out = slices.Delete(p.out, 0, k+1)
	if !x.sound() {
		r.ignored++
		return nil, news
	}
	p.silent = 0
	p.responses++
	if r.ens.peers[i].add(x) {
		news.Contradicts = q.from
	}
	return nil, news
}

// maxMissed limits how many restarts or suspensions a peer may claim to have had since its previous
// probe. A probe that claims more is ignored. Without the limit, one probe with an extreme number
// would make all later ones look outdated.
const maxMissed = 1 << 20

// current reports whether a probe is up to date, which means that the peer did not send it before
// its latest known restart or suspension. The upper 32 bits of an incarnation count how often the
// node has been started.
func (p *prober) current(q *probe) bool {
	if q.incarnation == p.incarnation {
		return q.epoch >= p.epoch && q.epoch-p.epoch <= maxMissed
	}
	return q.incarnation == p.connected || q.incarnation > p.incarnation && (!p.heard || q.incarnation>>32-p.incarnation>>32 <= maxMissed)
}

// Connected sets the incarnation of a connected peer. Probes with this incarnation are accepted
// even if an earlier probe had a higher one. That can happen if a node was started on the wrong
// folder and an operator then restored the right one, which has a lower start number.
func (r *Reference) Connected(peer, incarnation uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i, ok := r.index[peer]; ok {
		r.peers[i].connected = incarnation
	}
}

// NoteLamport updates the Lamport value that this node reports to others. The value increases with
// each timestamp. While it keeps increasing, clocks are compared more often, to keep timestamps
// accurate.
func (r *Reference) NoteLamport(n uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n = min(n, MaxLamport); n > r.lamport {
		r.lamport, r.stamped = n, r.localLocked()
	}
}
