package recorder

import (
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

// story runs f in a synctest bubble, with an empty store.
func story(t *testing.T, f func(t *testing.T, st *store.Store)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		st, err := store.Open(filepath.Join(t.TempDir(), "controller.db"), store.Options{})
		must(t, err)
		defer st.Close()
		f(t, st)
	})
}

// load returns the Recorder of a controller that has just started.
func load(t *testing.T, st *store.Store) *Recorder {
	r := New(st, timesvc.NewSystem(timesvc.Skew{}), slog.New(slog.DiscardHandler))
	must(t, r.Load())
	return r
}

func stored(t *testing.T, st *store.Store) []v1alpha1.Event {
	t.Helper()
	events, _, err := st.Events("demo")
	must(t, err)
	return events
}

func TestEqualEventsAreCountedFor10Minutes(t *testing.T) {
	story(t, func(t *testing.T, st *store.Store) {
		r := load(t, st)
		happen := func(by string) {
			r.Warning("demo", "n1", v1alpha1.EventSuspect, "%s sees it so", by)
			r.Flush()
		}
		expect := func(when string, want ...int) {
			t.Helper()
			var counts []int
			for _, e := range stored(t, st) {
				counts = append(counts, int(e.Count))
			}
			if !slices.Equal(counts, want) {
				t.Fatalf("%s: the counts are %v, want %v", when, counts, want)
			}
		}
		first := time.Now()
		for range 5 {
			happen("n2")
			time.Sleep(9 * time.Minute)
		}
		expect("every 9 minutes", 5)
		if e := stored(t, st)[0]; !e.FirstTimestamp.Equal(first) || e.LastTimestamp.Sub(first) != 36*time.Minute {
			t.Errorf("from %v to %v", e.FirstTimestamp, e.LastTimestamp)
		}
		r = load(t, st)
		happen("n2")
		expect("after a restart of the controller", 6)
		time.Sleep(10 * time.Minute)
		happen("n2")
		happen("n3")
		expect("after 10 minutes", 6, 1, 1)
	})
}

func TestBurstOfEventsIsWrittenTogether(t *testing.T) {
	story(t, func(t *testing.T, st *store.Store) {
		r := load(t, st)
		go r.Run(t.Context())
		for i := range 100 {
			r.Normal("demo", "n1", v1alpha1.EventReady, "burst %d", i)
		}
		synctest.Wait()
		if n := len(stored(t, st)); n != 0 {
			t.Errorf("%d events were written at once", n)
		}
		time.Sleep(2 * eventDelay)
		synctest.Wait()
		if n := len(stored(t, st)); n != 100 {
			t.Errorf("%d of 100 events were written", n)
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
