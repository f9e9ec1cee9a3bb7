package timesvc_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/timesvc/timesvctest"
)

// bench simulates the nodes of a cluster. Each node has a timesvc.Reference and a simulated clock,
// and a simulated network connects the nodes.
type bench struct {
	t     *testing.T
	v     *timesvctest.Virtual
	rng   *rand.Rand
	clock map[uint64]*timesvctest.VirtualClock
	nodes map[uint64]*timesvc.Reference
	cut   map[[2]uint64]bool
	sent  int
}

func newBench(t *testing.T, skews ...timesvc.Skew) *bench {
	b := &bench{t: t, v: timesvctest.NewVirtual(epoch), rng: rand.New(rand.NewPCG(9, 35)), clock: make(map[uint64]*timesvctest.VirtualClock), nodes: make(map[uint64]*timesvc.Reference), cut: make(map[[2]uint64]bool)}
	for i, skew := range skews {
		b.clock[uint64(i+1)] = b.v.Node(skew)
	}
	for id := range b.clock {
		b.begin(id, 1)
	}
	return b
}

// begin starts or restarts a node.
func (b *bench) begin(id, incarnation uint64) *timesvc.Reference {
	b.t.Helper()
	var voters []uint64
	for v := range uint64(len(b.clock)) {
		voters = append(voters, v+1)
	}
	r, err := timesvc.NewReference(timesvc.ReferenceOptions{Clock: b.clock[id], Self: id, Voters: voters, Incarnation: incarnation, Nonce: b.rng.Uint64})
	if err != nil {
		b.t.Fatal(err)
	}
	r.SetKey(timesvc.TestKey("demo"))
	b.nodes[id] = r
	return r
}

// run makes the nodes probe each other for d.
func (b *bench) run(d time.Duration) {
	b.t.Helper()
	for end := b.v.Elapsed() + d; b.v.Elapsed() < end; b.v.Advance(5 * time.Millisecond) {
		for id := uint64(1); id <= uint64(len(b.nodes)); id++ {
			for {
				to, packet, ok := b.nodes[id].Request(nil)
				if !ok {
					break
				}
				b.sent++
				b.carry(id, to, packet)
			}
		}
	}
}

// carry delivers a packet and its response, with a delay of about 20 microseconds each.
func (b *bench) carry(from, to uint64, packet []byte) {
	if b.cut[[2]uint64{from, to}] || b.nodes[to] == nil {
		return
	}
	b.v.Advance(time.Duration(10_000+b.rng.IntN(20_000)) * time.Nanosecond)
	at, _ := b.clock[to].Raw()
	if response, _ := b.nodes[to].Receive(nil, packet, at); response != nil {
		b.carry(to, from, response)
	}
}

func (b *bench) truth() int64 { return epoch.Add(b.v.Elapsed()).UnixMicro() }

// With clocks that differ in time and drift, all nodes soon agree on the time and report the
// errors of each other's clocks.
func TestThreeNodesAgree(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{Shift: 250 * time.Millisecond, DriftPPM: 300}, timesvc.Skew{})
	for id, r := range b.nodes {
		if us, eps := r.Now(); eps != timesvc.Unsynchronised || us != b.clock[id].Now().UnixMicro() {
			t.Fatalf("node %d starts with %d, eps %d", id, us, eps)
		}
	}
	b.run(100 * time.Millisecond)
	for id, r := range b.nodes {
		if s := r.Status(); s.State != timesvc.Synchronised {
			t.Fatalf("node %d is %s after 100 ms: %s", id, s.State, s.Why)
		}
	}
	b.run(30 * time.Second)
	for id, r := range b.nodes {
		us, eps := r.Now()
		if d := us - b.truth(); d > eps || -d > eps || eps > 200 {
			t.Fatalf("node %d is wrong by %d us, eps %d", id, d, eps)
		}
	}
	off := b.clock[2].Now().UnixMicro() - b.truth()
	own := b.nodes[2].Status()
	if d := own.Offset - off; d > own.Eps || -d > own.Eps || own.Drift < 295 || own.Drift > 305 || !own.DriftKnown {
		t.Fatalf("node 2 reports that its clock is %d us ahead and drifts by %.1f ppm; the true offset is %d us", own.Offset, own.Drift, off)
	}
	p := b.nodes[1].Status().Peers[0]
	if d := p.Offset - off; p.ID != 2 || p.State != timesvc.PeerOK || !p.Known || d > p.Bound || -d > p.Bound || p.Drift < 295 || p.Drift > 305 {
		t.Fatalf("node 1 reports %+v for node 2, whose true offset is %d us", p, off)
	}
	if !p.Heard || p.ReportedState != timesvc.Synchronised || p.Eps < 1 {
		t.Fatalf("node 1 has received from node 2: %+v", p)
	}
}

