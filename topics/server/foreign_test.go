package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// A web page can make a browser send an HTTP request with any body to any port of this machine. The
// port of the text protocol must not execute any line of such a request, whatever its HTTP method.
func TestTextPortRefusesWebPages(t *testing.T) {
	for name, request := range map[string]string{
		"a form": "POST / HTTP/1.1\r\nHost: 127.0.0.1:9101\r\nContent-Type: text/plain\r\n\r\nPUB orders evil\r\n",
		"LF":     "GET / HTTP/1.1\nHost: 127.0.0.1:9101\n\nPUB orders evil\n",
		// A web page may be able to use a command of the text protocol as the HTTP method.
		"verb as method":     "PING / HTTP/1.1\r\nHost: 127.0.0.1:9101\r\n\r\nPUB orders evil\r\n",
		"unknown method":     "BREW * HTTP/1.1\r\n\r\nPUB orders evil\r\n",
		"proxy":              "CONNECT orders:80 HTTP/1.1\r\n\r\nPUB orders evil\r\n",
		"HTTP/2":             "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\nPUB orders evil\r\n",
		"HTTP/0.9":           "GET /\r\nPUB orders evil\r\n",
		"a header first":     "content-type:text/plain\r\n\r\nPUB orders evil\r\n",
		"a header of a form": "------x\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\nPUB orders evil\r\n------x--\r\n",
		"a long address":     "GET /" + strings.Repeat("x", 1<<20) + " HTTP/1.1\r\n\r\nPUB orders evil\r\n",
		"a long header":      "PING / HTTP/1.1\r\nCookie: " + strings.Repeat("x", 1<<20) + "\r\n\r\nPUB orders evil\r\n",
		"a session of TLS":   "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\nPUB orders evil\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			st := newStory(t)
			conn := st.conn("")
			go func() { _, _ = io.WriteString(conn, request) }()
			answer, err := io.ReadAll(conn.in)
			if err != nil && !strings.Contains(err.Error(), "reset") {
				t.Fatal(err)
			}
			if !strings.HasSuffix(string(answer), "; closing\n") || !strings.Contains(string(answer), "port 9201") {
				t.Errorf("answered %q", answer)
			}
			if topics := st.fake.Topics("", 10); len(topics) != 0 {
				t.Errorf("it has published to %v", topics[0].Name)
			}
		})
	}
}

// A TLS handshake with the port of the text protocol must fail. This matters because a web site can
// make a browser start such a handshake, and can choose some of the bytes in it.
func TestTheTextPortDoesNotSpeakTLS(t *testing.T) {
	st := newStory(t)
	conn, err := net.DialTimeout("tcp", st.addr, 10*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := tls.Client(conn, &tls.Config{ServerName: "localhost"}).Handshake(); err == nil {
		t.Error("it does")
	}
}

// A valid request that merely resembles HTTP is still served.
func TestRequestsThatLookLikeHTTP(t *testing.T) {
	st := newStory(t)
	st.hear("", 1)
	st.say("", "PUB a GET / HTTP/1.1", "PING Host: x", "PUBN a 8", "Host: x\n", "HELP HTTP/1.1")
	st.expect("", "+ACK a 0", "PONG Host: x", "+ACK a 1")
}

// Refused connections and internal errors are logged once, not for each request.
func TestErrorsCausedByClientsAreLoggedOnce(t *testing.T) {
	var said lineBuffer
	st := newStory(t, func(o *Options) {
		o.MaxConnections, o.Logger = 1, slog.New(slog.NewTextHandler(&said, nil))
	})
	st.hear("", 1)
	st.say("", "SUB a s")
	st.hear("", 1)
	st.fake.OnEnsure(func(context.Context, string) error { return errors.New("disk of cheese") })
	for i := range 20 {
		st.hear(fmt.Sprint(i+2), 1)
		st.say("", "PUB a x")
		st.hear("", 1)
	}
	for _, message := range []string{"refused a connection", "unexpected error while handling a request"} {
		if n := strings.Count(said.String(), message); n != 1 {
			t.Errorf("%d lines say %q", n, message)
		}
	}
}

// lineBuffer collects a log.
type lineBuffer struct {
	mu   sync.Mutex // guards text
	text strings.Builder
}

func (l *lineBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lineBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
