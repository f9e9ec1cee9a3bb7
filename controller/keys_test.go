package controller

import (
	"bytes"
	"os"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestDeletedKeyFileIsRestored(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		key, err := os.ReadFile(w.nodes.keyFile)
		must(t, err)
		must(t, os.Remove(w.nodes.keyFile))
		must(t, w.Restart(t.Context(), "", "n1", false))
		again, err := os.ReadFile(w.nodes.keyFile)
		must(t, err)
		if st, err := os.Stat(w.nodes.keyFile); err != nil || st.Mode().Perm() != 0o600 || !bytes.Equal(key, again) {
			t.Fatal("another key, or everybody may read it", st.Mode(), err)
		}
		if len(w.eventsOf("n1", v1alpha1.EventKeyRestored)) != 1 {
			t.Error("there is no event")
		}

		// If the key file contains another key, the controller neither starts a node with it nor
		// overwrites the file.
		other := []byte(strings.Repeat("0f", 32))
		must(t, os.WriteFile(w.nodes.keyFile, other, 0o600))
		must(t, w.Kill(t.Context(), "", "n1", syscall.SIGKILL))
		w.within(5*time.Second, "it is not started", func() bool {
			return strings.Contains(w.status("n1").Reason, "does not have the key of the running nodes")
		})
		if now, err := os.ReadFile(w.nodes.keyFile); err != nil || !bytes.Equal(now, other) {
			t.Fatal("the file was changed", err)
		}
		must(t, os.Remove(w.nodes.keyFile))
		w.within(time.Minute, "all have one key", func() bool { return w.ready().Status == v1alpha1.ConditionTrue })
	})
}

// The key file is lost while no controller is running, so the next controller creates a new key. It
// leaves the running nodes alone and reports that the keys differ. After a shutdown, all nodes
// start with the new key.
func TestNodesWithAnotherKeyKeepRunning(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		before := w.pids()
		w.stop()
		must(t, os.Remove(w.nodes.keyFile))
		w.begin()
		w.within(time.Second, "the cluster is not ready", func() bool {
			c := w.ready()
			return c.Reason == v1alpha1.EventKeysDiffer && strings.Contains(c.Message, `n1, n2, n3 run with a key that differs from this controller's`) && strings.Contains(c.Message, `run "wiberctl down", then "wiberctl up"`)
		})
		for _, force := range []bool{false, true} {
			refused(t, w.Restart(t.Context(), "", "n2", force), v1alpha1.ReasonConflict, "cannot reach them")
		}
		w.apply(func(c *v1alpha1.Cluster) { c.Spec.ElectionTimeout *= 2 })
		w.during(time.Minute, "they go on", func() bool { return reflect.DeepEqual(w.pids(), before) })

		// A node that exits is not restarted, because it could not connect to the others.
		must(t, w.Kill(t.Context(), "", "n1", syscall.SIGKILL))
		w.during(time.Minute, "the others go on", func() bool { return reflect.DeepEqual(w.pids(), before[1:]) })

		_, err := w.Shutdown(t.Context(), false)
		must(t, err)
		w.stop()
		w.begin()
		w.within(time.Minute, "all have the new key", func() bool { return w.ready().Status == v1alpha1.ConditionTrue })
	})
}

// A key is often changed because it has leaked. The old key works until the nodes are restarted, so
// the cluster's status must name the nodes that are left.
func TestUnfinishedKeyChangeIsReported(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		w.stop()
		old, err := os.ReadFile(w.nodes.keyFile)
		must(t, err)
		must(t, os.WriteFile(w.nodes.keyFile, append(old, strings.Repeat("0f", 32)...), 0o600))
		w.begin()
		for _, left := range []string{"n1, n2, n3", "n2, n3", "n3"} {
			w.within(5*time.Second, "the status names "+left, func() bool {
				c := w.ready()
				return c.Status == v1alpha1.ConditionTrue && c.Message == "3 of 3 nodes are ready; to complete the change of the key file, restart "+left
			})
			must(t, w.Restart(t.Context(), "", left[:2], false))
		}
		w.within(5*time.Second, "the note is gone", func() bool { return w.ready().Message == "3 of 3 nodes are ready" })
	})
}

func TestSingleNodeWithAnotherKeyCanBeRestarted(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL))
		pid := w.byHand(w.demo(nil), "n2")
		w.nodes.set(func() { w.nodes.keys[pid] = "another"; w.nodes.unready["n2"] = "it is not connected" })
		w.within(5*time.Second, "the advice is to restart it", func() bool {
			c := w.ready()
			return c.Reason == v1alpha1.EventKeysDiffer && strings.Contains(c.Message, `run "wiberctl restart n2"`)
		})
		w.nodes.set(func() { w.nodes.unready["n2"] = "" })
		w.freePorts(w.demo(nil), "n2")
		must(t, w.Restart(t.Context(), "", "n2", false))
		w.within(5*time.Second, "all have one key", func() bool { return w.ready().Status == v1alpha1.ConditionTrue })
	})
}
