package member

import (
	"context"
	"net"
	"syscall"
	"testing"

	"github.com/wiber/wiber/timesvc"
)

// crowded is a listener that temporarily fails with "too many open files".
type crowded struct {
	net.Listener
	errs int
}

func (l *crowded) Accept() (net.Conn, error) {
	if l.errs > 0 {
		l.errs--
		return nil, syscall.EMFILE
	}
	return l.Listener.Accept()
}

func TestPeerPortSurvivesTooManyOpenFiles(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	said := 0
	p := &peerPort{ln: &crowded{ln, 2}, key: testKey, clock: timesvc.NewSystem(timesvc.Skew{}), warn: func(string, ...any) { said++ }, reply: func(PeerInfo) PeerInfo { return PeerInfo{Node: "n1"} }}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- p.serve(ctx) }()
	a, err := askPeer(ctx, testKey, &net.Dialer{}, ln.Addr().String(), PeerInfo{})
	if err != nil || a.Node != "n1" {
		t.Errorf("answer %v, %v", a, err)
	}
	cancel()
	if err := <-served; err != nil || said != 2 {
		t.Errorf("ended with %v, said %d times what is wrong", err, said)
	}
}
