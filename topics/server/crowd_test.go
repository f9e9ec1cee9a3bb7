package server

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// At the connection limit, a new client replaces the one that has been idle for longest. Clients
// that are waiting for an answer or for messages stay connected. If no client is idle, the new one
// is refused.
func TestIdleClientsMakeRoom(t *testing.T) {
	st := newStory(t, func(o *Options) { o.MaxConnections = 4 })
	_ = st.event([]string{"topic", "a"})
	idle := func(want int) {
		t.Helper()
		eventually(t, 10*time.Second, func() bool {
			st.srv.crowd.mu.Lock()
			defer st.srv.crowd.mu.Unlock()
			n := 0
			for s := range st.srv.crowd.open {
				if s.idleSince() != 0 {
					n++
				}
			}
			return n == want
		})
	}
	for i, name := range []string{"waits", "reads", "old", "new"} {
		st.hear(name, 1)
		idle(i + 1)
	}
	st.say("reads", "SUB b s")
	st.expect("reads", "+SUB s")
	st.fake.Hold()
	st.say("waits", "PUB a 1")
	st.fake.WaitHeld(1)
	idle(2)
	for _, gone := range []string{"old", "new"} {
		newcomer := "instead of " + gone
		st.hear(newcomer, 1)
		st.say(newcomer, "SUB b s")
		st.expect(newcomer, "+SUB s")
		st.expect(gone, "-ERR BUSY too many connections (the maximum is 4); closing this one, which was idle the longest")
		if line, _ := st.step("S" + gone + ": ?"); line != "S"+gone+": <EOF>" {
			t.Errorf("heard %q", line)
		}
	}
	st.expect("one too many", "-ERR BUSY too many connections (the maximum is 4): try another node, or later")
	st.fake.Release()
	st.expect("waits", "+ACK a 0")
	st.say("waits", "PUB b 2")
	st.expect("waits", "+ACK b 0")
	st.expect("reads", "MSG b s 0", "2")
}

// The node's HTTP server publishes through internal sessions, which do not count towards the
// connection limit.
func TestClientsDoNotLockOutHTTP(t *testing.T) {
	inBubble(t, Options{MaxConnections: 1}, func(t *testing.T, b *bubble) {
		conn, _ := b.tcp.Dial(t.Context(), "", "")
		defer conn.Close()
		go func() { _, _ = io.WriteString(conn, "SUB other\n") }()
		in := bufio.NewReader(conn)
		for range 2 {
			if _, err := in.ReadString('\n'); err != nil {
				t.Fatal(err)
			}
		}
		if status, body := b.publish("/topics/t/messages", "x"); status != 200 {
			t.Errorf("%d %s", status, body)
		}
	})
}

// Clients that publish without reading the answers fill the node's memory. They are disconnected
// once other clients have waited a second for memory.
func TestClientsThatDoNotReadDoNotBlockOthers(t *testing.T) {
	inBubble(t, Options{SessionBytes: 64 << 10, NodeBytes: 256 << 10}, func(t *testing.T, b *bubble) {
		for range 10 {
			conn, _ := b.tcp.Dial(t.Context(), "", "")
			defer conn.Close()
			go func() {
				for i := 0; ; i++ {
					if _, err := fmt.Fprintf(conn, "PUB t %d\n", i); err != nil {
						return
					}
				}
			}()
		}
		synctest.Wait()
		conn, _ := b.tcp.Dial(t.Context(), "", "")
		defer conn.Close()
		begin := time.Now()
		go func() { _, _ = io.WriteString(conn, "PUB mine x\n") }()
		in := bufio.NewReader(conn)
		for range 2 {
			line, err := in.ReadString('\n')
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasPrefix(line, "+ACK mine") {
				if d := time.Since(begin); d > 5*time.Second {
					t.Errorf("it took %v", d)
				}
				return
			}
		}
		t.Error("no answer")
	})
}

