package sim

import (
	"testing"
	"testing/cryptotest"
	"time"
)

// One node has a slow disk. n1 is erased, and as soon as it is ready, n2 is erased and the other
// nodes lose power. n1 and n3 have everything, so they must elect leaders and rebuild n2.
func TestClusterSurvivesASecondLossWhenTheFirstIsReady(t *testing.T) {
	for _, slow := range []string{"n1", "n2", "n3"} {
		t.Run(slow, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, 1)
			w := newWorld(Options{Seed: 1})
			w.calm = true
			await := func(what string, done func() bool) {
				t.Helper()
				if w.until(w.now+restWithin, done); w.checks.violation != nil {
					t.Fatal(w.checks.violation)
				} else if !done() {
					t.Fatalf("timed out waiting until %s: %s", what, w.unrest())
				}
			}
			n1, n2, n3 := w.nodes[0], w.nodes[1], w.nodes[2]
			await("messages are stored", func() bool { return w.report.Counts["acknowledgements"] > 20 })
			w.work.stopped = true
			w.byName(slow).slow = 500 * time.Millisecond
			nemesis{w}.erase(n1)
			await("n1 is ready", func() bool { return !n1.erased })
			nemesis{w}.erase(n2)
			nemesis{w}.crash(n1, n1.powerCut)
			nemesis{w}.crash(n3, n3.powerCut)
			w.byName(slow).slow = 0
			await("n2 is ready", w.checks.atRest)
			if got := w.report.Counts["new replicas of erased folders"]; got != 2 {
				t.Errorf("%d nodes were rebuilt, want 2", got)
			}
		})
	}
}
