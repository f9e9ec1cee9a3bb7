package controller

import (
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodestatus"
)

// A node with a full disk stays read-only, and does not become ready, until space is freed. That
// may take any amount of time, so Start and Restart return without waiting for the node to become
// ready. The node's state must name the full disk as the reason.
func TestStartDoesNotWaitForDiskSpace(t *testing.T) {
	t.Parallel()
	for name, act := range map[string]func(w *world) error{
		"start":   func(w *world) error { return w.Start(w.t.Context(), "", "n2") },
		"restart": func(w *world) error { return w.Restart(w.t.Context(), "", "n2", false) },
	} {
		story(t, func(t *testing.T, w *world) {
			w.running(nil)
			if name == "start" {
				must(t, w.Stop(t.Context(), "", "n2", false))
			}
			const why = "read-only until 16 MiB of disk space are free"
			w.nodes.set(func() {
				// The node's /readyz says only "starting", as if it had answered before the node
				// noticed the full disk.
				w.nodes.unready["n2"] = "starting"
				w.nodes.problems = map[string][]nodestatus.Problem{"n2": {{Reason: v1alpha1.EventDiskFull, Message: why}}}
			})
			began := time.Now()
			must(t, act(w))
			if took := time.Since(began); took > time.Second {
				t.Errorf("%s took %v", name, took)
			}
			states, err := w.NodeStates("")
			must(t, err)
			if n2 := states[1]; n2.Phase != v1alpha1.NodeStarting || n2.Reason != why {
				t.Errorf("after %s: %+v", name, n2)
			}
		})
	}
}
