package apiserver

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/wiber/wiber/controller/proc"
)

func TestFollowedLogOfANodeElsewhereRepeatsNothing(t *testing.T) {
	const (
		one     = "time=2026-11-22T10:00:00.000Z one\n"
		two     = "time=2026-11-22T10:00:01.000Z two\nwithout a time\n"
		three   = "time=2026-11-22T10:00:01.000Z three\n"
		restart = "--- the node restarted ---\n"
		four    = "time=2026-11-22T10:00:02.000Z four\n"
		waiting = "--- node n2 is not responding; waiting for it ---\n"
	)
	var requests atomic.Int32
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch requests.Add(1) {
		case 1:
			io.WriteString(w, one+two+"half a li")
		case 2:
			http.Error(w, "shutting down", http.StatusServiceUnavailable)
		case 3:
			if got := r.URL.Query(); got.Get("resume") != "2026-11-22T10:00:01Z" || got.Has("tail") {
				t.Errorf("it resumes with %v", got)
			}
			io.WriteString(w, two+three+restart+four)
		}
	}))
	defer node.Close()
	s := New(Options{Backend: &fakeBackend{addr: node.Listener.Addr().String()}})
	r := httptest.NewRequest(http.MethodGet, "/nodes/n2/logs?follow=1&tail=5", nil)
	r.SetPathValue("id", "n2")
	log, err := s.openRemoteLog(r, proc.LogOptions{Follow: true})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	got := ""
	for !strings.Contains(got, four) {
		lines, err := log.Next(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		got += string(lines)
	}
	if want := one + two + waiting + three + restart + four; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
