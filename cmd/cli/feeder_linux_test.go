package cli

import (
	"io"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/controller/proc"
)

// withPipe runs a test with a feeder of 100 jobs, whose first chunk of 10 jobs is in a pipe.
func withPipe(t *testing.T, test func(t *testing.T, f *testFeeder, r, w *os.File)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		defer w.Close()
		f := newTestFeeder(w, 100)
		f.window = 9
		<-f.step().writtenc
		test(t, f, r, w)
	})
}

func readBytes(t *testing.T, r io.Reader, n int) {
	t.Helper()
	if _, err := io.ReadFull(r, make([]byte, n)); err != nil {
		t.Fatal(err)
	}
}

func TestReleaseTakesUnreadLinesBack(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		read      int
		other     string // what another program writes to the pipe
		committed int64
		rest      string
	}{
		{0, "", 0, ""},
		{3 * jobBytes, "", 3, ""},
		{3*jobBytes + 2, "", 4, "b 0003\n"},
		{10 * jobBytes, "", 10, ""},
		{9 * jobBytes, "other\n", 10, "job 0009\nother\n"},
	} {
		withPipe(t, func(t *testing.T, f *testFeeder, r, w *os.File) {
			readBytes(t, r, c.read)
			w.WriteString(c.other)
			f.release(false)
			f.expectCommitted(t, c.committed)
			w.Close()
			if rest, _ := io.ReadAll(r); string(rest) != c.rest {
				t.Errorf("after %d bytes the reader gets %q, want %q", c.read, rest, c.rest)
			}
		})
	}
}

func TestLinesThatAReaderLeavesAreNotCommitted(t *testing.T) {
	t.Parallel()
	withPipe(t, func(t *testing.T, f *testFeeder, r, _ *os.File) {
		readBytes(t, r, 3*jobBytes)
		r.Close()
		f.release(true)
		f.expectCommitted(t, 3)
	})
}

func TestSlowReaderGetsOneLineAtATime(t *testing.T) {
	t.Parallel()
	withPipe(t, func(t *testing.T, f *testFeeder, r, w *os.File) {
		time.Sleep(2 * time.Second)
		readBytes(t, r, 10*jobBytes)
		<-f.step().writtenc
		time.Sleep(time.Minute)
		f.step()
		if f.expectCommitted(t, 10); proc.Unread(w) != jobBytes {
			t.Errorf("the pipe has %d bytes, want one line", proc.Unread(w))
		}
	})
}

func TestLimitIsReachedIfTheReaderWaitsForTheExit(t *testing.T) {
	t.Parallel()
	withPipe(t, func(t *testing.T, f *testFeeder, _, w *os.File) {
		f.limit = 100
		f.drain(t.Context())
		if f.expectCommitted(t, 100); proc.Unread(w) != 100*jobBytes {
			t.Errorf("the pipe has %d bytes, want 100 lines", proc.Unread(w))
		}
	})
}
