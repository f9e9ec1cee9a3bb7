package timesvc

import (
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"
)

// A packet's arrival time is between the times when it is sent and read. With kernel timestamps it
// does not depend on when the packet is read.
func TestArrivals(t *testing.T) {
	for name, skew := range map[string]Skew{
		"true":     {},
		"drifting": {Shift: time.Hour, DriftPPM: -50_000},
		"strobed":  {Strobe: 3 * time.Second, StrobeHz: 1000},
	} {
		t.Run(name, func(t *testing.T) {
			clock := NewSystem(skew)
			a, conn := openArrivals(t, clock)
			buf, oob := make([]byte, 64), make([]byte, ArrivalBytes)
			// At ignores a kernel timestamp if reading the clocks takes too long, which is common
			// on a busy machine and under the race detector. So send rounds of 200 packets until At
			// uses the kernel timestamp for at least half of the packets in a round.
			early, deadline := 0, time.Now().Add(time.Minute)
			for n := 0; ; n++ {
				if n == 200 {
					if a.system == nil || early >= 100 {
						break
					}
					if time.Now().After(deadline) {
						t.Fatalf("only %d of 200 packets have a kernel timestamp", early)
					}
					n, early = 0, 0
				}
				sent, _ := clock.Raw()
				if _, err := conn.WriteToUDPAddrPort([]byte("P"), conn.LocalAddr().(*net.UDPAddr).AddrPort()); err != nil {
					t.Fatal(err)
				}
				for w := sent; w < sent+200*time.Microsecond; w, _ = clock.Raw() {
				} // wait 200 µs, so that the packet is read clearly later than it arrives
				waited, _ := clock.Raw()
				_, on, _, _, err := conn.ReadMsgUDPAddrPort(buf, oob)
				if err != nil {
					t.Fatal(err)
				}
				at := a.At(oob[:on])
				read, _ := clock.Raw()
				if at < sent-granularity || at > read {
					t.Fatalf("arrival %v, sent at %v and read at %v", at, sent, read)
				}
				if at < waited {
					early++
				}
			}
			if runtime.GOOS == "linux" && a.system == nil {
				t.Fatal("no kernel timestamps on Linux")
			}
		})
	}
}

// Without kernel timestamps, the time at which a packet is read counts as its arrival time.
func TestArrivalsWithoutStamps(t *testing.T) {
	a, _ := openArrivals(t, stoppedClock{})
	if a.system != nil || a.At(nil) != time.Second {
		t.Fatalf("kernel %t, at %v", a.system != nil, a.At(nil))
	}
	b, _ := openArrivals(t, NewSystem(Skew{}))
	for _, oob := range [][]byte{nil, {1, 2, 3}, make([]byte, ArrivalBytes)} {
		before, _ := b.clock.Raw()
		if at := b.At(oob); at < before {
			t.Fatalf("%x: arrival at %v, before %v", oob, at, before)
		}
	}
}

// stoppedClock is a clock other than System.
type stoppedClock struct{ Clock }

func (stoppedClock) Raw() (time.Duration, uint32) { return time.Second, 0 }

func openArrivals(t *testing.T, clock Clock) (*Arrivals, *net.UDPConn) {
	t.Helper()
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.MustParseAddrPort("127.0.0.1:0")))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	socket, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	return NewArrivals(clock, socket), conn
}

// While the machine is suspended, the wall clock and the boot clock advance and the monotonic clock
// does not. Raw must detect this, increase its epoch once, and add the time spent suspended. It
// must not mistake a change of the wall clock alone for a suspension.
func TestRawDetectsSuspend(t *testing.T) {
	began := time.Now()
	c := NewSystem(Skew{})
	if _, epoch := c.Raw(); epoch != 0 {
		t.Fatalf("epoch %d at the start", epoch)
	}
	c.wall += time.Hour // simulate that the wall clock was set
	if _, epoch := c.Raw(); epoch != 0 {
		t.Fatal("setting the wall clock counts as a suspension")
	}
	if runtime.GOOS != "linux" {
		return // suspensions are detected only on Linux
	}
	before, _ := c.Raw()
	c.wall -= time.Minute
	c.bootAhead -= time.Minute // simulate a suspension of one minute
	after, epoch := c.Raw()
	// The clocks are read one after another. If the process is interrupted between two readings,
	// the suspension looks shorter by the length of the interruption. So the error is at most the
	// time that the test took.
	took := time.Since(began)
	if epoch != 1 || (after-before-time.Minute).Abs() > took {
		t.Fatalf("epoch %d, the time advanced by %v in a test of %v", epoch, after-before, took)
	}
	if _, epoch = c.Raw(); epoch != 1 {
		t.Fatalf("epoch %d: one suspension was counted twice", epoch)
	}
}
