package controller

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// If the controller's database file is damaged, the controller moves it aside, restores the
// clusters, and adopts the running nodes. A cluster that was deleted is not restored.
func TestDamagedStateIsRestored(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(whole []byte) []byte{
		"overwritten": func(b []byte) []byte { clear(b[2*os.Getpagesize():]); return b },
		"cut off":     func(b []byte) []byte { return b[:3*os.Getpagesize()] },
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				label := func(cl *v1alpha1.Cluster) { cl.Labels = map[string]string{"team": "payments"} }
				w.running(label)
				must(t, w.Stop(t.Context(), "", "n3", false))
				pids := w.pids()
				w.stop()

				file := filepath.Join(w.dir, "controller.db")
				whole, err := os.ReadFile(file)
				must(t, err)
				damaged := damage(whole)
				must(t, os.WriteFile(file, damaged, 0o600))
				w.begin()

				w.within(5*time.Second, "the nodes that ran are adopted", func() bool { return w.status("n1").PID == pids[0] && w.status("n2").PID == pids[1] })
				w.during(time.Minute, "n3 stays stopped", func() bool { return reflect.DeepEqual(w.pids(), pids) })
				cl, err := w.Cluster("demo")
				must(t, err)
				if cl.Labels["team"] != "payments" {
					t.Errorf("labels %v", cl.Labels)
				}
				if got := strings.Join(w.eventLines(v1alpha1.KindCluster, "demo"), "\n"); !strings.Contains(got, v1alpha1.EventRecovered) {
					t.Errorf("events %s", got)
				}
				aside, err := fs.Glob(os.DirFS(w.dir), "controller.db.damaged-*")
				must(t, err)
				if len(aside) != 1 {
					t.Fatalf("set aside: %q", aside)
				}
				if kept, err := os.ReadFile(filepath.Join(w.dir, aside[0])); err != nil || !reflect.DeepEqual(kept, damaged) {
					t.Errorf("%s is not what was found (%v)", aside[0], err)
				}
				must(t, w.delete("demo", false, false))
				w.stop()
				w.begin()
				if list, err := w.Clusters(""); err != nil || len(list.Items) != 0 {
					t.Errorf("what was deleted came back: %v, %v", list.Items, err)
				}
			})
		})
	}
}
