package server

import (
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
)

// Before AUTH, requests that read or change data are refused, but the connection remains usable.
// The refusal is also logged, because a client that disconnects right after sending never sees the
// error.
func TestRequestsNeedAPassword(t *testing.T) {
	var log lineBuffer
	st := newStory(t, func(o *Options) {
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		o.Guard = access.New(access.Options{
			Passwords: func(name string) string { return "secret-of-" + name },
			IsLocal:   func(net.Conn) bool { return false },
		})
	})
	for line := range strings.Lines(`S: +HELLO wiber/1 node=n1 cluster=demo now=1795341600000000 eps=0 max=100 auth=required
C: PING
S: PONG
C: PUB orders one
S: -ERR AUTH a password is required: send "AUTH NAME PASSWORD" first; "wiberctl password NAME" prints the password
C: PUBN orders 7 tag=a
C: PUB x y
S: -ERR AUTH a password is required: send "AUTH NAME PASSWORD" first; "wiberctl password NAME" prints the password tag=a
C: TOPICS
S: -ERR AUTH a password is required: send "AUTH NAME PASSWORD" first; "wiberctl password NAME" prints the password
C: AUTH billing secret-of-shop
S: -ERR AUTH wrong name or password: "wiberctl password NAME" prints the password
C: AUTH a%20b secret-of-a%20b
S: -ERR AUTH wrong name or password: "wiberctl password NAME" prints the password
C: INFO
S: -ERR AUTH a password is required: send "AUTH NAME PASSWORD" first; "wiberctl password NAME" prints the password
C: AUTH admin secret-of-admin
S: +OK
C: TOPICS
S: +END n=0
`) {
		line = strings.TrimSuffix(line, "\n")
		if got, err := st.step(line); err != nil || got != line {
			t.Fatalf("want %s\ngot  %s %v", line, got, err)
		}
	}
	if n := strings.Count(log.String(), `msg="refused a request: the client gave no password"`); n != 1 {
		t.Errorf("%d warnings in the log, want 1:\n%s", n, log.String())
	}
}

func TestLocalClientsNeedNoPassword(t *testing.T) {
	st := newStory(t, func(o *Options) {
		o.Guard = access.New(access.Options{
			Passwords: func(string) string { return "secret" },
			IsLocal:   func(net.Conn) bool { return true },
		})
	})
	for _, line := range []string{"S: +HELLO wiber/1 node=n1 cluster=demo now=1795341600000000 eps=0 max=100", "C: TOPICS", "S: +END n=0"} {
		if got, err := st.step(line); err != nil || got != line {
			t.Fatalf("want %s\ngot  %s %v", line, got, err)
		}
	}
}
