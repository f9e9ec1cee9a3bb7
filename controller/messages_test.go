package controller

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestMessagesOfStoppedClusterAreRejectedAtOnce(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		if _, _, err := w.Messages("nope"); v1alpha1.ReasonOf(err) != v1alpha1.ReasonNotFound {
			t.Errorf("no such cluster: %v", err)
		}
		w.apply(nil)
		w.running(nil)
		first, release, err := w.Messages("")
		must(t, err)
		second, release2, err := w.Messages("demo")
		must(t, err)
		if first != second {
			t.Error("one cluster has two clients")
		}
		release()
		release2()
		must(t, w.StopAll(t.Context(), ""))
		if _, _, err := w.Messages(""); err == nil || !strings.Contains(err.Error(), "NO_QUORUM") || !strings.Contains(err.Error(), "/cluster/start") {
			t.Errorf("nothing runs: %v", err)
		}
	})
}

// All nodes are down. If they will be restarted, Messages returns a client, so that requests can
// wait for them. If they are held down or halted, Messages fails at once.
func TestMessagesWaitForRestartingNodes(t *testing.T) {
	t.Parallel()
	all := []string{"n1", "n2", "n3"}
	for _, c := range []struct {
		name  string
		end   func(w *world, id string)
		waits bool
	}{
		{"killed", func(w *world, id string) { must(w.t, w.Kill(w.t.Context(), "", id, syscall.SIGKILL)) }, true},
		{"held", func(w *world, id string) { w.hold(id, 0) }, false},
		{"exited for good", func(w *world, id string) { w.fake.Exit(id, v1alpha1.ExitNoRestart) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				for _, id := range all {
					c.end(w, id)
				}
				w.within(time.Second, "no node has a process", func() bool {
					return w.status("n1").PID+w.status("n2").PID+w.status("n3").PID == 0
				})
				_, release, err := w.Messages("")
				if (err == nil) != c.waits {
					t.Fatalf("all nodes are %s: %v", c.name, err)
				}
				if err == nil {
					release()
				}
			})
		})
	}
}
