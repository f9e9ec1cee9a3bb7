package controller

import (
	"testing"
	"time"
)

func TestNodeRunsWaitsForAStartInProgress(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Stop(t.Context(), "", "n1", false))
		if runs, err := w.NodeRuns(t.Context(), "", "n1"); runs || err != nil {
			t.Errorf("a stopped node: %v, %v", runs, err)
		}
		w.restartWith(func(o *Options) { o.Processes = slowStarts{o.Processes} })
		started := make(chan error, 1)
		go func() { started <- w.Start(t.Context(), "", "n1") }()
		w.within(time.Second, "it has a process", func() bool { return len(w.fake.Running("n1")) == 1 })
		if pid := w.status("n1").PID; pid != 0 {
			t.Fatalf("pid %d is known already", pid)
		}
		if runs, err := w.NodeRuns(t.Context(), "", "n1"); !runs || err != nil {
			t.Errorf("a node that is being started: %v, %v", runs, err)
		}
		must(t, <-started)
	})
}
