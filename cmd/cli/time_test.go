package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

func TestWallDifferenceIsTheMinimum(t *testing.T) {
	before := time.Date(2026, 11, 22, 10, 0, 0, 0, time.UTC)
	after := before.Add(400 * time.Millisecond) // a slow response
	for reported, want := range map[time.Duration]time.Duration{
		0:                       0,
		200 * time.Millisecond:  0,
		5 * time.Second:         4500 * time.Millisecond,
		-5 * time.Second:        -4900 * time.Millisecond,
		-50 * time.Millisecond:  0,
		450 * time.Millisecond:  0,
		-3 * time.Hour:          -3*time.Hour + 100*time.Millisecond,
		1400 * time.Millisecond: 900 * time.Millisecond,
	} {
		h := &wire.Hello{Now: uint64(before.Add(reported).UnixMicro()), Eps: 100_000}
		if got := wallDifference(h, before, after); got != want {
			t.Errorf("reported %s: %s, want %s", reported, got, want)
		}
	}
}

func TestWallWarningHasAdvice(t *testing.T) {
	for test, want := range map[bool]string{
		false: "Check the clocks of the machines (NTP), then restart the nodes",
		true:  "Nodes run with WIBER_TEST_CLOCK: restart them without it",
	} {
		if got := wallWarning(-3*time.Hour, []wire.ClockLine{{}, {Test: test}}); !strings.Contains(got, want) {
			t.Errorf("test clock %v: %s", test, got)
		}
	}
}

func TestStatusComparesWithTheWallClock(t *testing.T) {
	for ahead, want := range map[time.Duration]string{
		0:                          "",
		900 * time.Millisecond:     "",
		-3 * time.Hour:             "\nWarning: the cluster's time is 3h0m0s behind this machine's clock. ",
		-3*time.Hour + time.Second: "\nWarning: the cluster's time is 3h0m0s behind this machine's clock. ",
		1200 * time.Millisecond:    "\nWarning: the cluster's time is 1.2s ahead of this machine's clock. ",
	} {
		c := &clusterScreen{cluster: &v1alpha1.Cluster{}, clocks: clockReport{ahead: ahead}}
		var b strings.Builder
		c.print(&b, time.Now())
		if got := b.String(); !strings.Contains(got, want) || want == "" && strings.Contains(got, "Warning") {
			t.Errorf("%s: %s", ahead, got)
		}
	}
}
