package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// connect returns a connection to the text port that has read the greeting.
func (b *bubble) connect() (net.Conn, *bufio.Reader) {
	b.t.Helper()
	conn, _ := b.tcp.Dial(b.t.Context(), "", "")
	b.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(5 * time.Minute))
	in := bufio.NewReader(conn)
	if _, err := in.ReadString('\n'); err != nil {
		b.t.Fatal(err)
	}
	return conn, in
}

// Together the lines need more memory than the node has for arriving requests. Each client holds
// some of it when the second part of its line arrives.
func TestLongLinesInTwoPartsAreAllAcknowledged(t *testing.T) {
	t.Parallel()
	line := "PUB t " + strings.Repeat("x", 250_000) + "\n"
	for _, cut := range []int{20_000, 100_000} {
		inBubble(t, Options{NodeBytes: 2 << 20}, func(t *testing.T, b *bubble) {
			var clients sync.WaitGroup
			for i := range 16 {
				conn, in := b.connect()
				clients.Go(func() {
					_, _ = io.WriteString(conn, line[:cut])
					<-time.After(300 * time.Millisecond)
					_, _ = io.WriteString(conn, line[cut:])
					if reply, err := in.ReadString('\n'); !strings.HasPrefix(reply, "+ACK t ") {
						t.Errorf("client %d, with %d bytes in the first part: %q, %v", i, cut, reply, err)
					}
				})
			}
			clients.Wait()
			if synctest.Wait(); b.s.unfinished.InUse() != 0 {
				t.Errorf("%d bytes are still reserved", b.s.unfinished.InUse())
			}
		})
	}
}

func TestWaitingForMemoryIsNotTheClientsFault(t *testing.T) {
	t.Parallel()
	inBubble(t, Options{NodeBytes: 512 << 10}, func(t *testing.T, b *bubble) {
		all, _ := b.s.bytes.Acquire(t.Context(), b.s.bytes.Total())
		var clients sync.WaitGroup
		for range 3 {
			conn, in := b.connect()
			clients.Go(func() {
				_, _ = io.WriteString(conn, "PUB t "+strings.Repeat("x", 10_000))
				_, _ = io.WriteString(conn, strings.Repeat("x", 10_000))
				<-time.After(time.Millisecond)
				_, _ = io.WriteString(conn, strings.Repeat("x", 200_000)+"\n")
				if reply, err := in.ReadString('\n'); !strings.HasPrefix(reply, "+ACK t ") {
					t.Errorf("%q, %v", reply, err)
				}
			})
		}
		<-time.After(5 * patienceWhenFull)
		b.s.bytes.Release(all)
		clients.Wait()
	})
}

// An HTTP publish holds memory for its body while a session of the node publishes it. That session
// must not queue behind a request that waits for the body's memory, as a large Kafka batch does.
func TestAnHTTPPublishDoesNotWaitForItsOwnMemory(t *testing.T) {
	t.Parallel()
	inBubble(t, Options{NodeBytes: 1 << 20}, func(t *testing.T, b *bubble) {
		const size = 100_000
		conn, _ := b.web.Dial(t.Context(), "", "")
		defer conn.Close()
		fmt.Fprintf(conn, "POST /topics/t/messages HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", size)
		synctest.Wait()
		go func() {
			all, _ := b.s.bytes.Acquire(t.Context(), b.s.bytes.Total())
			b.s.bytes.Release(all)
		}()
		synctest.Wait()
		_, _ = conn.Write(make([]byte, size))
		if status, _ := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(status, " 200 ") {
			t.Errorf("the response begins with %q", status)
		}
	})
}

// A client that reads no replies fills its session's budget. Its next long request then waits with
// memory for arriving requests.
func TestAClientThatDoesNotReadGivesUpItsLongRequest(t *testing.T) {
	t.Parallel()
	inBubble(t, Options{NodeBytes: 256 << 10, SessionBytes: 32 << 10}, func(t *testing.T, b *bubble) {
		long := fmt.Sprintf("PUBN t 100000\n%s\n", make([]byte, 100_000))
		deaf, _ := b.connect()
		_, _ = io.WriteString(deaf, "PING\n")
		synctest.Wait()
		_, _ = io.WriteString(deaf, "PING\n"+long)
		conn, in := b.connect()
		start := time.Now()
		_, _ = io.WriteString(conn, long)
		if reply, err := in.ReadString('\n'); !strings.HasPrefix(reply, "+ACK t ") || time.Since(start) > 2*patienceWhenFull {
			t.Errorf("after %v: %q, %v", time.Since(start), reply, err)
		}
	})
}

// HISTORY with last= reads batches in a goroutine of its own. Here it gets the whole budget while
// a subscription of the same session waits for that budget.
func TestAHistoryDoesNotBlockItsOwnSession(t *testing.T) {
	t.Parallel()
	inBubble(t, Options{NodeBytes: largeBytes}, func(t *testing.T, b *bubble) {
		makeTopics(t, b.fake, 2, "a", "b")
		large := gzipBatch(t, 1, 2*largeBytes, 1)
		b.fake.Append("a", 0, large)
		all, _ := b.s.large.Acquire(t.Context(), b.s.large.Total())
		in := b.request("SUB b s\nHISTORY a last=1")
		_, _ = in.ReadString('\n')
		synctest.Wait()
		b.fake.Append("b", 0, large)
		synctest.Wait()
		b.s.large.Release(all)
		for line := ""; !strings.HasPrefix(line, "+END a n=1 "); {
			var err error
			if line, err = in.ReadString('\n'); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// resettable is a connection that can report a reset, like those of package access.
type resettable struct {
	net.Conn
	reset atomic.Bool
}

func (c *resettable) Broken() bool { return c.reset.Load() }

func TestClosingAConnectionCancelsItsWait(t *testing.T) {
	t.Parallel()
	for _, request := range []string{"PING\n", "PUBN t 100000\n", "PUB t " + strings.Repeat("x", 20_000), "HISTORY large\n", "HISTORY large last=1\n"} {
		for _, by := range []string{"the client", "the node"} {
			inBubble(t, Options{}, func(t *testing.T, b *bubble) {
				makeTopics(t, b.fake, 2, "large")
				b.fake.Append("large", 0, gzipBatch(t, 1, 2*largeBytes, 1))
				full := b.s.unfinished
				if strings.HasPrefix(request, "PING") {
					full = b.s.bytes
				} else if strings.HasPrefix(request, "HISTORY") {
					full = b.s.large
				}
				_, _ = full.Acquire(t.Context(), full.Total())
				near, far := net.Pipe()
				defer near.Close()
				go func() { _, _ = io.Copy(io.Discard, near) }()
				go func() { _, _ = io.WriteString(near, request) }()
				conn := &resettable{Conn: far}
				s := newSession(b.s, conn)
				go b.s.serveSession(t.Context(), t.Context(), s)
				if synctest.Wait(); !full.Wanted() {
					t.Fatalf("%.20q does not wait", request)
				}
				if by == "the client" {
					conn.reset.Store(true)
				} else {
					s.dismiss(errAuth)
				}
				<-time.After(linger)
				if synctest.Wait(); full.Wanted() || b.s.sessions.Load() != 0 {
					t.Errorf("%.20q still waits after %s has closed the connection", request, by)
				}
			})
		}
	}
}
