package server

import (
	"bufio"
	"context"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend/backendtest"
	"github.com/wiber/wiber/topics/client"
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

// Neither requests nor wrong passwords extend the time for a login.
func TestStrangersAreClosedAfterTheLoginTimeout(t *testing.T) {
	withPermissions(t, func(t *testing.T, b *bubble, _ func(access.Rules)) {
		silent, talking, slow := b.logIn(access.Anyone), b.logIn(access.Anyone), b.logIn(access.Anyone)
		unlisted := b.logIn("stranger")
		<-time.After(loginTimeout - time.Millisecond)
		talking.expect("PING", "PONG")
		talking.expect("AUTH shop guessed", "-ERR AUTH wrong name or password")
		slow.expect("AUTH shop pw", "+OK")
		for l, want := range map[*login]string{
			silent: noLoginLine, talking: noLoginLine,
			unlisted: "-ERR DENIED closing the connection after 120 s, because stranger has no permissions: add ",
		} {
			l.expect("", want)
			l.expect("", "EOF")
		}
		<-time.After(2 * loginTimeout)
		slow.expect("PUB shop x", "+ACK")
	})
}

const noLoginLine = `-ERR AUTH closing the connection, because it has not logged in within 120 s: reconnect and send "AUTH NAME PASSWORD"`

func TestClientsWithPermissionsHaveNoLoginTimeout(t *testing.T) {
	withPermissions(t, func(t *testing.T, b *bubble, set func(access.Rules)) {
		before := b.logIn(access.Anyone)
		set(access.Rules{access.Anyone: {Write: []string{"shop"}}})
		after := b.logIn(access.Anyone)
		<-time.After(2 * loginTimeout)
		before.expect("PUB shop x", "+ACK")
		after.expect("PUB shop x", "+ACK")
	})
}

// The Go client keeps its connection after a publish. If the server closes that connection because
// the name has no permissions, the next publish must not get the old error.
func TestTheGoClientReconnectsAfterTheLoginTimeout(t *testing.T) {
	withPermissions(t, func(t *testing.T, b *bubble, set func(access.Rules)) {
		synctest.Wait()
		dialing.Store(true)
		defer dialing.Store(false)
		dials := 0
		c, err := client.New(client.Options{
			Nodes: []string{"n1"},
			Login: func() (string, string, error) { return "late", "pw", nil },
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				dials++
				return b.tcp.Dial(ctx, "", addr)
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		m := client.Message{Topic: "shop", Value: []byte("x")}
		if _, err := c.Publish(t.Context(), m); err == nil || !strings.Contains(err.Error(), "DENIED") {
			t.Fatal(err)
		}
		synctest.Wait()
		before := dials
		<-time.After(2 * loginTimeout)
		synctest.Wait()
		if dials != before {
			t.Errorf("the idle client has reconnected %d times", dials-before)
		}
		set(access.Rules{"late": {Write: []string{"shop"}}})
		if _, err := c.Publish(t.Context(), m); err != nil || dials == before {
			t.Errorf("%v, after %d new connections", err, dials-before)
		}
	})
}

// loginClock passes the function of each login timer to the test, which then calls it. No timer
// expires by itself, so a busy machine cannot cut off the last reply.
type loginClock struct {
	timesvc.Clock
	timeoutc chan func()
}

func (c loginClock) AfterFunc(d time.Duration, f func()) timesvc.Timer {
	if d == loginTimeout {
		c.timeoutc <- f
	}
	return c.Clock.AfterFunc(time.Hour, f)
}

// On a port with TLS, the timeout applies after a handshake, and also while the server is still
// waiting for the client's first byte.
func TestLoginTimeoutOnAPortWithTLS(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	k, err := key.New([key.Bytes]byte{1})
	check(err)
	config, err := k.ServerTLS(key.ServerOptions{})
	check(err)
	clock := loginClock{timesvc.NewSystem(timesvc.Skew{}), make(chan func(), 2)}
	srv, err := New(Options{Guard: guardWithoutLocals(), Backend: backendtest.New(), Clock: clock})
	check(err)
	ln, err := access.Listen(t.Context(), "127.0.0.1:0", config)
	check(err)
	served := make(chan error, 1)
	go func() { served <- srv.ServeTCP(t.Context(), ln) }()
	t.Cleanup(func() { check(<-served) })
	for _, secure := range []bool{true, false} {
		conn, err := net.Dial("tcp", ln.Addr().String())
		check(err)
		defer conn.Close()
		check(conn.SetDeadline(timesvc.Deadline(time.Minute)))
		if secure {
			conn, err = access.StartTLS(t.Context(), conn, "", k.ClientTLS())
			check(err)
		}
		in := bufio.NewReader(conn)
		_, err = in.ReadString('\n') // the greeting
		check(err)
		select {
		case timeout := <-clock.timeoutc:
			timeout()
		default:
			t.Fatalf("TLS %t: the login timer is not running", secure)
		}
		if rest, err := io.ReadAll(in); err != nil || !strings.HasPrefix(string(rest), noLoginLine) {
			t.Errorf("TLS %t: %q, %v", secure, rest, err)
		}
	}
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
