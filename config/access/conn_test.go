package access

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
)

// port is a listener that offers TLS. Its clients really connect over loopback, but unless the
// field loopback is true, it marks their connections as coming from another machine.
type port struct {
	net.Listener
	key      *key.Key
	loopback bool
}

func newPort(t *testing.T, loopback bool) *port {
	t.Helper()
	k, err := key.New([key.Bytes]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	config, err := k.ServerTLS(key.ServerOptions{})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := Listen(t.Context(), "127.0.0.1:0", config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return &port{ln, k, loopback}
}

func (p *port) Accept() (net.Conn, error) {
	conn, err := p.Listener.Accept()
	if err == nil {
		conn.(*client).loopback = p.loopback
	}
	return conn, err
}

func (p *port) dial(ctx context.Context, secure bool) (net.Conn, error) {
	conn, err := net.Dial("tcp", p.Addr().String())
	if err != nil || !secure {
		return conn, err
	}
	return StartTLS(ctx, conn, "", p.key.ClientTLS())
}

// The server sends its greeting, and then echoes a line from the client. It writes the echo with
// net.Buffers, to check that such a write does not bypass TLS.
func TestGreeting(t *testing.T) {
	for name, test := range map[string]struct{ loopback, secure bool }{
		"plain text on loopback": {true, false},
		"TLS on loopback":        {true, true},
		"TLS beyond loopback":    {false, true},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPort(t, test.loopback)
			go func() {
				conn, err := p.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				if Greet(conn, func() []byte { return []byte("+HELLO\n") }) == nil {
					line, _ := bufio.NewReader(conn).ReadBytes('\n')
					_, _ = (&net.Buffers{line[:1], line[1:]}).WriteTo(conn)
				}
			}()
			conn, err := p.dial(t.Context(), test.secure)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			in := bufio.NewReader(conn)
			if line, err := in.ReadString('\n'); line != "+HELLO\n" {
				t.Fatalf("%q, %v", line, err)
			}
			_, _ = io.WriteString(conn, "PING\n")
			if rest, err := io.ReadAll(in); string(rest) != "PING\n" || err != nil {
				t.Fatalf("%q, %v", rest, err)
			}
		})
	}
}

func TestNoGreetingInPlainTextBeyondLoopback(t *testing.T) {
	for name, sent := range map[string]string{"a password": "AUTH billing secret\n", "silence": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newPort(t, false)
			near, err := p.dial(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			defer near.Close()
			_, _ = io.WriteString(near, sent)
			far, err := p.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer far.Close()
			if err := Greet(far, func() []byte { t.Error("the client was greeted"); return nil }); !errors.Is(err, ErrNeedsTLS) {
				t.Fatal(err)
			}
		})
	}
}

func TestAnUnfinishedHandshakeTimesOut(t *testing.T) {
	for name, test := range map[string]struct {
		loopback bool
		sent     []byte
	}{
		"silence beyond loopback":  {false, nil},
		"one byte beyond loopback": {false, []byte{handshakeByte}},
		"one byte on loopback":     {true, []byte{handshakeByte}},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPort(t, test.loopback)
			near, err := p.dial(t.Context(), false)
			if err != nil {
				t.Fatal(err)
			}
			defer near.Close()
			_, _ = near.Write(test.sent)
			far, err := p.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer far.Close()
			far.(*client).timeout = 10 * time.Millisecond
			_ = far.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := far.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal(err)
			}
		})
	}
}

func TestARefusalBeforeTheHandshakeIsReported(t *testing.T) {
	p := newPort(t, false)
	go func() {
		if conn, err := p.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.WriteString(conn, "-ERR BUSY too many connections\n")
			_, _ = io.Copy(io.Discard, conn.(*client).tcp)
		}
	}()
	if _, err := p.dial(t.Context(), true); err == nil || !strings.Contains(err.Error(), "too many connections") {
		t.Fatal(err)
	}
}

// A client on another machine that uses plain text gets only health, readiness and metrics, even if
// it sends a correct password. A client that never completes its TLS handshake does not delay other
// clients.
func TestPlainHTTPBeyondLoopback(t *testing.T) {
	p := newPort(t, false)
	g := New(Options{Passwords: p.key.Password, IsLocal: func(net.Conn) bool { return false }})
	server := &http.Server{ConnContext: g.ConnContext, Handler: g.Handler(
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, err.Error(), http.StatusForbidden)
		},
	)}
	go func() { _ = server.Serve(p) }()
	defer server.Close()
	stalled, err := p.dial(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	defer stalled.Close()
	_, _ = stalled.Write([]byte{handshakeByte})
	for _, secure := range []bool{false, true} {
		transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return p.dial(ctx, secure) }}
		defer transport.CloseIdleConnections()
		for path, open := range map[string]bool{"/healthz": true, "/readyz": true, "/metrics": true, "/": false, "/ui/app.js": false, "/topics": false} {
			resp, err := (&http.Client{Transport: transport}).Get("http://admin:" + p.key.Password(Admin) + "@10.0.0.1:8080" + path)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if allowed := open || secure; (resp.StatusCode == http.StatusOK) != allowed || !allowed && !strings.Contains(string(body), "use https://10.0.0.1:8080") {
				t.Errorf("%s, TLS %v: %s %s", path, secure, resp.Status, body)
			}
		}
	}
}

func TestJoinedListeners(t *testing.T) {
	ports := []*port{newPort(t, true), newPort(t, true)}
	ln := join(ports[0], ports[1])
	for _, p := range ports {
		near, err := p.dial(t.Context(), false)
		if err != nil {
			t.Fatal(err)
		}
		defer near.Close()
		far, err := ln.Accept()
		if err != nil || far.LocalAddr().String() != p.Addr().String() {
			t.Fatal(far, err)
		}
		far.Close()
	}
	ln.Close()
	for _, each := range []net.Listener{ln, ports[0], ports[1]} {
		if _, err := each.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
	}
}

func TestPasswordsOfBothKeysAreAccepted(t *testing.T) {
	g := New(Options{Passwords: func(string) string { return "first" }, SecondPasswords: func(string) string { return "second" }})
	for password, want := range map[string]bool{"first": true, "second": true, "third": false} {
		if g.HasPassword(Admin, password) != want {
			t.Errorf("%s: want %v", password, want)
		}
	}
}