// Clients that request large messages without reading them cannot exhaust the node's memory. They
// are disconnected once other clients have waited a second for memory.
func TestLargeMessagesForClientsThatDoNotRead(t *testing.T) {
	for name, request := range map[string]string{
		"subscribe": "SUB t from=earliest\n", "by time": "SUB t from=earliest order=time\n",
		"history": "HISTORY t\n", "backwards": "HISTORY t last=1 reverse\n", "last": "HISTORY t last=1\n",
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, Options{NodeBytes: 8 << 20}, func(t *testing.T, b *bubble) {
				if status, body := b.publish("/topics/t/messages", strings.Repeat("x", 900_000)); status != 200 {
					t.Fatal(status, body)
				}
				before := heapBytes()
				for range 50 {
					conn, _ := b.tcp.Dial(t.Context(), "", "")
					defer conn.Close()
					go func() { _, _ = io.WriteString(conn, request) }()
					if _, err := bufio.NewReaderSize(conn, 16).ReadString('\n'); err != nil { // the greeting
						t.Fatal(err)
					}
				}
				synctest.Wait()
				if used := heapBytes() - before; used > 25<<20 {
					t.Errorf("50 clients occupy %d MiB", used>>20)
				}
				conn, _ := b.tcp.Dial(t.Context(), "", "")
				defer conn.Close()
				go func() { _, _ = io.WriteString(conn, request) }()
				begin, in := time.Now(), bufio.NewReader(conn)
				for line := ""; !strings.HasPrefix(line, "xxx"); {
					var err error
					if line, err = in.ReadString('\n'); err != nil {
						t.Fatal(err)
					}
				}
				if d := time.Since(begin); d > 10*time.Second {
					t.Errorf("another client waited for %v", d)
				}
			})
		})
	}
}

func heapBytes() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// A request counts against the node's memory as soon as it begins to arrive. If it is still
// incomplete after a second and other clients need the memory, it is dropped.
func TestUnfinishedRequestsAreBounded(t *testing.T) {
	for name, begin := range map[string]string{"line": "PUB t ", "payload": "PUBN t 1048576\n"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, Options{NodeBytes: 16 << 20}, func(t *testing.T, b *bubble) {
				sent := 0
				for range 40 {
					conn, _ := b.tcp.Dial(t.Context(), "", "")
					defer conn.Close()
					go func() { _, _ = io.Copy(io.Discard, conn) }()
					// write until the server stops reading
					_ = conn.SetWriteDeadline(time.Now().Add(time.Millisecond))
					n, err := io.WriteString(conn, begin+strings.Repeat("x", 1<<20-1))
					if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
						t.Fatal(err)
					}
					sent += n
				}
				if sent > 10<<20 {
					t.Errorf("%d bytes of unfinished requests were taken, of 8 MiB", sent)
				}
				conn, _ := b.tcp.Dial(t.Context(), "", "")
				defer conn.Close()
				go func() { fmt.Fprintf(conn, "PUBN mine 100000\n%s\n", strings.Repeat("x", 100_000)) }()
				start, in := time.Now(), bufio.NewReader(conn)
				for range 2 {
					if _, err := in.ReadString('\n'); err != nil {
						t.Fatal(err)
					}
				}
				if d := time.Since(start); d > 10*time.Second {
					t.Errorf("another client waited for %v", d)
				}
			})
		})
	}
}

// The body of every HTTP request counts against the node's memory while it is read.
func TestBodiesAreCounted(t *testing.T) {
	for _, path := range []string{"POST /topics/t/messages", "PUT /v1/topics/t"} {
		inBubble(t, Options{}, func(t *testing.T, b *bubble) {
			conn, _ := b.web.Dial(t.Context(), "", "")
			fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10000\r\n\r\n{", path)
			if synctest.Wait(); b.s.bytes.InUse() != 10_000 {
				t.Errorf("%s: %d bytes are counted for a body of 10000", path, b.s.bytes.InUse())
			}
			conn.Close()
			if synctest.Wait(); b.s.bytes.InUse() != 0 {
				t.Errorf("%s: %d bytes are counted after its end", path, b.s.bytes.InUse())
			}
		})
	}
}
