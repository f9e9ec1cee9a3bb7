package transport

import (
	"net"
	"testing"
	"time"
)

// slowListener takes a while to accept each connection, like an overloaded node.
type slowListener struct {
	net.Listener
	delay time.Duration
}

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: conn, ready: time.After(l.delay)}, nil
}

// slowConn delays its first read until ready.
type slowConn struct {
	net.Conn
	ready <-chan time.Time
}

func (c *slowConn) Read(b []byte) (int, error) {
	if c.ready != nil {
		<-c.ready
		c.ready = nil
	}
	return c.Conn.Read(b)
}

func TestLinkConnectsToAPeerThatGreetsSlowly(t *testing.T) {
	t.Parallel()
	const timeout = 200 * time.Millisecond
	slow := slowListener{listen(t, "127.0.0.1"), timeout * 5 / 4}
	upc := make(chan bool, 100)
	own := listen(t, "127.0.0.1")
	start(t, slow, TCPOptions{ID: 2, Peers: map[uint64]string{1: own.Addr().String()}, dialTimeout: time.Minute})
	start(t, own, TCPOptions{
		ID: 1, Peers: map[uint64]string{2: slow.Addr().String()}, dialTimeout: timeout,
		Receiver: Receiver{OnLink: func(_ uint64, up bool) { upc <- up }},
	})
	if !await(t, upc, "the link") {
		t.Error("the link is down")
	}
}
