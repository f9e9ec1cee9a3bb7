package controller

import (
	"archive/zip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// copyMetaDB copies a folder of a data root of release 21388d6d to dir.
func copyMetaDB(t *testing.T, folder, dir string) {
	t.Helper()
	z, err := zip.OpenReader("../cmd/internal/migrate/testdata/21388d6d.zip")
	must(t, err)
	defer z.Close()
	from, err := fs.Sub(z, "root/"+folder)
	must(t, err)
	must(t, os.CopyFS(dir, from))
}

func TestClusterInAMetaDBFolderIsRejected(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		root := filepath.Join(w.dir, "data")
		copyMetaDB(t, "n2", filepath.Join(root, "n2"))
		_, err := w.PutCluster(w.demo(nil), false)
		refused(t, err, v1alpha1.ReasonInvalid, "wiberctl migrate ")
		if left := holds(root); !slices.Equal(left, []string{"n2"}) {
			t.Errorf("the data root has %v", left)
		}
	})
}

func TestPurgeKeepsAMetaDBLogThatWasMovedAside(t *testing.T) {
	story(t, func(t *testing.T, w *world) {
		cl := w.demo(nil)
		dir := filepath.Join(cl.Spec.DataRoot, "n1")
		nodeFolder(t, dir, "demo", "n1")
		copyMetaDB(t, "n1/log", filepath.Join(dir, "log.replaced"))
		files := holds(filepath.Join(dir, "log.replaced"))
		_, kept, err := w.folders.Purge(cl)
		must(t, err)
		if left := holds(filepath.Join(dir, "log.21388d6d")); !slices.Equal(left, files) || len(kept) != 1 || !strings.Contains(kept[0], "log.21388d6d") {
			t.Errorf("left %v of %v, and reported %v", left, files, kept)
		}
	})
}

func TestStateOfMetaDBReleaseIsRefused(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	state := filepath.Join(root, "controller")
	expect := func(what, says string) {
		t.Helper()
		if err := CheckState(state); (err == nil) != (says == "") || err != nil && !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q", what, err, says)
		}
	}
	expect("no folder", "")
	copyMetaDB(t, "controller", state)
	expect("a state folder outside of its data root", "/controller.old/clusters/e2e.yaml && wiberctl migrate /tmp/wiber-21388d6d/.data.old")
	copyMetaDB(t, "n1", filepath.Join(root, "n1"))
	expect("a state folder in its data root", "wiberctl migrate "+root+".old")

	st, err := store.Open(filepath.Join(state, "controller.db"), store.Options{})
	must(t, err)
	var cl v1alpha1.Cluster
	must(t, st.Get(store.Key{Kind: v1alpha1.KindCluster, Name: "e2e"}, &cl))
	cl.Spec.DataRoot = root
	_, err = st.Put(&cl, false)
	must(t, errors.Join(err, st.SetFolder(state)))
	expect("a controller is running", "")
	must(t, st.Close())
	expect("a later controller has used it", "wiberctl migrate "+root+".old")
	nodeFolder(t, filepath.Join(root, "n2"), "e2e", "n2")
	expect("a node of a later release runs in its cluster", "")
	must(t, os.RemoveAll(state))
	expect("nodes that were run by hand", "wiberctl migrate "+root+".old")
}
