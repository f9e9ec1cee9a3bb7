package controller

import (
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Two controllers of the same nodes would undo each other's actions. So a controller rejects a
// cluster whose data root another controller has locked, with an error that names that controller.
func TestDataRootHasOneController(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, first *world) {
		first.running(nil)
		pids := first.pids()
		root := filepath.Join(first.dir, "data")

		second := &world{t: t, fake: first.fake, nodes: first.nodes, dir: t.TempDir()}
		second.begin()
		defer func() { second.stop() }()
		same := second.demo(func(cl *v1alpha1.Cluster) { cl.Spec.DataRoot = root })
		for _, dryRun := range []bool{true, false} {
			_, err := second.PutCluster(same.Clone(), dryRun)
			for _, says := range []string{"spec.dataRoot", root, "pid " + strconv.Itoa(os.Getpid()), first.dir} {
				refused(t, err, v1alpha1.ReasonInvalid, says)
			}
		}
		if list, err := second.Clusters(""); err != nil || len(list.Items) != 0 {
			t.Errorf("stored although it was refused: %v, %v", list.Items, err)
		}

		// After the first controller has exited, the second one can apply the cluster, and adopts
		// the nodes at once.
		first.stop()
		if _, err := second.PutCluster(same.Clone(), false); err != nil {
			t.Fatal(err)
		}
		second.within(time.Second, "the nodes are adopted", func() bool { return second.status("n3").PID != 0 })
		if got := second.pids(); !reflect.DeepEqual(got, pids) {
			t.Errorf("pids %v, were %v", got, pids)
		}

		// The first controller cannot take the nodes back.
		if err := first.try(); err == nil || !strings.Contains(err.Error(), second.dir) || !strings.Contains(err.Error(), "cluster demo") {
			t.Errorf("both have it: %v", err)
		}
		must(t, second.delete("demo", false, false))
		if datadir.Exists(filepath.Join(root, "controller.lock")) {
			t.Error("the lock is left over")
		}
		first.begin()
		first.within(time.Minute, "its nodes are started again", func() bool { return len(first.pids()) == 3 })
	})
}

// A controller starts even if it cannot lock a data root, for example because the disk is mounted
// later. It keeps trying, and starts the nodes once it has the lock.
func TestLockOfDataRootIsRetried(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.apply(nil)
		w.within(time.Second, "the nodes run", func() bool { return len(w.pids()) == 3 })
		w.stop()
		for _, id := range []string{"n1", "n2", "n3"} {
			w.fake.Exit(id, 1)
		}
		root := filepath.Join(w.dir, "data")
		must(t, os.RemoveAll(root))
		must(t, os.WriteFile(root, nil, 0o600))
		w.begin()
		w.within(time.Minute, "its status says so", func() bool { return strings.Contains(w.status("n1").Reason, root) })
		must(t, os.Remove(root))
		w.within(2*time.Minute, "the nodes run", func() bool { return len(w.pids()) == 3 })
		if !datadir.Exists(filepath.Join(root, "controller.lock")) {
			t.Error("the data root is not locked")
		}
	})
}

// Symbolic links in a data root are not followed, because other users may have created them.
func TestLinksInDataRootAreNotFollowed(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		root, others := filepath.Join(w.dir, "data"), filepath.Join(w.dir, "others")
		notes := filepath.Join(others, "notes")
		must(t, writeFile(notes, []byte("mine")))
		must(t, os.Mkdir(root, 0o755))
		must(t, os.Symlink(notes, filepath.Join(root, "controller.lock")))
		_, err := w.PutCluster(w.demo(nil), false)
		refused(t, err, v1alpha1.ReasonInvalid, "controller.lock")
		must(t, os.Remove(filepath.Join(root, "controller.lock")))

		empty := filepath.Join(others, "empty")
		must(t, os.Mkdir(empty, 0o755))
		must(t, os.Symlink(empty, filepath.Join(root, "n1")))
		must(t, os.MkdirAll(filepath.Join(root, "n2", "logs"), 0o755))
		must(t, os.Symlink(notes, datadir.LogFile(root, "n2")))
		w.apply(nil)
		w.within(10*time.Second, "the nodes say why they do not start", func() bool {
			return strings.Contains(w.status("n1").Reason, "n1 cannot be used: path escapes from parent") && len(w.fake.Running("n3")) == 1
		})
		must(t, w.delete("demo", true, false))
		if text, err := os.ReadFile(notes); string(text) != "mine" || !reflect.DeepEqual(holds(others), []string{"empty", "notes"}) || len(holds(empty)) > 0 {
			t.Errorf("the folder of others has %q and %q, and the notes are %q, %v", holds(others), holds(empty), text, err)
		}
	})
}

// A symbolic link in the path of the data root is resolved when the cluster is created, and the
// resolved path is stored. Applying the same path again does not count as a change.
func TestDataRootIsResolvedOnce(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		link := filepath.Join(w.dir, "link")
		must(t, os.Mkdir(filepath.Join(w.dir, "disk"), 0o755))
		must(t, os.Symlink("disk", link))
		linked := func(cl *v1alpha1.Cluster) { cl.Spec.DataRoot = filepath.Join(link, "data") }
		w.apply(linked)
		cl, err := w.Cluster("demo")
		must(t, err)
		if want := filepath.Join(w.dir, "disk", "data"); cl.Spec.DataRoot != want {
			t.Errorf("the data root is %s, want %s", cl.Spec.DataRoot, want)
		}
		if result, _ := w.apply(linked); result != "unchanged" {
			t.Errorf("the same file again: %s", result)
		}
	})
}
