package transport

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// introduced returns a Receiver whose greetings have a name and the address of ln.
func introduced(name string, ln net.Listener) Receiver {
	addr := ln.Addr().(*net.TCPAddr)
	return Receiver{Hello: func(uint64) Hello {
		return Hello{Name: name, Host: addr.IP.String(), Ports: Ports{Peer: uint16(addr.Port)}}
	}}
}

// greetAs dials a node, and returns its answer. The connection stays open until the test ends.
func greetAs(t *testing.T, to *peerNode, from uint64, h Hello) (answer, net.Conn) {
	t.Helper()
	conn, err := net.Dial("tcp", to.ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	h.ID, h.Incarnation = to.opts.ID, 1
	g := greeting{Hello: h, version: version, from: from, cluster: "c"}
	if _, err := conn.Write(g.append(nil)); err != nil {
		t.Fatal(err)
	}
	a, err := readAnswer(conn)
	if err != nil {
		t.Fatal(err)
	}
	return a, conn
}

func TestPeerIsAddedDroppedAndAddedAgain(t *testing.T) {
	t.Parallel()
	la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	both := map[uint64]Peer{1: {"a", la.Addr().String()}, 2: {"b", lb.Addr().String()}}
	a, b := start(t, la, TCPOptions{ID: 1}), start(t, lb, TCPOptions{ID: 2})
	b.SetPeers(both)
	for range 2 {
		a.SetPeers(both)
		flow(t, a, b, 2)
		flow(t, b, a, 1)
		for len(b.statec) > 0 {
			<-b.statec
		}
		a.SetPeers(nil)
		last := ""
		for len(a.statec) > 0 {
			last = <-a.statec
		}
		if last != "down 2" || len(a.links.all()) != 0 {
			t.Fatalf("after the drop, the last event is %q and there are %d links", last, len(a.links.all()))
		}
		b.expect(t, "down 1")
	}
}

func TestNewAddressKeepsTheConnectionAndIsDialledNext(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	moved := listen(t, "127.0.0.1")
	a.SetPeers(map[uint64]Peer{2: {"b", moved.Addr().String()}})
	flow(t, a, b, 2)
	if len(a.statec) > 0 {
		t.Fatalf("the new address caused %q", <-a.statec)
	}
	b.stop()
	// The new process dials an address at which nobody answers, so only node 1 can connect.
	b = start(t, moved, TCPOptions{ID: 2, Incarnation: 10, Peers: map[uint64]string{1: listen(t, "127.0.0.1").Addr().String()}})
	flow(t, a, b, 2)
}

func TestNewAddressCancelsADialButYieldsToTheGreeting(t *testing.T) {
	t.Parallel()
	r := route{addr: "127.0.0.1:1"}
	abandoned := false
	r.next(func() { abandoned = true })
	if !r.configure("127.0.0.1:2") || !abandoned || r.next(func() {}) != "127.0.0.1:2" {
		t.Fatalf("abandoned is %v, and the next dial goes to %s", abandoned, r.tried)
	}
	r.cameFrom(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 40000}, 3)
	r.configure("127.0.0.1:4")
	if got := r.next(func() {}); got != "127.0.0.1:3" {
		t.Errorf("dialled %s, want the port of the greeting", got)
	}
}

func TestUnknownNodeIsAcceptedAndDialled(t *testing.T) {
	t.Parallel()
	la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	a := start(t, la, TCPOptions{ID: 1})
	b := start(t, lb, TCPOptions{ID: 4, Peers: map[uint64]string{1: la.Addr().String()}, Receiver: introduced("n4", lb)})
	flow(t, b, a, 1)
	a.SetPeers(nil) // an older layout does not end the visit
	flow(t, a, b, 4)
	if got := a.name(4); got != "n4" {
		t.Errorf("its name is %q", got)
	}
	guest := a.links.all()[4]
	a.SetPeers(map[uint64]Peer{4: {"n4", lb.Addr().String()}})
	if a.links.all()[4] != guest || guest.guest {
		t.Error("the guest's link has not become the peer's")
	}
}

