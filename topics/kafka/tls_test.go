package kafka

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web"
)

// A TLS client that pauses before it reads a response still gets the whole response if the pause is
// shorter than writeTimeout. After a longer pause, the server's write fails.
func TestSlowReadersWithTLS(t *testing.T) {
	k, err := key.New([key.Bytes]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	for pause, succeeds := range map[time.Duration]bool{writeTimeout - time.Second: true, writeTimeout + time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			config, err := k.ServerTLS(key.ServerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			near, far := net.Pipe()
			readc := make(chan int64)
			go func() {
				secure := tls.Client(near, k.ClientTLS())
				_ = secure.Handshake()
				pass(pause)
				n, _ := io.Copy(io.Discard, secure)
				readc <- n
			}()
			c := newConn(&Server{o: Options{Clock: timesvc.NewSystem(timesvc.Skew{})}, arriving: web.NewBudget(1), decoded: web.NewBudget(1)}, tls.Server(far, config))
			const size = 100_000
			err = c.writeTLS(make([]byte, size), nil)
			far.Close()
			if n := <-readc; (err == nil) != succeeds || (n == size) != succeeds {
				t.Errorf("after a pause of %v: read %d bytes; error: %v", pause, n, err)
			}
		})
	}
}
