package transport

import (
	"net"
	"testing"
)

// Node 2 has moved to another host, and node 1 still has the old host in its settings. Once node 2
// has connected to node 1, node 1 must dial the host that this connection came from, so that its
// messages reach node 2.
func TestLinkFollowsAPeerThatHasMoved(t *testing.T) {
	la, lb := listen(t, "127.0.0.1"), listen(t, "127.0.0.1")
	_, port, _ := net.SplitHostPort(lb.Addr().String())
	a := start(t, la, TCPOptions{ID: 1, Peers: map[uint64]string{2: net.JoinHostPort("::1", port)}})
	b := start(t, lb, TCPOptions{ID: 2, Peers: map[uint64]string{1: la.Addr().String()}})
	flow(t, a, b, 2)
}
