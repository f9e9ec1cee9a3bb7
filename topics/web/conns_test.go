package web

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/web/webtest"
)

// At the limit, a new connection replaces one that is idle or is still sending its request header.
// If there is no such connection, it replaces the one whose request began first.
func TestANewConnectionReplacesAnOldOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := make(chan struct{})
		s := NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/long" {
				select {
				case <-gate:
				case <-r.Context().Done():
				}
			}
		}), access.New(access.Options{}), slog.New(slog.DiscardHandler), 4)
		l := webtest.NewListener()
		served := make(chan error)
		go func() { served <- s.Serve(l) }()
		open := func(send string) net.Conn {
			ours, _ := l.Dial(t.Context(), "", "")
			if _, err := io.WriteString(ours, send); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return ours
		}
		closed := func(c net.Conn) bool {
			_ = c.SetReadDeadline(time.Now().Add(-time.Second)) // poll without blocking
			_, err := c.Read(make([]byte, 1))
			_ = c.SetReadDeadline(time.Time{})
			return !errors.Is(err, os.ErrDeadlineExceeded)
		}
		const long = "GET /long HTTP/1.1\r\nHost: x\r\n\r\n"
		conns := []net.Conn{open(long), open("GET / HT"), open(""), open(long)}
		// The connection with the incomplete header is closed first, then the one that has sent
		// nothing, and then those with the oldest requests.
		for _, gone := range []int{1, 2, 0, 3} {
			next := open(long)
			for i, c := range conns {
				if closed(c) != (i == gone) {
					t.Errorf("connection %d should be closed; connection %d is closed: %v", gone, i, closed(c))
				}
			}
			conns[gone] = next
		}
		close(gate)
		for i, c := range conns {
			if r, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil || r.StatusCode != http.StatusOK {
				t.Errorf("connection %d: %v", i, err)
			}
		}
		// A new request resets a connection's idle time, so after requests on the other three
		// connections, conns[3] has been idle the longest.
		for _, c := range conns[:3] {
			fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: x\r\n\r\n")
			if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if open(""); !closed(conns[3]) || closed(conns[0]) {
			t.Error("want the connection that was idle for longest to be closed")
		}
		_ = s.Close()
		<-served
	})
}
