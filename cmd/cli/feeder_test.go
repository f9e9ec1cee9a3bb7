package cli

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wiber/wiber/timesvc"
)

// testFeeder is a feeder of jobs in one partition. Each line has jobBytes bytes.
type testFeeder struct {
	feeder
	committed int64
	said      bytes.Buffer
}

const jobBytes = len("job 0000\n")

func newTestFeeder(out io.Writer, jobs int) *testFeeder {
	f := new(testFeeder)
	f.feeder = feeder{
		out: out, clock: timesvc.NewSystem(timesvc.Skew{}), done: map[topicPartition]*kgo.Record{},
		format: func(b []byte, r *kgo.Record) []byte { return fmt.Appendf(b, "job %04d\n", r.Offset) },
		commit: func(records ...*kgo.Record) error { f.committed = records[0].Offset + 1; return nil },
		say:    func(format string, args ...any) { fmt.Fprintf(&f.said, format, args...) },
	}
	for i := range jobs {
		f.add([]*kgo.Record{{Topic: "jobs", Offset: int64(i)}})
	}
	return f
}

func (f *testFeeder) expectCommitted(t *testing.T, want int64) {
	t.Helper()
	if f.committed != want {
		t.Errorf("the committed offset is %d, want %d", f.committed, want)
	}
}

type countedWrites int

func (c *countedWrites) Write(p []byte) (int, error) { *c++; return len(p), nil }

func TestFastReaderGetsLargeWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var writes countedWrites
		f := newTestFeeder(&writes, 5000)
		f.drain(t.Context())
		if f.expectCommitted(t, 5000); writes > 20 {
			t.Errorf("%d writes", writes)
		}
	})
}

// The reader gets the blocked line after the rebalance, so the next member must not print it.
func TestRebalanceDuringABlockedWriteCommitsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		f := newTestFeeder(w, 10)
		f.step()
		f.release(false)
		f.expectCommitted(t, 1)
		go func() { f.drain(context.Background()); w.Close() }()
		if text, _ := io.ReadAll(r); string(text) != "job 0000\n" {
			t.Errorf("the reader got %q", text)
		}
	})
}

func TestExitDuringABlockedWriteDoesNotCommitIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer r.Close()
		f := newTestFeeder(w, 10)
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			bufio.NewReader(r).ReadString('\n')
			synctest.Wait()
			cancel()
		}()
		f.drain(ctx)
		f.release(true)
		f.release(false) // leaving the group revokes the partitions
		f.expectCommitted(t, 1)
	})
}

func TestCommittedMessagesThatWereNotReadAreReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, w := io.Pipe()
		defer r.Close()
		f := newTestFeeder(w, 10)
		f.step()
		f.release(false)
		f.release(true)
		if want := "1 committed messages were not read, starting with jobs/0@0"; f.said.String() != want {
			t.Errorf("the feeder says %q, want %q", &f.said, want)
		}
	})
}
