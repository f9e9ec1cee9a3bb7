package controller

import (
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// While a node fetches its data again from the other nodes, it is not ready, although the same
// process was ready before. The node's status gives the reason. There is one event when the copying
// begins and one when it ends, even if the controller restarts in between.
func TestReplacementIsReported(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		const copying, why = "new replica, 42% copied", "its log is damaged"
		w.nodes.set(func() {
			w.nodes.unready["n2"] = copying
			w.nodes.replaced = map[string]*nodestatus.Replacement{"n2": {Reason: why, Since: time.Now(), Percent: 42}}
		})
		w.within(everyResync, "the replacement is reported", func() bool { return w.status("n2").Replacement != nil })
		if st := w.status("n2"); st.Phase != v1alpha1.NodeStarting || st.Reason != copying || st.Replacement.Percent != 42 {
			t.Errorf("%+v", st)
		}
		w.stop()
		w.begin()
		w.within(everyResync, "the node is adopted", func() bool { return w.status("n2").Replacement.Percent == 42 && w.status("n2").Reason == copying })
		w.nodes.set(func() { w.nodes.unready["n2"], w.nodes.replaced = "", nil })
		w.within(everyResync, "the replacement has ended", func() bool { return w.status("n2").Replacement == nil })
		if began, ended := w.eventsOf("n2", v1alpha1.EventReplacing), w.eventsOf("n2", v1alpha1.EventReplaced); len(began) != 1 || len(ended) != 1 {
			t.Errorf("events %q, %q", began, ended)
		}
	})
}
