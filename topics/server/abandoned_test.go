package server

import (
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
)

// endedListener accepts connections that claim to be closed by their clients; see access.Ended.
type endedListener struct{ net.Listener }

type endedConn struct{ net.Conn }

func (endedConn) Ended() bool { return true }

func (l endedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return endedConn{conn}, err
}

// A node that has stalled finds requests whose clients have given up, and reset the group again
// through another node.
func TestAbandonedRequestsDoNotChangeAGroup(t *testing.T) {
	t.Parallel()
	d := groupDoor(t)
	d.expect("POST /v1/groups/g/reset?to=2&topic=t/0", "", 200, "")

	s, err := New(Options{Backend: d.fake, Clock: timesvc.NewSystem(timesvc.Skew{})})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	guard := access.New(access.Options{IsLocal: func(net.Conn) bool { return true }})
	stalled := web.NewServer(s.Handler(), guard, slog.New(slog.DiscardHandler), 4)
	defer stalled.Close()
	go func() { _ = stalled.Serve(endedListener{ln}) }()

	late := &door{t: t, url: "http://" + ln.Addr().String()}
	late.expect("POST /v1/groups/g/reset?to=0&topic=t/0", "", http.StatusGatewayTimeout, "")
	late.expect("DELETE /v1/groups/g", "", http.StatusGatewayTimeout, "")
	if got := d.fake.Committed("g"); len(got) != 1 || got[0].Offset != 2 {
		t.Errorf("the group has the offsets %v, want offset 2", got)
	}
}