// Each peer gets 50 requests per second at first. After that it gets 10 per second while timestamps
// are being assigned, 2 while the cluster is idle, and 1 if it does not respond.
func TestProbesSlowDown(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{}, timesvc.Skew{})
	b.run(time.Second)
	b.sent = 0
	for i := range uint64(10) {
		for _, r := range b.nodes {
			r.NoteLamport(i + 1)
		}
		b.run(time.Second)
	}
	if b.sent < 6*80 || b.sent > 6*101 {
		t.Fatalf("%d requests in 10 s over 6 directions, while timestamps are assigned", b.sent)
	}
	b.run(5 * time.Second)
	b.sent = 0
	b.run(10 * time.Second)
	if b.sent < 6*18 || b.sent > 6*21 {
		t.Fatalf("%d requests in 10 s over 6 directions, of an idle cluster", b.sent)
	}
	for id, r := range b.nodes {
		if s := r.Status(); s.State != timesvc.Synchronised || s.Eps > 400 {
			t.Errorf("idle node %d is %s, eps %d", id, s.State, s.Eps)
		}
	}
	delete(b.nodes, 3)
	b.nodes[3] = nil
	alone := b.begin(3, 2)
	for id := range uint64(2) {
		b.cut[[2]uint64{3, id + 1}] = true
	}
	n := 0
	for range 4000 {
		if _, _, ok := alone.Request(nil); ok {
			n++
		}
		b.v.Advance(5 * time.Millisecond)
	}
	if n > 2*(timesvc.MaxUnanswered+20) {
		t.Fatalf("%d requests to peers that do not respond", n)
	}
	for ok := true; ok; {
		_, _, ok = alone.Request(nil)
	}
	if d := alone.NextRequest(); d <= 0 || d > time.Second {
		t.Fatalf("the next request is due in %v", d)
	}
}

// A restarted node has a new clock. Its peers drop their readings of the old clock, and ignore
// packets that the node sent before the restart.
func TestRestartedPeerHasANewClock(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{}, timesvc.Skew{})
	b.run(time.Second)
	_, old, _ := b.nodes[2].Request(nil)
	for !strings.HasPrefix(string(old[8+8:]), "\x01") { // until the request is addressed to node 1
		b.v.Advance(100 * time.Millisecond)
		_, old, _ = b.nodes[2].Request(nil)
	}
	b.clock[2].Step(40 * time.Millisecond)
	b.begin(2, 2)
	b.run(500 * time.Millisecond)
	if p := b.nodes[1].Status().Peers[0]; p.State != timesvc.PeerOK || p.Offset < 39_000 || p.Offset > 41_000 {
		t.Fatalf("node 1 reports for node 2: %+v", p)
	}
	if response, _ := b.nodes[1].Receive(nil, old, b.clock[1].Mono()); response != nil {
		t.Fatal("a request from before the restart is answered")
	}
}

// A probe with an extremely high incarnation or epoch is ignored. (The epoch of a probe counts how
// often the sender's machine was suspended.) If such a probe were accepted, all later probes from
// the same sender would look outdated.
func TestExtremeIncarnationIsIgnored(t *testing.T) {
	for _, q := range []struct {
		incarnation uint64
		epoch       uint32
	}{{incarnation: 1<<64 - 1}, {incarnation: 1, epoch: 1<<32 - 1}} {
		b := newBench(t, timesvc.Skew{}, timesvc.Skew{}, timesvc.Skew{})
		b.run(time.Second)
		b.nodes[1].Receive(nil, timesvc.RequestOf(2, 1, q.incarnation, q.epoch), b.clock[1].Mono())
		b.run(time.Second)
		if p := b.nodes[1].Status().Peers[0]; p.State != timesvc.PeerOK || p.ReportedState != timesvc.Synchronised {
			t.Errorf("%+v: node 1 reports for node 2: %+v", q, p)
		}
	}
}

