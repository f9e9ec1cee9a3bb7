package timesvc

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

func TestVirtualFiresTimersInOrder(t *testing.T) {
	t.Parallel()
	v := NewVirtual(time.Unix(100, 0))
	right, fast := v.Node(Skew{}), v.Node(Skew{})
	var fired []string
	note := func(name string) func() {
		return func() { fired = append(fired, fmt.Sprint(name, " ", v.Elapsed())) }
	}
	right.AfterFunc(10*time.Second, note("a"))
	right.AfterFunc(10*time.Second, func() { note("b")(); right.AfterFunc(time.Second, note("nested")) })
	fast.AfterFunc(10*time.Second, note("fast"))
	if !right.AfterFunc(time.Second, note("stopped")).Stop() {
		t.Error("Stop reports an inactive timer")
	}
	fast.SetDrift(250_000)
	fast.Step(time.Hour)
	if next, ok := v.Next(); !ok || next != 8*time.Second {
		t.Errorf("the next timer is in %v, %v", next, ok)
	}
	v.Advance(20 * time.Second)
	if want := []string{"fast 8s", "a 10s", "b 10s", "nested 11s"}; !slices.Equal(fired, want) {
		t.Errorf("fired %q, want %q", fired, want)
	}
	if raw, _ := fast.Raw(); raw != 25*time.Second || fast.Now().Unix() != 100+3600+25 {
		t.Errorf("the fast clock shows %v and %v", raw, fast.Now())
	}
}

func TestVirtualTickerDropsTicks(t *testing.T) {
	t.Parallel()
	v := NewVirtual(time.Unix(100, 0))
	clock := v.Node(Skew{})
	ticker, timer := clock.NewTicker(time.Second), clock.NewTimer(time.Second)
	for _, want := range []int64{101, 104} {
		v.Advance(3 * time.Second)
		if len(ticker.C()) != 1 || (<-ticker.C()).Unix() != want {
			t.Fatalf("no tick of the time %d", want)
		}
	}
	ticker.Stop()
	if len(timer.C()) != 1 || timer.Stop() || len(timer.C()) != 0 {
		t.Error("Stop must remove the value of a timer that has fired")
	}
	if _, pending := v.Next(); pending {
		t.Error("a stopped timer is pending")
	}
}

func TestDeprecatedForwards(t *testing.T) {
	t.Parallel()
	clock := NewVirtual(time.Unix(100, 0)).Node(Skew{})
	if NewArrivals(clock, nil).Kernel() || NewSystem(Skew{}).RawName() == "" {
		t.Error("want no kernel timestamps without a socket, and a name of the raw clock")
	}

	m := NewMerge(time.Hour)
	m.Offer(m.Add(1, "a", 0), 5, 0)
	m.Add(2, "b", 0)
	m.Promise(1, 5)
	_, early := m.Next(0)
	m.Promise(2, 5)
	if _, released := m.Next(0); early || !released {
		t.Errorf("released before the last Promise: %v, after it: %v", early, released)
	}

	r, err := NewReference(ReferenceOptions{Clock: clock, Self: 1, Voters: []uint64{1, 2}, Incarnation: 1, Nonce: func() uint64 { return 7 }})
	if err != nil {
		t.Fatal(err)
	}
	r.SetKey(TestKey("demo"))
	clock.v.Advance(r.NextQuestion())
	if to, packet, ok := r.Question(nil); !ok || to != 2 || len(packet) == 0 || r.NextQuestion() == 0 {
		t.Errorf("Question: to %d, %d bytes, %v", to, len(packet), ok)
	}
	if p := r.Status().Peers[0]; p.Says != Unsyncd {
		t.Errorf("Says is %q", p.Says)
	}
}
