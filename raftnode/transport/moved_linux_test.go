package transport

import (
	"net"
	"syscall"
	"testing"
	"time"
)

// blackHole makes an address ignore attempts to connect, like the address of a deleted Pod. It
// listens there and fills the listener's backlog.
func blackHole(t *testing.T, addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	raw, err := ln.(*net.TCPListener).SyscallConn()
	if err == nil {
		raw.Control(func(fd uintptr) { err = syscall.Listen(int(fd), 0) })
	}
	if err != nil {
		t.Fatal(err)
	}
	only, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { only.Close() })
}

// Node 1 is dialling node 2's previous address, which does not answer. When node 2 connects from its
// new address, node 1 must dial that address without waiting for the first dial to time out.
func TestLinkAbandonsTheDialOfAPeerThatHasMoved(t *testing.T) {
	la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	_, port, _ := net.SplitHostPort(lb.Addr().String())
	previous := net.JoinHostPort("127.0.0.2", port)
	blackHole(t, previous)
	a := start(t, la, TCPOptions{ID: 1, Peers: map[uint64]string{2: previous}, dialTimeout: time.Hour})
	b := start(t, lb, TCPOptions{ID: 2, Peers: map[uint64]string{1: la.Addr().String()}})
	flow(t, a, b, 2)
}