// A node is started on the wrong folder (start number 3), and then on its own (start number 1).
// After the second start its probes look outdated, because its incarnation is lower than before.
// The peers accept them once a call of Connected has told them the new incarnation.
func TestConnectedIncarnationIsAccepted(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{}, timesvc.Skew{})
	b.begin(2, 3<<32|5)
	b.run(time.Second)
	own := uint64(1<<32 | 7)
	b.begin(2, own)
	b.nodes[1].Connected(2, own)
	b.nodes[3].Connected(2, own)
	b.run(time.Second)
	if p := b.nodes[1].Status().Peers[0]; p.State != timesvc.PeerOK || p.ReportedState != timesvc.Synchronised {
		t.Errorf("node 1 reports for node 2: %+v", p)
	}
	if s := b.nodes[2].Status().State; s != timesvc.Synchronised {
		t.Errorf("node 2 is %v", s)
	}
}

// A response gives only one reading, however often it is received. Packets that are forged,
// malformed or addressed to another node are ignored.
func TestRepeatedAndForgedProbesHaveNoEffect(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{})
	_, request, _ := b.nodes[1].Request(nil)
	at := b.clock[2].Mono()
	response, _ := b.nodes[2].Receive(nil, request, at)
	for i := range 3 {
		b.nodes[1].Receive(nil, response, b.clock[1].Mono())
		if n := b.nodes[1].Readings(1); n != 1 {
			t.Fatalf("%d readings after receiving the response %d times", n, i+1)
		}
	}
	if a, _ := b.nodes[1].Receive(nil, request, at); a != nil {
		t.Fatal("a node responds to itself")
	}
	response[40] ^= 1
	b.nodes[1].Receive(nil, response, b.clock[1].Mono())
	b.nodes[1].Receive(nil, []byte("Pxyz"), b.clock[1].Mono())
	if s := b.nodes[1].Status(); s.Ignored != 3 {
		t.Fatalf("%d packets ignored", s.Ignored)
	}
}

// suspendable is the clock of a machine that can be suspended.
type suspendable struct {
	*timesvctest.VirtualClock
	epoch uint32
	slept time.Duration
}

func (s *suspendable) Raw() (time.Duration, uint32) {
	raw, _ := s.VirtualClock.Raw()
	return raw + s.slept, s.epoch
}

// After the machine was suspended, the node is unsynchronised until it has new readings.
func TestSuspendMakesUnsynchronised(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{}, timesvc.Skew{})
	clock := &suspendable{VirtualClock: b.clock[1]}
	b.nodes[1].SetClock(clock)
	b.run(time.Second)
	if _, eps := b.nodes[1].Now(); eps < 0 {
		t.Fatal("not synchronised at first")
	}
	clock.epoch, clock.slept = 1, -10*time.Millisecond // the clock stopped for a moment
	if _, eps := b.nodes[1].Now(); eps != timesvc.Unsynchronised {
		t.Fatalf("eps %d after a suspension", eps)
	}
	if s := b.nodes[1].Status(); !strings.Contains(s.Why, "suspended") {
		t.Fatalf("the reason is %q", s.Why)
	}
}

func TestReferenceOfOneNodeIsExact(t *testing.T) {
	v := timesvctest.NewVirtual(epoch)
	c := v.Node(timesvc.Skew{Shift: 2 * time.Second})
	r, err := timesvc.NewReference(timesvc.ReferenceOptions{Clock: c, Self: 1, Voters: []uint64{1}})
	if err != nil {
		t.Fatal(err)
	}
	c.Step(-time.Hour)
	v.Advance(5 * time.Second)
	us, eps := r.Now()
	if want := epoch.Add(7 * time.Second).UnixMicro(); us != want || eps != 0 {
		t.Fatalf("reference %d eps %d, want %d eps 0", us, eps, want)
	}
	if s := r.Status(); s.State != timesvc.Synchronised || s.Offset != 0 || !s.DriftKnown || len(s.Peers) != 0 {
		t.Fatalf("%+v", s)
	}
}

