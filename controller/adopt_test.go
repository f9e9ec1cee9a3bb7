package controller

import (
	"strings"
	"testing"
)

// A user starts a node by hand although the spec says that it is stopped. The controller adopts the
// node as soon as it responds to /v1/identity, even before it has recovered its log. Then the
// controller stops the node, and sends it the reason for the stop.
func TestStartingNodeGetsReasonForStop(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Stop(t.Context(), "", "n1", false))
		w.nodes.set(func() { w.nodes.starting["n1"] = true })
		w.byHand(w.demo(nil), "n1")
		w.within(everyResync, "it is stopped", func() bool { return len(w.fake.Running("n1")) == 0 })
		w.nodes.set(func() {
			if got := w.nodes.drained; len(got) != 1 || !strings.Contains(got[0], "wiberctl start n1") {
				t.Errorf("it was given the reasons %q", got)
			}
		})
	})
}
