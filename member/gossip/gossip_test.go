package gossip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// world is an in-memory network between nodes. Use it with synctest.
type world struct {
	t   *testing.T
	log *lines
	// starts is incremented whenever a node is started. The new value is that node's incarnation.
	starts uint64
	// packets and bytes count all traffic sent.
	packets, bytes int
	mu             sync.Mutex // guards the fields below
	nodes          map[string]*host
	peers          map[string]string
	cut            func(from, to string) bool // reports whether packets and connections are lost
}

// host is a node in the world. While it is paused, it neither sends nor receives.
type host struct {
	g      *Gossip
	stop   context.CancelCauseFunc
	done   chan struct{}
	paused bool
}

// lines collects what is logged.
type lines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lines) has(s string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Contains(l.text.String(), s)
}

func newWorld(t *testing.T, n int) *world {
	w := &world{t: t, log: new(lines), nodes: map[string]*host{}, peers: map[string]string{}, cut: func(string, string) bool { return false }}
	for i := range n {
		w.peers[fmt.Sprintf("n%d", i+1)] = fmt.Sprintf("127.0.0.1:%d", 9201+i)
	}
	return w
}

func (w *world) others(name string) map[string]string {
	peers := map[string]string{}
	for n, addr := range w.peers {
		if n != name {
			peers[n] = addr
		}
	}
	return peers
}

func (w *world) lost(from, to string) bool { // the caller holds mu
	h := w.nodes[to]
	return h == nil || h.paused || w.nodes[from] != nil && w.nodes[from].paused || w.cut(from, to)
}

func (w *world) at(addr string) string {
	for n, a := range w.peers {
		if a == addr {
			return n
		}
	}
	return ""
}

func (w *world) start(name string, key byte) *Gossip {
	w.t.Helper()
	h := w.add(name, key)
	ctx, cancel := context.WithCancelCause(context.Background())
	h.stop, h.done = cancel, make(chan struct{})
	go func() {
		defer close(h.done)
		h.g.Run(ctx)
	}()
	return h.g
}

// add creates a node without running it, so that the test controls its messages.
func (w *world) add(name string, key byte) *host {
	w.t.Helper()
	w.starts++
	incarnation := w.starts
	self := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(incarnation)}), 9201) // each start has another IP
	g, err := New(Options{
		Node: name, Cluster: "0123456789abcdef0123456789abcdef", Key: [32]byte{key}, Peers: w.others(name),
		Meta: func() Meta {
			return Meta{Incarnation: incarnation, Leader: name == "n1", Leads: []uint32{0, 3}, Host: "127.0.0.1", ClientPort: 9101, CPUMillis: 12}
		},
		Send: func(b []byte, to string) error {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.packets++
			w.bytes += len(b)
			if b[0] != FirstByte {
				w.t.Errorf("a packet begins with %d", b[0])
			}
			if !w.lost(name, to) {
				w.nodes[to].g.Packet(b, self)
			}
			return nil
		},
		Dial: func(addr string, timeout time.Duration) (net.Conn, error) {
			w.mu.Lock()
			defer w.mu.Unlock()
			target := w.at(addr)
			if w.lost(name, target) {
				return nil, errors.New("unreachable")
			}
			a, b := net.Pipe()
			w.nodes[target].g.Stream(b)
			return a, nil
		},
		Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.NewTextHandler(w.log, nil)).With("node", name),
	})
	if err != nil {
		w.t.Fatal(err)
	}
	h := &host{g: g}
	w.mu.Lock()
	w.nodes[name] = h
	w.mu.Unlock()
	return h
}

// end stops a node. If cause is ErrLeave, the node tells the others that it is leaving. If cause is
// nil, it vanishes as if it had been killed.
func (w *world) end(name string, cause error) {
	h := w.nodes[name]
	if cause == nil {
		w.set(func() { h.paused = true }) // it sends nothing from now on
	}
	h.stop(cause)
	<-h.done
	w.set(func() { delete(w.nodes, name) })
}

