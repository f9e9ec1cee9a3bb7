package controller

import (
	"slices"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A disk that is filling up causes one warning. A second warning comes only after the disk has had
// enough space again and then runs low once more.
func TestWarningBeforeADiskIsFull(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		report := func(hours int64, free uint64) {
			t.Helper()
			w.nodes.set(func() { w.nodes.load = &nodestatus.Load{DiskFreeBytes: &free, DiskFullSeconds: 3600 * hours} })
			w.pass(2 * everyResync)
		}
		for _, load := range []struct {
			hours int64
			free  uint64
		}{{72, 50 << 30}, {20, 20 << 30}, {30, 20 << 30}, {0, 100 << 30}, {0, 1 << 29}} {
			report(load.hours, load.free)
		}
		want := []string{
			"Warning DiskFilling×1 its disk will be full in about 20 hours at the current rate of growth; 20.0 GiB are free",
			"Warning DiskFilling×1 its disk is nearly full: only 0.5 GiB are free",
		}
		if got := w.eventsOf("n2", v1alpha1.EventDiskFilling); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
