package server

import (
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend/backendtest"
)

// guardWithoutLocals returns a Guard that requires the password "pw" from all clients.
func guardWithoutLocals() *access.Guard {
	return access.New(access.Options{Passwords: func(string) string { return "pw" }, IsLocal: func(net.Conn) bool { return false }})
}

// flood opens a connection that sends many requests without a password, and reads no reply.
func (b *bubble) flood() {
	stranger := b.logIn(access.Anyone)
	go func() { _, _ = io.WriteString(stranger.conn, strings.Repeat("PING\n", 20_000)) }()
	synctest.Wait()
}

func TestStrangersCannotTakeTheMemoryOfOthers(t *testing.T) {
	inBubble(t, Options{Guard: guardWithoutLocals()}, func(t *testing.T, b *bubble) {
		b.flood()
		if used := b.s.bytes.InUse(); used > fewBytes {
			t.Errorf("unread replies hold %d bytes", used)
		}
		for _, request := range []string{"PUBN t 100000", "PING " + strings.Repeat("x", 100_000)} {
			stranger := b.logIn(access.Anyone)
			stranger.expect(request, "-ERR AUTH a password is required")
			stranger.expect("", "EOF")
		}
		b.logIn(access.Admin).expect("PUB t "+strings.Repeat("x", 100_000), "+ACK")
	})
}

func TestStrangersCannotLockOutOthers(t *testing.T) {
	inBubble(t, Options{Guard: guardWithoutLocals(), MaxConnections: 1}, func(t *testing.T, b *bubble) {
		b.flood()
		answer, _ := b.ask("AUTH admin pw")
		if answer != "+OK\n" {
			t.Error(answer)
		}
	})
}

// At its limit of connections, a node still has some reserved places for trusted clients. A client
// that runs as the same system user as the node gets such a place even before it has logged in.
// This matters for the controller, which must log in if it connects to the node's network address.
func TestTheOwnUserHasAReservedPlaceBeforeItLogsIn(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports the user of a connection")
	}
	srv, err := New(Options{Guard: guardWithoutLocals(), Backend: backendtest.New(), Clock: timesvc.NewSystem(timesvc.Skew{})})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := access.Listen(t.Context(), "127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer near.Close()
	own, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	const most = 16
	other, _ := net.Pipe()
	for i := range most + 1 {
		if _, _, ok := srv.crowd.enter(newSession(srv, other), most); ok != (i < most) {
			t.Fatalf("connection %d of another user: ok is %v", i, ok)
		}
	}
	if gone, _, ok := srv.crowd.enter(newSession(srv, own), most); !ok || gone != nil {
		t.Errorf("ok is %v; another connection was closed: %v", ok, gone != nil)
	}
}