func (w *world) endAll() {
	for name := range w.peers {
		if w.nodes[name] != nil {
			w.end(name, nil)
		}
	}
	time.Sleep(10 * time.Second) // let memberlist's remaining probes time out
}

func (w *world) set(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) state(of, by string) Member {
	for _, m := range w.nodes[by].g.Members() {
		if m.Node == of {
			return m
		}
	}
	w.t.Fatalf("%s does not know %s", by, of)
	return Member{}
}

// within waits until every node listed in "by" sees the node "of" in the wanted state, and returns
// how long that took. The test fails if it takes longer than d.
func (w *world) within(d time.Duration, of string, want State, by ...string) time.Duration {
	w.t.Helper()
	begin := time.Now()
	for {
		all := true
		for _, b := range by {
			all = all && w.state(of, b).State == want
		}
		took := time.Since(begin)
		if all {
			return took
		}
		if took > d {
			var saw []string
			for _, b := range by {
				saw = append(saw, b+" sees "+string(w.state(of, b).State))
			}
			w.t.Fatalf("%s is not %s within %s: %s", of, want, d, strings.Join(saw, ", "))
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func (w *world) allAlive() {
	w.t.Helper()
	for of := range w.peers {
		for by := range w.peers {
			w.within(10*time.Second, of, Alive, by)
		}
	}
}

func startWorld(t *testing.T, n int) *world {
	w := newWorld(t, n)
	for i := range n {
		w.start(fmt.Sprintf("n%d", i+1), 1)
	}
	w.allAlive()
	return w
}

// A node is paused, as if by SIGSTOP. Its peers must see it as suspect within 5 s and as dead
// within 15 s, and as alive again after it has resumed.
func TestPausedNode(t *testing.T) {
	for range 6 {
		synctest.Test(t, func(t *testing.T) {
			w := startWorld(t, 3)
			defer w.endAll()
			time.Sleep(rand.N(3 * time.Second))
			w.set(func() { w.nodes["n3"].paused = true })
			suspect := w.within(5*time.Second, "n3", Suspect, "n1", "n2")
			dead := w.within(15*time.Second-suspect, "n3", Dead, "n1", "n2")
			t.Logf("suspect after %s, dead after %s", suspect, suspect+dead)
			w.set(func() { w.nodes["n3"].paused = false })
			w.within(15*time.Second, "n3", Alive, "n1", "n2")
			w.allAlive()
		})
	}
}

// The farewell must not wait for a heartbeat that is being sent, whenever the node is stopped.
func TestFarewellIsSentAtOnce(t *testing.T) {
	for after := time.Duration(0); after < heartbeatInterval; after += heartbeatInterval / 8 {
		synctest.Test(t, func(t *testing.T) {
			w := startWorld(t, 3)
			defer w.endAll()
			time.Sleep(heartbeatInterval + after + time.Nanosecond) // queueing a heartbeat takes 1 ns
			began := time.Now()
			w.end("n2", ErrLeave)
			if took := time.Since(began); took > 0 {
				t.Errorf("leaving took %s", took)
			}
			w.within(100*time.Millisecond, "n2", Left, "n1", "n3")
		})
	}
}

func TestLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		w.end("n2", ErrLeave)
		w.within(100*time.Millisecond, "n2", Left, "n1", "n3")
		time.Sleep(30 * time.Second)
		w.within(0, "n2", Left, "n1", "n3") // its state is still Left after 30 s
		first := w.state("n2", "n1").Meta.Incarnation
		w.start("n2", 1)
		w.within(5*time.Second, "n2", Alive, "n1", "n2", "n3")
		w.within(5*time.Second, "n1", Alive, "n2")
		if m := w.state("n2", "n1"); m.LeftIncarnation != first || m.Meta.Incarnation == first {
			t.Errorf("incarnation %d has left, but after the restart n1 reports %+v", first, m)
		}
	})
}

// memberlist's timers continue after Run, but must not log anything.
func TestNoLogsAfterRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 2)
		defer w.endAll()
		w.set(func() { w.nodes["n2"].paused = true })
		w.within(5*time.Second, "n2", Suspect, "n1")
		w.end("n1", nil)
		if time.Sleep(time.Minute); w.log.has("peer=n2 state=dead") {
			t.Error("n1 has stopped, but still logs that n2 is dead")
		}
	})
}

