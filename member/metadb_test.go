package member

import (
	"archive/zip"
	"crypto/rand"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc"
)

// metaDBFolder copies the folder of a node of release 21388d6d to dir, and returns the original.
func metaDBFolder(t *testing.T, dir string) fs.FS {
	t.Helper()
	z, err := zip.OpenReader("../cmd/internal/migrate/testdata/21388d6d.zip")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { z.Close() })
	folder, err := fs.Sub(z, "root/n1")
	if err := errors.Join(err, os.CopyFS(dir, folder)); err != nil {
		t.Fatal(err)
	}
	return folder
}

// sameFiles fails unless dir has the files in a folder of want, and nothing else.
func sameFiles(t *testing.T, dir string, want fs.FS, folder string) {
	t.Helper()
	wanted, _ := fs.ReadDir(want, folder)
	if got, err := os.ReadDir(dir); err != nil || len(got) != len(wanted) || len(got) == 0 {
		t.Fatalf("%s has %v, want %v: %v", dir, got, wanted, err)
	}
	for _, e := range wanted {
		name := filepath.Join(folder, e.Name())
		if e.IsDir() {
			sameFiles(t, filepath.Join(dir, e.Name()), want, name)
			continue
		}
		original, err := fs.ReadFile(want, name)
		if got, _ := os.ReadFile(filepath.Join(dir, e.Name())); err != nil || string(got) != string(original) {
			t.Errorf("%s was changed: %v", name, err)
		}
	}
}

func TestNodeRefusesAMetaDBFolder(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		c := testCluster(t, nodes)
		dir := filepath.Join(c.Spec.DataRoot, "n1")
		original := metaDBFolder(t, dir)
		_, release, err := open(Options{Node: "n1", Cluster: c, Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.DiscardHandler), Key: testKey})
		if err == nil {
			release()
		}
		refused, ok := errors.AsType[*dataroot.MetaDBError](err)
		if !ok || refused.ExitCode() != v1alpha1.ExitNoRestart || !strings.Contains(err.Error(), "wiberctl migrate ") {
			t.Errorf("%d nodes: %v", nodes, err)
		}
		sameFiles(t, dir, original, ".")
	}
}

// Release 0ee8579d took such a folder for a damaged one: it retired it, moved its log aside when it
// joined a cluster, and removed the log when it had caught up.
func TestMetaDBFolderThatALaterReleaseHasUsed(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	original := metaDBFolder(t, dir)
	f, err := retireFolder(vfs.OS{}, dir, "n1", rand.Reader, "node.json is missing", time.Unix(1, 0))
	if err != nil {
		t.Fatal(err)
	}
	if dataroot.CheckNode(dir) == nil {
		t.Error("a folder that was only retired is accepted")
	}
	if err := f.Join(onlyN1); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err = dataroot.CheckNode(dir); err == nil {
			f, err = OpenFolder(vfs.OS{}, dir, "n1", rand.Reader)
		}
		if err != nil {
			t.Fatalf("a member of a new cluster is refused: %v", err)
		}
		_, err = f.CountStart()
		log, openErr := f.OpenLog(wal.Options{})
		if err := errors.Join(err, openErr); err != nil {
			t.Fatal(err)
		}
		_, err = f.RemoveReplaced()
		if err := errors.Join(err, log.Close()); err != nil {
			t.Fatal(err)
		}
		sameFiles(t, filepath.Join(dir, dataroot.KeptLog), original, "log")
	}
	if err := errors.Join(os.Remove(filepath.Join(dir, "node.json")), dataroot.CheckNode(dir)); err != nil {
		t.Errorf("the new replica cannot be replaced after it has lost node.json: %v", err)
	}
}
