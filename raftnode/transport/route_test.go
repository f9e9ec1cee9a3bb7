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
		r.cameFrom(&net.TCPAddr{IP: net.ParseIP(host), Port: 40000})
		if abandoned != want {
			t.Errorf("the peer connects from %s: abandoned is %v, want %v", host, abandoned, want)
		}
	}
}