func TestRestartAfterKill(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		w.end("n2", nil)
		time.Sleep(time.Second)
		w.start("n2", 1) // restart n2 before the others have noticed that it was killed
		w.within(5*time.Second, "n2", Alive, "n1", "n3")
		w.end("n2", nil)
		w.within(15*time.Second, "n2", Dead, "n1", "n3")
		time.Sleep(2 * time.Minute) // long enough for memberlist to forget n2
		w.set(func() { w.peers["n2"] = "127.0.0.1:9999" })
		w.end("n1", nil)
		w.end("n3", nil)
		for _, n := range []string{"n1", "n2", "n3"} { // n2 has a new address
			w.start(n, 1)
		}
		w.allAlive()
	})
}

func TestUnknownBeforeTheFirstMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 3)
		defer w.endAll()
		w.start("n1", 1)
		time.Sleep(time.Minute)
		for of, want := range map[string]State{"n1": Alive, "n2": Unknown, "n3": Unknown} {
			if m := w.state(of, "n1"); m.State != want || m.Since.IsZero() {
				t.Errorf("%s is %s since %s, want %s", of, m.State, m.Since, want)
			}
		}
	})
}

// Nodes with different keys ignore each other and log it.
func TestDifferentKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 2)
		defer w.endAll()
		w.start("n1", 1)
		w.start("n2", 2)
		for _, garbage := range [][]byte{{FirstByte}, {FirstByte, 3, 'a', 'b', 'c', 9}, append([]byte{FirstByte, 32}, make([]byte, 900)...)} {
			w.nodes["n1"].g.Packet(garbage, netip.MustParseAddrPort("127.0.0.1:1"))
			a, b := net.Pipe()
			w.nodes["n1"].g.Stream(b)
			go func() { a.Write(garbage); a.Close() }()
		}
		time.Sleep(30 * time.Second)
		if s := w.state("n2", "n1").State; s != Unknown {
			t.Errorf("n2 is %s", s)
		}
		if !w.log.has("gossip from outside this cluster") {
			t.Error("the packets were not logged")
		}
	})
}

// If n1 and n2 cannot reach each other, they see each other through n3.
func TestBrokenLinkBetweenTwoNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		w.set(func() {
			w.cut = func(from, to string) bool { return from+to == "n1n2" || from+to == "n2n1" }
		})
		for range 120 {
			time.Sleep(500 * time.Millisecond)
			for _, pair := range [][2]string{{"n1", "n2"}, {"n2", "n1"}} {
				if s := w.state(pair[0], pair[1]).State; s != Alive {
					t.Fatalf("%s sees %s as %s", pair[1], pair[0], s)
				}
			}
		}
	})
}

// With a packet loss of one third for five minutes, no node is declared dead.
func TestPacketLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		rng := rand.New(rand.NewPCG(1, 1))
		w.set(func() { w.cut = func(string, string) bool { return rng.IntN(3) == 0 } })
		time.Sleep(5 * time.Minute)
		w.set(func() { w.cut = func(string, string) bool { return false } })
		if w.log.has("state=dead") {
			t.Error("a node was declared dead")
		}
		w.allAlive()
	})
}

func TestMeta(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		first := w.state("n1", "n2").Meta
		if !first.Leader || first.Incarnation != 1 || len(first.Leads) != 2 || first.Host != "127.0.0.1" || first.CPUMillis != 12 {
			t.Fatalf("%+v", first)
		}
		time.Sleep(5 * time.Second)
		if heartbeats := w.state("n1", "n2").Meta.Heartbeat - first.Heartbeat; heartbeats < 3 || heartbeats > 7 {
			t.Errorf("%d heartbeats in 5 s", heartbeats)
		}
	})
}

