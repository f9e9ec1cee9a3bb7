package watchdog

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

const timeout = 30 * time.Second

// pass makes the checks of the time d, calling each before every one. It returns the first hang,
// and when it was reported.
func pass(w *Watchdog, d time.Duration, each func()) (hang string, after time.Duration) {
	for after = Interval; after <= d; after += Interval {
		if each != nil {
			each()
		}
		if hang = w.Check(timeout); hang != "" {
			return hang, after
		}
	}
	return "", 0
}

func wantHang(t *testing.T, w *Watchdog, each func(), want string) {
	t.Helper()
	if got, after := pass(w, time.Hour, each); got != want || after != timeout+Interval || w.Hang() != want {
		t.Errorf("got %q after %v, want %q after %v", got, after, want, timeout+Interval)
	}
}

func wantNoHang(t *testing.T, w *Watchdog, d time.Duration, each func()) {
	t.Helper()
	if got, after := pass(w, d, each); got != "" {
		t.Fatalf("after %v: %s", after, got)
	}
}

func TestStuckLoopHangsUntilItContinues(t *testing.T) {
	var w Watchdog
	stuck, busy := w.Loop("a", Reads), w.Loop("b", Reads)
	stuck.Begin()
	wantHang(t, &w, busy.Begin, "no progress for 30s in a")
	if got := w.Check(0); got != "" {
		t.Errorf("with the timeout 0: %s", got)
	}
	stuck.End()
	wantNoHang(t, &w, time.Minute, busy.Begin)
}

func TestReportNamesOnlyAFewLoops(t *testing.T) {
	var w Watchdog
	for i := range 1000 {
		w.Loop(fmt.Sprint(i), Reads).Begin()
	}
	wantHang(t, &w, nil, "no progress for 30s in 0, 1, 2, 997 more")
}

func TestIdleLoopNeverHangs(t *testing.T) {
	var w Watchdog
	w.Loop("never used", Reads)
	l := w.Start()
	l.Begin()
	l.End()
	l.End()
	wantNoHang(t, &w, time.Hour, nil)
}

// A suspended process makes no checks. When it continues, the watchdog may run before the loop.
func TestPauseIsNoHang(t *testing.T) {
	var w Watchdog
	w.Loop("a", Writes).Begin()
	w.disk.begin(Writes, "sync", "f")
	wantNoHang(t, &w, timeout, nil)
}

// One step creates a segment and appends to it. Each write and each sync takes 25 s.
func TestSlowDiskIsNoHang(t *testing.T) {
	var w Watchdog
	slow := vfstest.NewFault(vfstest.NewMem(rand.New(rand.NewPCG(1, 2))))
	calls := 0
	slow.Add(vfstest.Rule{Do: func() {
		calls++
		wantNoHang(t, &w, 25*time.Second, nil)
	}})
	fsys := w.FS(slow)
	err := w.Loop("a", Writes).Do(func() error {
		f, err := fsys.Create("f")
		if err != nil {
			return err
		}
		if err := f.Zero(4 << 20); err != nil {
			return err
		}
		return fsys.WriteFile("g", []byte("x"))
	})
	if err != nil || calls < 15 {
		t.Errorf("%d calls: %v", calls, err)
	}
}

func TestCallThatNeverReturnsIsAHang(t *testing.T) {
	var w Watchdog
	w.Loop("a", Writes).Begin()
	w.disk.begin(Writes, "sync", "f")
	others := func() { w.disk.end(w.disk.begin(Writes, "write", "g")) }
	wantHang(t, &w, others, "no progress for 30s in a; the disk has not completed a sync of f")
}

func TestOtherCallsDoNotHideAHang(t *testing.T) {
	var w Watchdog
	w.Loop("a", Reads).Begin()
	write := w.disk.begin(Writes, "sync", "f")
	wantHang(t, &w, func() {
		w.disk.end(w.disk.begin(Reads, "read", "cached"))
		w.disk.end(write)
		write = w.disk.begin(Writes, "sync", "f")
	}, "no progress for 30s in a")
}

func TestLongReplayIsNoHang(t *testing.T) {
	var w Watchdog
	fsys := w.FS(vfstest.NewMem(rand.New(rand.NewPCG(1, 2))))
	if err := fsys.WriteFile("f", []byte("x")); err != nil {
		t.Fatal(err)
	}
	w.Start().Begin()
	for range 100 {
		if _, err := fsys.ReadFile("f", 1); err != nil {
			t.Fatal(err)
		}
		wantNoHang(t, &w, 25*time.Second, nil)
	}
	if got, _ := pass(&w, 10*time.Second, nil); !strings.HasSuffix(got, "in the start") {
		t.Errorf("after the last read: got %q", got)
	}
}

// BenchmarkAppendStep measures what the watchdog adds to one append of the log.
func BenchmarkAppendStep(b *testing.B) {
	var w Watchdog
	l := w.Loop("a", Writes)
	b.ReportAllocs()
	for b.Loop() {
		l.Begin()
		w.disk.end(w.disk.begin(Writes, "write", "f"))
		w.disk.end(w.disk.begin(Writes, "sync", "f"))
		l.End()
	}
}
