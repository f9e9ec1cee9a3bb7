package web

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/web/webtest"
)

// streamsOf serves streams until the test ends. feed produces the content of each stream.
func streamsOf(t *testing.T, feed func(*http.Request, *Stream)) (l *webtest.Listener, s *Streams) {
	return streamsEndingWith(t, "the end", feed)
}

// streamsEndingWith is like streamsOf, with the given reason in the close frame.
func streamsEndingWith(t *testing.T, reason string, feed func(*http.Request, *Stream)) (l *webtest.Listener, s *Streams) {
	l = webtest.NewListener()
	s = NewStreams(timesvc.NewSystem(timesvc.Skew{}))
	web := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		st, err := s.Open(w, r)
		if err != nil {
			WriteError(w, err)
			return
		}
		if err := st.Begin("text/plain"); err != nil {
			t.Error(err)
		}
		feed(r, st)
		st.End(websocket.CloseNormalClosure, reason)
	})}
	served := make(chan error)
	go func() { served <- web.Serve(l) }()
	t.Cleanup(func() {
		if err := s.Close(context.Background()); err != nil {
			t.Error(err)
		}
		web.Close()
		<-served
	})
	return l, s
}

// open requests a stream, as a WebSocket if how is "frames" and as a plain HTTP response otherwise.
// The returned function next reads the next frame or line.
func open(t *testing.T, l *webtest.Listener, how, path string) (next func() (string, error), conn net.Conn) {
	t.Helper()
	if how == "frames" {
		dialer := websocket.Dialer{NetDialContext: l.Dial}
		ws, _, err := dialer.DialContext(t.Context(), "ws://test"+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		return func() (string, error) {
			_, text, err := ws.ReadMessage()
			return strings.TrimSpace(string(text)), err
		}, ws.NetConn()
	}
	c, _ := l.Dial(t.Context(), "", "")
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: test\r\n\r\n", path); err != nil {
		t.Fatal(err)
	}
	r := bufio.NewReader(c)
	resp, err := http.ReadResponse(r, nil)
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(resp.Body)
	return func() (string, error) {
		if !lines.Scan() {
			return "", errors.Join(lines.Err(), io.EOF)
		}
		return lines.Text(), nil
	}, c
}

// A client that reads nothing is disconnected after writeWait. Other clients are not delayed.
func TestAClientThatDoesNotReadIsDisconnected(t *testing.T) {
	for _, how := range []string{"lines", "frames"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cut := make(chan time.Duration, 1)
				l, s := streamsOf(t, func(r *http.Request, st *Stream) {
					stuck := r.URL.Path == "/stuck"
					text := strings.Repeat("x", 8<<10) // more than any buffer
					for i := 0; ; i++ {
						if !stuck {
							text = fmt.Sprint(i)
							time.Sleep(time.Second)
						}
						begin := time.Now()
						if st.Send([]byte(text+"\n")) != nil {
							if stuck {
								cut <- time.Since(begin)
							}
							break
						}
					}
					if st.Context().Err() == nil {
						t.Error("the context of a disconnected stream has not ended")
					}
				})
				_, conn := open(t, l, how, "/stuck")
				next, other := open(t, l, how, "/")
				for i := range 30 {
					begin := time.Now()
					if got, err := next(); err != nil || got != fmt.Sprint(i) {
						t.Fatalf("%q, %v", got, err)
					}
					if d := time.Since(begin); d != time.Second {
						t.Errorf("message %d arrived after %v", i, d)
					}
				}
				if d := <-cut; d != writeWait {
					t.Errorf("disconnected after %v", d)
				}
				synctest.Wait()
				if s.open != 1 {
					t.Errorf("%d streams are open, want 1", s.open)
				}
				if n, err := io.Copy(io.Discard, conn); err != nil || n > 8<<10 {
					t.Errorf("%d bytes were buffered for the client, %v", n, err)
				}
				other.Close()
			})
		})
	}
}

// A WebSocket is closed if its client does not answer pings.
func TestAWebSocketWithoutPongsIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan time.Duration, 1)
		l, _ := streamsOf(t, func(r *http.Request, st *Stream) {
			begin := time.Now()
			<-st.Context().Done()
			if r.URL.Path == "/silent" {
				ended <- time.Since(begin)
			}
		})
		_, silent := open(t, l, "frames", "/silent")
		go func() { _, _ = io.Copy(io.Discard, silent) }() // reads pings, but does not answer
		next, there := open(t, l, "frames", "/there")
		gone := make(chan error, 1)
		go func() { _, err := next(); gone <- err }()
		if d := <-ended; d != pongWait {
			t.Errorf("closed after %v", d)
		}
		time.Sleep(10 * pongWait)
		select {
		case err := <-gone:
			t.Errorf("a client that answers pings was disconnected: %v", err)
		default:
		}
		there.Close()
		<-gone
	})
}

// A reason that is too long for a close frame must not be cut in the middle of a character, because
// browsers and gorilla/websocket reject a reason that is not valid UTF-8.
func TestLongCloseReasonIsCutBetweenCharacters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := streamsEndingWith(t, strings.Repeat("é", 100), func(*http.Request, *Stream) {})
		next, conn := open(t, l, "frames", "/")
		defer conn.Close()
		if _, err := next(); !websocket.IsCloseError(err, websocket.CloseNormalClosure) {
			t.Errorf("the stream ended with %v", err)
		}
	})
}

func TestStreamsEndWithTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := streamsOf(t, func(_ *http.Request, st *Stream) { <-st.Context().Done() })
		next, conn := open(t, l, "frames", "/")
		refused := func() {
			t.Helper()
			web := &http.Client{Transport: &http.Transport{DialContext: l.Dial, DisableKeepAlives: true}}
			resp, err := web.Get("http://test/")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			if body, err := io.ReadAll(resp.Body); resp.StatusCode != 503 || !strings.Contains(string(body), "BUSY") {
				t.Errorf("%d %s %v", resp.StatusCode, body, err)
			}
		}
		closed := make(chan error)
		go func() { closed <- s.Close(t.Context()) }()
		if _, err := next(); !websocket.IsCloseError(err, websocket.CloseNormalClosure) {
			t.Errorf("the stream ended with %v", err)
		}
		conn.Close()
		if err := <-closed; err != nil {
			t.Error(err)
		}
		refused()
	})
}