// After its own process was paused, a node waits another full suspectAfter before it suspects a
// peer.
func TestPausedObserver(t *testing.T) {
	v := newView([]string{"n1", "n2"}, 3*time.Second, time.Time{}, 0)
	v.heard("n2", &Meta{Heartbeat: 1}, time.Time{}, 0)
	for at := time.Duration(0); at < 2*time.Second; at += checkInterval {
		if c := v.tick(time.Time{}, at); c != nil {
			t.Fatalf("%+v", c)
		}
	}
	if c := v.tick(time.Time{}, time.Minute); c != nil {
		t.Fatalf("after a pause: %+v", c)
	}
	for at := time.Minute; at < time.Minute+3*time.Second; at += checkInterval {
		if c := v.tick(time.Time{}, at); c != nil {
			t.Fatalf("%s after the pause: %+v", at-time.Minute, c)
		}
	}
	if c := v.tick(time.Time{}, time.Minute+3*time.Second); len(c) != 1 || c[0].State != Suspect || c[0].before != Alive {
		t.Fatalf("%+v", c)
	}
}

// TestIdleGossipIsCheap checks that three idle nodes send only a few packets and bytes per second.
func TestIdleGossipIsCheap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		w.set(func() { w.packets, w.bytes = 0, 0 })
		time.Sleep(time.Minute)
		w.mu.Lock()
		packets, bytes := w.packets/180, w.bytes/180
		w.mu.Unlock()
		t.Logf("%d packets and %d bytes per second and node", packets, bytes)
		if packets > 20 || bytes > 8000 {
			t.Errorf("%d packets and %d bytes per second and node", packets, bytes)
		}
	})
}

// A farewell is the message with which a node tells its peers that it is stopping. FuzzFarewell
// checks that no such message, however malformed, causes a panic or has any other effect than
// marking a peer as Left.
func FuzzFarewell(f *testing.F) {
	m := fullMeta
	f.Add(append([]byte{2, 'n', '2'}, m.encode()...))
	f.Add([]byte{})
	f.Add([]byte{255, 1})
	f.Add(bytes.Repeat([]byte{255}, 257)) // a name of the maximum length
	log := slog.New(slog.DiscardHandler)
	f.Fuzz(func(t *testing.T, b []byte) {
		g := &Gossip{o: Options{Node: "n1", Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: log}}
		g.view = newView([]string{"n1", "n2"}, suspectAfter, time.Time{}, 0)
		g.heardFarewell(b)
		for _, m := range g.view.list() {
			if m.Node == "n1" && m.State != Unknown || m.State != Unknown && m.State != Left {
				t.Fatalf("%x: %+v", b, m)
			}
		}
	})
}

// A node says farewell while it receives updates about another node. memberlist writes these
// updates to its memberlist.Node values, so farewell must not read those values. The race detector
// checks this.
func TestFarewellDuringUpdates(t *testing.T) {
	w := newWorld(t, 2)
	n1, n2 := w.start("n1", 1), w.add("n2", 1).g
	defer w.end("n1", nil)
	defer n2.list.Shutdown()
	w.within(5*time.Second, "n2", Alive, "n1")
	updated := make(chan struct{})
	go func() {
		defer close(updated)
		for range 200 {
			n2.nextMeta(false)
			_ = n2.list.UpdateNode(time.Nanosecond)
			_, _ = n1.list.Join([]string{"n2/127.0.0.1:1"}) // makes n1 fetch n2's new Meta
		}
	}()
	for {
		select {
		case <-updated:
			return
		default:
			n1.farewell()
		}
	}
}

// The machine of a node vanishes, and the node starts on another machine before its peers suspect
// it. The peers must accept the new IP address without reporting a conflict, and must never see the
// node as suspect or dead.
func TestNodeReturnsWithAnotherIP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := startWorld(t, 3)
		defer w.endAll()
		w.end("n2", nil)
		w.start("n2", 1)
		time.Sleep(20 * time.Second)
		w.allAlive()
		for _, text := range []string{"Conflicting address", "state=suspect", "state=dead"} {
			if w.log.has(text) {
				t.Errorf("the log contains %q", text)
			}
		}
	})
}
