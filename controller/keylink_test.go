package controller

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clusterkey "github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// byHandWithLink starts a node with a new key, to which the data root links.
func (w *world) byHandWithLink(id string) (keyID string) {
	w.t.Helper()
	cl, path := w.demo(nil), filepath.Join(w.dir, "shell.key")
	k, _, err := clusterkey.ReadOrCreate(path)
	must(w.t, err)
	must(w.t, os.MkdirAll(filepath.Join(cl.Spec.DataRoot, id), 0o755))
	must(w.t, clusterkey.Link(cl.Spec.DataRoot, path))
	pid := w.byHand(cl, id)
	w.nodes.set(func() { w.nodes.keys[pid] = k.ID() })
	return k.ID()
}

// The other nodes get the key of n3, even if they are started before n3 is adopted.
func TestNodesAreStartedWithTheLinkedKey(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		want := w.byHandWithLink("n3")
		w.nodes.set(func() { w.nodes.keyFile = filepath.Join(w.dir, "shell.key") })
		w.running(nil)
		if message := w.ready().Message; !strings.Contains(message, "the nodes use the key file "+w.nodes.keyFile) {
			t.Errorf("the status is %q", message)
		}
		for _, id := range []string{"n1", "n2", "n3"} {
			if run, err := w.store.Run("demo", id); err != nil || run.KeyID != want {
				t.Errorf("%s has the key %q, want %q: %v", id, run.KeyID, want, err)
			}
		}
	})
}

func TestLinkedKeyDoesNotReplaceTheKeyOfRunningNodes(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		must(t, w.Kill(t.Context(), "", "n2", syscall.SIGKILL))
		w.byHandWithLink("n2")
		w.within(5*time.Second, "the advice is to restart n2", func() bool {
			c := w.ready()
			return c.Reason == v1alpha1.EventKeysDiffer && strings.Contains(c.Message, `run "wiberctl restart n2"`)
		})
	})
}