func TestGuestsAreLimitedAndForgotten(t *testing.T) {
	t.Parallel()
	silent := listen(t, "127.0.0.1")
	a := start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 1, guestTimeout: 10 * time.Millisecond, dialTimeout: time.Minute})
	hello := introduced("guest", silent).Hello(1)
	var first net.Conn
	for i := range uint64(maxGuests) {
		got, conn := greetAs(t, a, 2+i, hello)
		if got.verdict != welcome {
			t.Fatalf("guest %d: %v", i, got.verdict)
		}
		if i == 0 {
			first = conn
		}
	}
	if got, _ := greetAs(t, a, 100, hello); got.verdict != unknownPeer {
		t.Fatalf("one guest too many: %v", got.verdict)
	}
	_ = first.Close()
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for i := 0; a.links.all()[2] != nil; i++ {
		if <-poll.C; i == 4000 {
			t.Fatal("the guest that has gone is not forgotten")
		}
	}
	if n := len(a.links.all()); n != maxGuests-1 {
		t.Errorf("%d guests remain, want the %d connected ones", n, maxGuests-1)
	}
}

func TestRemovedNodeLearnsItsNewerRaftID(t *testing.T) {
	t.Parallel()
	la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	peers := map[uint64]string{1: la.Addr().String(), 2: lb.Addr().String()}
	var id atomic.Uint64
	a := start(t, la, TCPOptions{ID: 1, Peers: peers, Receiver: Receiver{Hello: func(uint64) Hello { return Hello{Known: Known{ID: id.Load()}} }}})
	told := make(chan uint64, 1)
	r := introduced("n2", lb)
	r.Accept = func(_ uint64, h Hello) error {
		if h.ID == 2 {
			return nil
		}
		select {
		case told <- h.ID:
		default:
		}
		return errors.New("removed")
	}
	b := start(t, lb, TCPOptions{ID: 2, Peers: peers, Receiver: r})
	flow(t, a, b, 2)
	flow(t, b, a, 1)
	id.Store(again)
	a.SetPeers(nil)
	if got := await(t, told, "the answer"); got != again || len(a.links.all()) != 0 {
		t.Errorf("the removed node is told the id %d, and the other has %d links", got, len(a.links.all()))
	}
}

func TestAnotherRecoveryIsRefusedBeforeAnythingIsCompared(t *testing.T) {
	t.Parallel()
	told := make(chan string, 100)
	receiver := func(own uint64) Receiver {
		return Receiver{
			Hello:  func(uint64) Hello { return Hello{Recovery: own} },
			Accept: func(uint64, Hello) error { t.Error("Accept was called"); return nil },
			OnRecovery: func(peer, theirs uint64) {
				select {
				case told <- fmt.Sprintf("node %d has %d", peer, theirs):
				default:
				}
			},
		}
	}
	la := listen(t, "127.0.0.1")
	start(t, la, TCPOptions{ID: 1, Receiver: receiver(1)})
	start(t, listen(t, "127.0.0.1"), TCPOptions{ID: 2, Peers: map[uint64]string{1: la.Addr().String()}, Receiver: receiver(0), dialTimeout: time.Minute})
	for missing := map[string]bool{"node 2 has 0": true, "node 1 has 1": true}; len(missing) > 0; {
		delete(missing, await(t, told, "OnRecovery"))
	}
}

func TestGreetingHasTheSendersNameAndHost(t *testing.T) {
	t.Parallel()
	for _, size := range []int{0, 1, maxTextBytes, maxTextBytes + 1} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			g := greeting{Hello: Hello{Committed: []uint64{4}, Known: Known{Synced: []uint64{5}}, Recovery: 3, Name: "n4", Host: strings.Repeat("h", size)}, version: version}
			b := g.append(nil)
			if size > maxTextBytes {
				g.Host = ""
			}
			if got, err := readGreeting(bytes.NewReader(b)); err != nil || !reflect.DeepEqual(got, g) {
				t.Errorf("%+v, %v", got, err)
			}
			extension := g.appendExtension(nil)[2:]
			for n := 2; n < len(extension); n++ {
				var h Hello
				if h.decodeExtension(extension[:n]); h.Host != "" {
					t.Errorf("the first %d bytes have the host %q", n, h.Host)
				}
			}
		})
	}
}
