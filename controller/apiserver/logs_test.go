package apiserver

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// logged creates the log files of a node that was started twice, and returns the path of the newer
// file.
func logged(t *testing.T) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "console.log")
	writeLog(t, path, "before\n")
	writeLog(t, path, "time=2026-11-22T10:00:00.000Z one\ntime=2026-11-22T10:00:01.000Z two\nthree\n")
	return path
}

// writeLog does what a new start of a node does to the log: it begins a new file at path, keeping
// the old one under another name, and writes text to the new file.
func writeLog(t *testing.T, path, text string) {
	t.Helper()
	f, err := proc.OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := io.WriteString(f, text); err != nil {
		t.Fatal(err)
	}
}

func TestLogsAnswerPlainText(t *testing.T) {
	const one, two = "time=2026-11-22T10:00:00.000Z one\n", "time=2026-11-22T10:00:01.000Z two\nthree\n"
	path := logged(t)
	for _, c := range []struct {
		query string
		code  int
		body  string
	}{
		{"", 200, one + two},
		{"?tail=1", 200, "three\n"},
		{"?tail=0", 200, ""},
		{"?since=2026-11-22T10:00:00.5Z", 200, two},
		{"?since=2026-11-22T11:00:00.5+01:00&until=2026-11-22T11:00:01.5+01:00", 200, two},
		{"?since=1h", 200, ""},
		{"?since=2026-11-22T09:00:00Z", 200, "--- the node restarted; its previous output is in console.1.log ---\n" + one + two},
		{"?previous=1&cluster=demo", 200, "before\n"},
		{"?previous=true", 200, "before\n"},
		{"?previous=0", 200, one + two},
		{"?previous=2", 404, "no log of a process that far back"},
		{"?previous=-1", 400, `previous=\"-1\" is not true or the number`},
		{"?previous=x", 400, "previous="},
		{"?until=2026-11-22T10:00:01Z", 200, one},
		{"?until=x", 400, "until: "},
		{"?follow=1&until=5m", 400, "follow and until are mutually exclusive"},
		{"?tail=-1", 400, `tail=\"-1\" is not a number of lines`},
		{"?tail=x", 400, "tail="},
		{"?since=x", 400, "since: "},
		{"?follow=maybe", 400, "follow="},
		{"?follow=1&previous=1", 400, "follow and previous"},
		{"?follow=1&resume=yesterday", 400, "resume="},
		{"?resume=2026-11-22T10:00:00Z", 400, "resume requires follow"},
		{"?resume=2026-11-22T11:00:00+01:00", 400, "resume requires follow"},
		{"?follow=1&tail=3&resume=2026-11-22T10:00:00Z", 400, "with tail or since"},
		{"?lines=3", 400, "is not supported"},
	} {
		f := &fakeBackend{log: path, nodes: []NodeState{{ID: "n1"}, {ID: "n2", Running: true}}}
		w := request(f, http.MethodGet, "/nodes/n2/logs"+c.query, "", nil)
		if w.Code != c.code || c.code == 200 && w.Body.String() != c.body || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%q: %d %s", c.query, w.Code, w.Body)
		}
		if c.code == 200 && !strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain") {
			t.Errorf("%q: %v", c.query, w.Header())
		}
	}
	if w := request(&fakeBackend{log: path}, http.MethodPost, "/nodes/n2/logs", "", nil); w.Code != http.StatusMethodNotAllowed {
		t.Errorf("POST: %d", w.Code)
	}
}

// previous=true selects the log of the last process that has exited. While the node is down, that
// is the newest log file. previous=1 always selects the file before the newest.
func TestThePreviousLogOfANodeThatIsDown(t *testing.T) {
	f := &fakeBackend{log: logged(t), nodes: []NodeState{{ID: "n1", Running: true}, {ID: "n2"}}}
	for query, want := range map[string]string{"?previous=true&tail=1": "three\n", "?previous=1": "before\n"} {
		if w := request(f, http.MethodGet, "/nodes/n2/logs"+query, "", nil); w.Code != 200 || w.Body.String() != want {
			t.Errorf("%s: %d %s", query, w.Code, w.Body)
		}
	}
}

