package transport

import (
	"net"
	"testing"
)

// Two nodes that start together dial each other at the same time. The connection from the peer
// must cancel this node's dial only if that dial goes to another host.
func TestRouteAbandonsOnlyADialToAnotherHost(t *testing.T) {
	for host, want := range map[string]bool{"127.0.0.1": false, "127.0.0.2": true} {
		r := route{addr: "127.0.0.1:9201"}
		abandoned := false
		r.next(func() { abandoned = true })
		r.cameFrom(&net.TCPAddr{IP: net.ParseIP(host), Port: 40000}, 0)
		if abandoned != want {
			t.Errorf("the peer connects from %s: abandoned is %v, want %v", host, abandoned, want)
		}
	}
}

func TestRouteTriesTheSeenAndThePlannedPort(t *testing.T) {
	r := route{addr: "127.0.0.1:1", planned: func() int { return 3 }}
	expect := func(want ...string) {
		t.Helper()
		for _, port := range want {
			if got := r.next(func() {}); got != "127.0.0.1:"+port {
				t.Fatalf("dialled %s, want port %s", got, port)
			}
			r.dialled(false)
		}
	}
	expect("1", "3", "1")
	for range 2 { // the peer restarts on the same port
		r.cameFrom(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 40000}, 2)
		expect("2", "3", "1", "2")
	}
}
