package controller

import (
	"context"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

func (w *world) forcedStops() (n int) {
	w.nodes.set(func() { n = w.nodes.forced })
	return n
}

func TestOnlyStopsThatGiveUpTheQuorumAreForced(t *testing.T) {
	t.Parallel()
	ctx := context.Background()
	stop := func(id string, force bool) func(*world) error {
		return func(w *world) error { return w.Stop(ctx, "", id, force) }
	}
	for name, c := range map[string]struct {
		steps  []func(*world) error
		forced int
	}{
		"restart":         {[]func(*world) error{func(w *world) error { return w.Restart(ctx, "", "n1", false) }}, 0},
		"restart --force": {[]func(*world) error{func(w *world) error { return w.Restart(ctx, "", "n1", true) }}, 1},
		"stop":            {[]func(*world) error{stop("n1", false)}, 0},
		"stop two":        {[]func(*world) error{stop("n1", false), stop("n2", false)}, 1},
		"stop all":        {[]func(*world) error{func(w *world) error { return w.StopAll(ctx, "") }}, 3},
		"delete":          {[]func(*world) error{func(w *world) error { return w.delete("demo", false, false) }}, 3},
		"down":            {[]func(*world) error{func(w *world) error { _, err := w.Shutdown(ctx, false); return err }}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.running(nil)
				for _, step := range c.steps {
					must(t, step(w))
				}
				w.pass(time.Second)
				if got := w.forcedStops(); got != c.forced {
					t.Errorf("%d nodes were forced, want %d", got, c.forced)
				}
			})
		})
	}
}

// restartThatWaits starts a cluster and begins a restart of n1. When it returns, n1 has not exited,
// because n1 is still waiting for its permission to leave.
func (w *world) restartThatWaits(t *testing.T) {
	const waiting = "waiting for n3 (catching up)"
	w.running(nil)
	w.fake.Stubborn("n1", true)
	go func() { _ = w.Restart(t.Context(), "", "n1", false) }()
	w.within(time.Second, "it is draining", func() bool { return w.status("n1").Phase == v1alpha1.NodeDraining })
	w.nodes.set(func() { w.nodes.leaving = map[string]nodestatus.Process{"n1": {Draining: true, Waiting: waiting}} })
	w.pass(2 * time.Second)
	if st := w.status("n1"); st.Phase != v1alpha1.NodeDraining || st.Reason != waiting {
		t.Fatalf("n1 is %s: %s", st.Phase, st.Reason)
	}
}

func TestForceEndsTheWaitOfANode(t *testing.T) {
	t.Parallel()
	for name, force := range map[string]func(context.Context, *world) error{
		"restart": func(ctx context.Context, w *world) error { return w.Restart(ctx, "", "n1", true) },
		"stop":    func(ctx context.Context, w *world) error { return w.Stop(ctx, "", "n1", true) },
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				w.restartThatWaits(t)
				go func() { _ = force(t.Context(), w) }()
				w.pass(3 * time.Second)
				if got := w.forcedStops(); got != 1 {
					t.Errorf("n1 was forced %d times", got)
				}
			})
		})
	}
}

func TestNextControllerDoesNotSignalAWaitingNodeAgain(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.restartThatWaits(t)
		w.stop()
		w.fake.Stubborn("n1", false) // from now on, another SIGTERM would end the process of n1
		w.begin()
		w.during(5*time.Second, "n1 keeps its process", func() bool { return w.starts("n1") == 1 && len(w.fake.Running("n1")) == 1 })
	})
}

func TestForceEndsTheWaitOfANodeElsewhere(t *testing.T) {
	t.Parallel()
	machineStory(t, 3, func(t *testing.T, s *site) {
		s.apply(nil)
		s.settle()
		m1, m2 := s.machines[0], s.machines[1]
		s.set(func() { s.waiting = "waiting for n3 (catching up)" })
		go func() { _ = m1.Restart(t.Context(), "", "n2", false) }()
		m1.during(3*time.Second, "n2 waits", func() bool { return m2.starts("n2") == 1 })
		must(t, m1.Restart(t.Context(), "", "n2", true))
		m1.during(time.Minute, "n2 has restarted once", func() bool { return m2.starts("n2") == 2 })
	})
}

func TestForceIsSentAgainAfterATimeout(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.fake.Stubborn("n1", true)
		w.nodes.set(func() { w.nodes.loseDrain = true })
		go func() { _ = w.Restart(t.Context(), "", "n1", true) }()
		w.pass(3 * time.Second)
		if got := w.forcedStops(); got != 1 {
			t.Errorf("n1 was forced %d times", got)
		}
	})
}
