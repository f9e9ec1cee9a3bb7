package controller

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// After a kill, the quorum needs both other nodes until the killed one is back.
func TestRestartAndStopWaitForAKilledNode(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]func(*world) error{
		"restart": func(w *world) error { return w.Restart(w.t.Context(), "", "n3", false) },
		"stop":    func(w *world) error { return w.Stop(w.t.Context(), "", "n3", false) },
	} {
		for _, leaderless := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				story(t, func(t *testing.T, w *world) {
					w.nodes.set(func() { w.nodes.slow = 2 * time.Second })
					w.running(nil)
					old := w.fake.Running("n3")[0]
					if leaderless { // the other nodes are not ready until they have elected a leader
						w.nodes.set(func() { w.nodes.unready["n1"], w.nodes.unready["n3"] = "no leader", "no leader" })
						w.pass(everyProbe)
						time.AfterFunc(time.Second, func() { w.nodes.set(func() { clear(w.nodes.unready) }) })
					}
					must(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL))
					errc := make(chan error, 1)
					go func() { errc <- request(w) }()
					w.within(10*time.Second, "n3 is stopped", func() bool {
						pids := w.fake.Running("n3")
						return len(pids) == 0 || pids[0] != old
					})
					if !v1alpha1.IsConditionTrue(w.status("n2").Conditions, v1alpha1.NodeReady) {
						t.Errorf("n3 was stopped before n2 was ready:\n%s", w.picture())
					}
					must(t, <-errc)
				})
			})
		}
	}
}

func TestRestartIsRefusedIfTheKilledNodeDoesNotReturn(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.fake.Refuse("n2", syscall.EACCES)
		must(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL))
		refused(t, w.Restart(t.Context(), "", "n3", false), v1alpha1.ReasonConflict, "the quorum would be lost")
		if n := w.starts("n3"); n != 1 || len(w.fake.Running("n3")) != 1 {
			t.Errorf("n3 was started %d times:\n%s", n, w.picture())
		}
	})
}

// A client may disconnect as soon as it has sent its request.
func TestCanceledStartEndsAHold(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Hold(t.Context(), "", "n2", syscall.SIGKILL, 0))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		w.applyMu.Lock() // the spec is written only after the request has ended
		err := w.Start(ctx, "", "n2")
		w.applyMu.Unlock()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("err = %v", err)
		}
		w.within(5*time.Second, "n2 runs", func() bool { return len(w.fake.Running("n2")) == 1 })
	})
}