// If another program renames the log of a running node, the file is missing until the node
// recreates it. A request must wait for the new file instead of returning the previous process's
// log.
func TestTheLogOfARunningNodeIsNotThatOfThePreviousProcess(t *testing.T) {
	f := &fakeBackend{log: logged(t), nodes: []NodeState{{ID: "n2", Running: true}}}
	if err := os.Rename(f.log, f.log+".1"); err != nil {
		t.Fatal(err)
	}
	f.looked = func() {
		if err := os.WriteFile(f.log, []byte("four\n"), 0o600); err != nil {
			t.Error(err)
		}
	}
	if w := request(f, http.MethodGet, "/nodes/n2/logs", "", nil); w.Code != 200 || w.Body.String() != "four\n" {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func TestThePreviousLogIsThatOfAnEndedProcessDuringAStart(t *testing.T) {
	// A new process opens its log while the request is calling NodeRuns. The variable runs says
	// whether NodeRuns already sees that process. In both cases, the response must be the log of
	// the process that has exited.
	for _, runs := range []bool{false, true} {
		f := &fakeBackend{log: logged(t), nodes: []NodeState{{ID: "n2", Running: runs}}}
		f.looked = func() {
			log, err := proc.OpenLog(f.log)
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
		}
		if w := request(f, http.MethodGet, "/nodes/n2/logs?previous=true&tail=1", "", nil); w.Code != 200 || w.Body.String() != "three\n" {
			t.Errorf("running %v: %d %s", runs, w.Code, w.Body)
		}
	}
}

func TestLogsListIncarnations(t *testing.T) {
	path := logged(t)
	last := time.Date(2026, 11, 22, 10, 0, 2, 0, time.UTC)
	for _, name := range []string{path, filepath.Join(filepath.Dir(path), "console.1.log")} {
		if err := os.Chtimes(name, last, last); err != nil {
			t.Fatal(err)
		}
	}
	w := request(&fakeBackend{log: path}, http.MethodGet, "/nodes/n2/logs/incarnations", "", nil)
	want := `[{"previous":0,"from":"2026-11-22T10:00:00Z","until":"2026-11-22T10:00:02Z","bytes":74},{"previous":1,"until":"2026-11-22T10:00:02Z","bytes":7}]`
	if got := strings.TrimSpace(w.Body.String()); w.Code != 200 || got != want {
		t.Errorf("%d %s", w.Code, got)
	}
	w = request(&fakeBackend{log: filepath.Join(t.TempDir(), "console.log")}, http.MethodGet, "/nodes/n2/logs/incarnations", "", nil)
	if got := strings.TrimSpace(w.Body.String()); w.Code != 200 || got != "[]" {
		t.Errorf("of a node that never ran: %d %s", w.Code, got)
	}
}

func TestMissingLogsAreNotFound(t *testing.T) {
	only := filepath.Join(t.TempDir(), "console.log")
	writeLog(t, only, "one\n")
	for _, c := range []struct{ path, query, want string }{
		{filepath.Join(t.TempDir(), "console.log"), "", "never started"},
		{only, "?previous=1", "there is no log of a previous process"},
	} {
		w := request(&fakeBackend{log: c.path}, http.MethodGet, "/nodes/n2/logs"+c.query, "", nil)
		if w.Code != 404 || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%q: %d %s", c.query, w.Code, w.Body)
		}
	}
	w := request(&fakeBackend{err: v1alpha1.NotFound(v1alpha1.KindNode, "n9")}, http.MethodGet, "/nodes/n9/logs", "", nil)
	if w.Code != 404 || !strings.Contains(w.Body.String(), `nodes \"n9\" not found`) {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

// When the node restarts, a client that follows its log gets the output of the new process. The
// stream ends when the controller shuts down.
func TestLogsAreFollowed(t *testing.T) {
	both(t, func(t *testing.T, s *watchServer, how string) {
		s.back.log = logged(t)
		url := s.url + "/nodes/n2/logs?follow=1&tail=1"
		var from io.Reader
		if how == "lines" {
			resp, err := http.Get(url)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			from = resp.Body
		} else {
			ws, _, err := websocket.DefaultDialer.Dial("ws"+strings.TrimPrefix(url, "http"), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer ws.Close()
			from = websocket.JoinMessages(ws, "")
		}
		lines := bufio.NewScanner(from)
		expect := func(want ...string) {
			t.Helper()
			for _, want := range want {
				if !lines.Scan() || lines.Text() != want {
					t.Fatalf("got %q, %v, want %q", lines.Text(), lines.Err(), want)
				}
			}
		}
		expect("three")
		f, err := os.OpenFile(s.back.log, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := io.WriteString(f, "fo\xffur\nfive"); err != nil {
			t.Fatal(err)
		}
		if how == "lines" {
			expect("fo\xffur")
		} else {
			// The invalid byte is replaced, because a browser closes a WebSocket when it receives a
			// text frame that is not valid UTF-8.
			expect("fo\uFFFDur")
		}
		writeLog(t, s.back.log, "six\n")
		expect("five", "--- the node restarted; its previous output is in console.2.log ---", "six")
		if err := s.Shutdown(t.Context()); err != nil {
			t.Errorf("shutdown: %v", err)
		}
		if lines.Scan() {
			t.Errorf("then %q", lines.Text())
		}
	})
}

// If a client follows a log but stops reading, it is disconnected. Until then, it does not delay
// other clients that follow the same log.
func TestALogClientThatDoesNotReadIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		back := &fakeBackend{log: logged(t)}
		h := handlerOf(Options{Backend: back, Clock: timesvc.NewSystem(timesvc.Skew{})})
		follow := func(w http.ResponseWriter) (done chan time.Duration, leave func()) {
			ctx, cancel := context.WithCancel(t.Context())
			r := httptest.NewRequestWithContext(ctx, "GET", "/nodes/n2/logs?follow=1&tail=1", nil)
			r.Host = host
			done = make(chan time.Duration, 1)
			begin := time.Now()
			go func() {
				h.ServeHTTP(w, r)
				done <- time.Since(begin)
			}()
			return done, cancel
		}
		cut, _ := follow(&slowWriter{ResponseRecorder: httptest.NewRecorder()})
		other := httptest.NewRecorder()
		left, leave := follow(other)
		time.Sleep(time.Second)
		f, err := os.OpenFile(back.log, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		want := "three\n"
		// Write one line per second for 9 s. That ends shortly before the client that does not read
		// is disconnected.
		for i := range 9 {
			line := fmt.Sprintf("line %d\n", i)
			want += line
			if _, err := io.WriteString(f, line); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			synctest.Wait()
			if got := other.Body.String(); got != want {
				t.Fatalf("the other client received %q, want %q", got, want)
			}
		}
		if d := <-cut; d < 11*time.Second || d > 12*time.Second {
			t.Errorf("disconnected after %v", d)
		}
		leave()
		<-left
	})
}
