package access

import (
	"fmt"
	"net"
	"runtime"
	"testing"
	"time"
)

func awaitEnd(t *testing.T, conn net.Conn) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !Ended(conn); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatal("the connection has not ended")
		}
	}
}

func TestEndIsSeenBehindUnreadRequests(t *testing.T) {
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("TLS=", secure), func(t *testing.T) {
			p := newPort(t, true)
			nearc := make(chan net.Conn, 1)
			go func() {
				defer close(nearc)
				if near, err := p.dial(t.Context(), secure); err == nil {
					_, _ = near.Write([]byte("first"))
					_, _ = near.Write([]byte("second"))
					nearc <- near
				}
			}()
			far, err := p.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer far.Close()
			_, err = far.Read(make([]byte, 1))
			near := <-nearc
			if err != nil || near == nil || Ended(far) {
				t.Fatalf("an open connection: error %v, ended %v", err, Ended(far))
			}
			near.Close()
			awaitEnd(t, far)
		})
	}
}

// The listener may drop the FIN of a connection that it has not accepted yet; see delayEnds.
func TestEndBeforeAcceptIsSeenAtOnce(t *testing.T) {
	p := newPort(t, true)
	var previous uint64
	for _, closes := range []bool{true, false} {
		near, err := p.dial(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		defer near.Close()
		if _, _ = near.Write([]byte("request")); closes {
			near.Close()
		}
		far, err := p.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer far.Close()
		if closes && runtime.GOOS != "linux" { // only Linux tells the state of the client's socket
			awaitEnd(t, far)
		}
		if Ended(far) != closes || Number(far) <= previous {
			t.Errorf("closed %v: ended %v, number %d after %d", closes, Ended(far), Number(far), previous)
		}
		previous = Number(far)
	}
}