func TestNewReferenceErrors(t *testing.T) {
	clock := timesvctest.NewVirtual(epoch).Node(timesvc.Skew{})
	for want, o := range map[string]timesvc.ReferenceOptions{
		"needs a Clock":           {Self: 1, Voters: []uint64{1}},
		"to be one of its voters": {Clock: clock, Self: 4, Voters: []uint64{1, 2, 3}},
	} {
		if _, err := timesvc.NewReference(o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// Without the nodes' key, no probes are sent or answered.
func TestNoProbesWithoutAKey(t *testing.T) {
	b := newBench(t, timesvc.Skew{}, timesvc.Skew{})
	_, request, _ := b.nodes[1].Request(nil)
	r, err := timesvc.NewReference(timesvc.ReferenceOptions{Clock: b.clock[2], Self: 2, Voters: []uint64{1, 2}})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, ok := r.Request(nil); ok || r.NextRequest() != timesvc.NoKeyPause {
		t.Fatal("it sends requests")
	}
	if a, _ := r.Receive(nil, request, 0); a != nil {
		t.Fatal("it responds")
	}
	if _, eps := r.Now(); eps != timesvc.Unsynchronised {
		t.Fatalf("eps %d", eps)
	}
}

func abs(v int64) int64 { return max(v, -v) }

// The node's clock ignores a wall clock that keeps being set back and forth. If the wall clock
// jumps only once, the node's clock follows it, but by at most 100 microseconds per second.
func TestStepsAreFollowedSlowly(t *testing.T) {
	v := timesvctest.NewVirtual(epoch)
	c := v.Node(timesvc.Skew{})
	r, err := timesvc.NewReference(timesvc.ReferenceOptions{Clock: c, Self: 1, Voters: []uint64{1}})
	if err != nil {
		t.Fatal(err)
	}
	off := func() int64 {
		us, _ := r.Now()
		return us - epoch.Add(v.Elapsed()).UnixMicro()
	}
	for i := range 36_000 { // for an hour, set the clock 3 s ahead or back every 100 ms
		c.Step([]time.Duration{3 * time.Second, -3 * time.Second}[i%2])
		v.Advance(100 * time.Millisecond)
		if d := off(); d != 0 {
			t.Fatalf("the strobe moved the node's clock by %d us", d)
		}
	}
	c.Step(time.Second)
	if d := off(); d != 0 {
		t.Fatalf("a step moved the node's clock by %d us", d)
	}
	for range 3600 {
		v.Advance(time.Second)
		off()
	}
	if d := off(); d < 350_000 || d > 360_000 {
		t.Fatalf("an hour after a step of a second the node's clock has followed by %d us", d)
	}
}

// Three machines have oscillators that are 20 to 30 ppm fast, and time daemons that correct their
// wall clocks. In six hours the oscillators gain half a second. The cluster's time must still be
// right after that, and must stay right during a rolling restart.
func TestTheClusterFollowsTimeDaemons(t *testing.T) {
	b := newBench(t, timesvc.Skew{DriftPPM: 20}, timesvc.Skew{DriftPPM: 25}, timesvc.Skew{DriftPPM: 30})
	live := func(d time.Duration, pause time.Duration) {
		for end := b.v.Elapsed() + d; b.v.Elapsed() < end; {
			b.v.Advance(pause)
			for _, c := range b.clock { // set each wall clock right, as a time daemon would
				c.Step(time.UnixMicro(b.truth()).Sub(c.Now()))
			}
			b.run(10 * time.Millisecond)
		}
	}
	check := func(when string) {
		t.Helper()
		for id := uint64(1); id <= 3; id++ {
			us, eps := b.nodes[id].Now()
			if d := us - b.truth(); abs(d) > 5000 || eps < 0 || eps > 20_000 || b.nodes[id].Status().Steps != 0 {
				t.Fatalf("%s: n%d is wrong by %d us, eps %d, steps %d", when, id, d, eps, b.nodes[id].Status().Steps)
			}
		}
	}
	b.run(2 * time.Second)
	check("at first")
	live(6*time.Hour, 10*time.Second)
	live(10*time.Second, 100*time.Millisecond)
	check("after six hours")
	for id := uint64(1); id <= 3; id++ {
		b.begin(id, 2)
		live(3*time.Second, 50*time.Millisecond)
		check("after a restart")
	}
}
