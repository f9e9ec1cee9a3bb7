package server

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
)

// ask opens a connection, sends one request and returns the first line of the answer.
func (b *bubble) ask(request string) (answer string, in *bufio.Reader) {
	b.t.Helper()
	conn, _ := b.tcp.Dial(b.t.Context(), "", "")
	b.t.Cleanup(func() { conn.Close() })
	go func() { _, _ = io.WriteString(conn, request+"\n") }()
	in = bufio.NewReader(conn)
	answer, err := in.ReadString('\n')
	if strings.HasPrefix(answer, "+HELLO ") {
		answer, err = in.ReadString('\n')
	}
	if err != nil {
		b.t.Fatal(err)
	}
	synctest.Wait()
	return answer, in
}

// The server has its maximum number of connections, and none of them is idle. Clients that run as
// the node's user, such as the controller, can still connect, because a few extra places are
// reserved for them. If those are taken too, the oldest connection in a reserved place is closed.
func TestOwnProgramsHaveReservedPlaces(t *testing.T) {
	var own atomic.Bool
	guard := access.New(access.Options{Passwords: func(string) string { return "secret" }, IsLocal: func(net.Conn) bool { return own.Load() }})
	inBubble(t, Options{MaxConnections: 32, Guard: guard}, func(t *testing.T, b *bubble) {
		own.Store(true)
		var busy []*bufio.Reader
		for range 34 {
			answer, in := b.ask("SUB t s")
			if answer != "+SUB s\n" {
				t.Fatal(answer)
			}
			busy = append(busy, in)
		}
		own.Store(false)
		if answer, _ := b.ask("PING"); !strings.HasPrefix(answer, "-ERR BUSY too many connections (the maximum is 32): ") {
			t.Errorf("a client of another user: %s", answer)
		}
		own.Store(true)
		if answer, _ := b.ask("PUB t x"); !strings.HasPrefix(answer, "+ACK t 0 ") {
			t.Errorf("a client of the node's own user: %s", answer)
		}
		for i, in := range busy {
			line, err := in.ReadString('\n')
			if want := "-ERR BUSY too many connections (the maximum is 32); closing this one, which had a reserved place the longest\n"; i == 32 && line != want {
				t.Errorf("the first one with a reserved place: %q %v, want %q", line, err, want)
			} else if i != 32 && !strings.HasPrefix(line, "MSG t s ") {
				t.Errorf("connection %d: %q %v", i, line, err)
			}
		}
	})
}

// A client that does not read is closed to make room for another one, even though it has replies
// pending.
func TestClientsThatDoNotReadMakeRoom(t *testing.T) {
	inBubble(t, Options{MaxConnections: 1}, func(t *testing.T, b *bubble) {
		conn, _ := b.tcp.Dial(t.Context(), "", "")
		defer conn.Close()
		go fmt.Fprint(conn, "SUB t\n")
		<-time.After(11 * time.Second)
		if answer, _ := b.ask("PING"); answer != "PONG\n" {
			t.Error(answer)
		}
		<-time.After(2 * time.Second)
		if n := b.s.sessions.Load(); n != 1 {
			t.Errorf("%d connections are open, the maximum is 1", n)
		}
	})
}
