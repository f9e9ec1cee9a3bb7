package timesvc_test

import (
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// shifted returns a bench whose clocks are ahead of the true time by the given durations. The
// nodes in voters make the reference.
func shifted(t *testing.T, voters []uint64, shifts ...time.Duration) *bench {
	skews := make([]timesvc.Skew, len(shifts))
	for i, d := range shifts {
		skews[i].Shift = d
	}
	b := newBench(t, skews...)
	for id := range b.nodes {
		b.vote(id, voters...)
	}
	return b
}

// vote tells one node the voters. All other nodes of the bench are the others.
func (b *bench) vote(id uint64, voters ...uint64) {
	b.t.Helper()
	var others []uint64
	for v := range uint64(len(b.clock)) {
		if !slices.Contains(voters, v+1) {
			others = append(others, v+1)
		}
	}
	if err := b.nodes[id].SetNodes(voters, others); err != nil {
		b.t.Fatal(err)
	}
}

func TestOtherNodesAreReadButNeverMoveTheTime(t *testing.T) {
	t.Parallel()
	b := shifted(t, []uint64{1}, 0, 3*time.Second, 3*time.Second, -501*time.Millisecond, 499*time.Millisecond)
	if b.nodes[1].Fits(5) {
		t.Error("a clock fits before it was read")
	}
	b.run(2 * time.Second)
	for id, r := range b.nodes {
		us, eps := r.Now()
		if d := us - b.truth(); max(d, -d) > eps || eps > 200 || (eps == 0) != (id == 1) {
			t.Errorf("node %d is wrong by %d us, eps %d", id, d, eps)
		}
		for node, want := range map[uint64]bool{1: true, 2: false, 4: false, 5: true, 6: false} {
			if got := r.Fits(node); got != want {
				t.Errorf("node %d: Fits(%d) = %v", id, node, got)
			}
		}
	}
	if p := b.nodes[1].Status().Peers[0]; !p.Known || p.Offset < 2_999_000 || p.Offset > 3_001_000 {
		t.Errorf("node 1 reports for node 2: %+v", p)
	}
}

// The nodes learn of each change one after the other, five seconds apart. All the time, each node
// must be within eps of the median of the voters that it knows, must not jump, and must agree with
// every other node within the sum of their eps.
func TestEpsHoldsWhileTheVotersChange(t *testing.T) {
	t.Parallel()
	shifts := []time.Duration{0, 2 * time.Millisecond, 3 * time.Millisecond, -time.Millisecond, -4 * time.Millisecond}
	b := shifted(t, []uint64{1}, shifts...)
	b.run(time.Second)
	median := map[uint64]time.Duration{} // of the voters that each node knows
	wrong := map[uint64]int64{}          // each node's reference minus the true time
	check := func(d time.Duration) {
		t.Helper()
		for range d / (250 * time.Millisecond) {
			b.run(250 * time.Millisecond)
			lo, hi := int64(-1<<62), int64(1<<62)
			for id, r := range b.nodes {
				us, eps := r.Now()
				us -= b.truth()
				if d := us - median[id].Microseconds(); max(d, -d) > eps {
					t.Fatalf("at %v, node %d is %d us from its median, eps %d", b.v.Elapsed(), id, d, eps)
				}
				if d := us - wrong[id]; max(d, -d) > 150 {
					t.Fatalf("at %v, node %d has jumped by %d us", b.v.Elapsed(), id, d)
				}
				wrong[id], lo, hi = us, max(lo, us-eps), min(hi, us+eps)
			}
			if lo > hi {
				t.Fatalf("at %v, the bounds of two nodes are %d us apart", b.v.Elapsed(), lo-hi)
			}
		}
	}
	for _, step := range []struct {
		voters []uint64
		median time.Duration
	}{{[]uint64{1, 2, 3}, shifts[1]}, {[]uint64{1, 2, 3, 4, 5}, shifts[0]}, {[]uint64{1, 4, 5}, shifts[3]}, {[]uint64{1}, 0}} {
		for id := uint64(1); id <= 5; id++ {
			b.vote(id, step.voters...)
			median[id] = step.median
			check(5 * time.Second)
		}
	}
	check(30 * time.Second)
	for id, r := range b.nodes {
		if s := r.Status(); s.Eps > 400 || id == 1 && s.Eps != 0 || s.Steps != 0 {
			t.Errorf("in the end, node %d has eps %d and has jumped %d times", id, s.Eps, s.Steps)
		}
	}
}

func TestLastVoterSlewsToItsOwnClock(t *testing.T) {
	t.Parallel()
	b := shifted(t, []uint64{1, 2, 3}, 0, 2*time.Millisecond, 3*time.Millisecond)
	b.run(time.Second)
	r := b.nodes[1]
	if err := r.SetNodes([]uint64{1}, nil); err != nil {
		t.Fatal(err)
	}
	us, eps := r.Now()
	if d := us - b.truth(); d < 1900 || d > eps || len(r.Status().Peers) != 0 {
		t.Errorf("right after the change, the node is %d us ahead, eps %d, and has the peers %v", d, eps, r.Status().Peers)
	}
	b.run(5 * time.Second)
	if us, eps := r.Now(); us != b.truth() || eps != 0 {
		t.Errorf("later, the node is %d us ahead, eps %d", us-b.truth(), eps)
	}
}

func TestUnreadVotersGiveNoBound(t *testing.T) {
	t.Parallel()
	b := shifted(t, []uint64{1}, 0)
	b.run(time.Second)
	r := b.nodes[1]
	if r.SetNodes([]uint64{2}, nil) == nil || r.SetNodes(nil, []uint64{1}) == nil || r.SetNodes([]uint64{1}, []uint64{1}) == nil {
		t.Error("invalid nodes were accepted")
	}
	b.vote(1, 1, 2, 3)
	if s := r.Status(); s.Eps != timesvc.Unsynchronised || s.Why == "" {
		t.Errorf("eps %d, reason %q", s.Eps, s.Why)
	}
}

// A node that starts long after it was added gets only one request a second. Its own first request
// must end that pause.
func TestNewPeerIsReadAtOnce(t *testing.T) {
	t.Parallel()
	b := shifted(t, []uint64{1}, 0, 0)
	r := b.nodes[1]
	b.cut[[2]uint64{1, 2}], b.cut[[2]uint64{2, 1}] = true, true
	b.run(3100 * time.Millisecond)
	clear(b.cut)
	_, news := r.Receive(nil, timesvc.RequestOf(2, 1, 1, 0), b.clock[1].Mono())
	if !news.Due || r.NextRequest() != 0 {
		t.Fatalf("news %+v, next request in %v", news, r.NextRequest())
	}
	if b.run(5 * time.Millisecond); !r.Fits(2) {
		t.Error("the clock was not read")
	}
}
