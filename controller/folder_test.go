package controller

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/datadir"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member"
	"github.com/wiber/wiber/raftnode/vfs"
	nodestore "github.com/wiber/wiber/topics/store"
)

// nodeFolder creates the data folder of a node of the given cluster. An empty cluster name means
// that the node was started but has not joined yet.
func nodeFolder(t *testing.T, dir, cluster, node string) {
	t.Helper()
	must(t, writeFile(filepath.Join(dir, "logs", "console.log"), []byte("node runs\n")))
	must(t, writeFile(filepath.Join(dir, "lock"), []byte("1\n")))
	identity := member.Identity{Node: node, UID: "uid-of-" + member.UID(node), Start: 1 << 32}
	if cluster != "" {
		must(t, writeFile(filepath.Join(dir, "log", "000000000001.wal"), []byte("messages")))
		must(t, writeFile(filepath.Join(dir, "state", "g0.state"), []byte("state")))
		identity.Member = &member.Membership{Cluster: cluster}
	}
	ms, err := nodestore.OpenMeta(vfs.OS{}, filepath.Join(dir, "node.json"))
	must(t, err)
	must(t, ms.Update(map[string]any{"identity": identity}))
}

// A purge removes only what the cluster's own nodes have created.
func TestPurgeKeepsOtherFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		make func(t *testing.T, dir string)
		says string // part of the reason given for keeping the folder; empty if it is removed
		left []string
	}{
		"its own data":                    {func(t *testing.T, dir string) { nodeFolder(t, dir, "demo", "n1") }, "", nil},
		"a node that has not joined":      {func(t *testing.T, dir string) { nodeFolder(t, dir, "", "n1") }, "", nil},
		"another cluster's data":          {func(t *testing.T, dir string) { nodeFolder(t, dir, "default", "n1") }, "node n1 of cluster default", []string{"lock", "log", "logs", "node.json", "state"}},
		"another node's data":             {func(t *testing.T, dir string) { nodeFolder(t, dir, "demo", "n2") }, "node n2 of cluster demo", []string{"lock", "log", "logs", "node.json", "state"}},
		"a folder that no node ever used": {func(t *testing.T, dir string) { must(t, writeFile(filepath.Join(dir, "thesis.txt"), nil)) }, "no node", []string{"thesis.txt"}},
		"something of a person's beside it": {func(t *testing.T, dir string) {
			nodeFolder(t, dir, "demo", "n1")
			must(t, writeFile(filepath.Join(dir, "notes.txt"), nil))
		}, "notes.txt", []string{"notes.txt"}},
		"a node that is being replaced": {func(t *testing.T, dir string) {
			nodeFolder(t, dir, "demo", "n1")
			must(t, os.Rename(filepath.Join(dir, "log"), filepath.Join(dir, "log.replaced")))
			must(t, writeFile(filepath.Join(dir, "node.json.replaced"), nil))
		}, "", nil},
		"messages of an unknown cluster": {func(t *testing.T, dir string) {
			nodeFolder(t, dir, "", "n1")
			must(t, writeFile(filepath.Join(dir, "log", "000000000001.wal"), []byte("messages")))
		}, "its owner is unknown", []string{"lock", "log", "logs", "node.json"}},
		"an identity that is damaged": {func(t *testing.T, dir string) {
			nodeFolder(t, dir, "demo", "n1")
			must(t, os.Truncate(filepath.Join(dir, "node.json"), 50))
		}, "damaged", []string{"lock", "log", "logs", "node.json", "state"}},
		"a node that was started by hand": {func(t *testing.T, dir string) {
			nodeFolder(t, dir, "demo", "n1")
			f, err := os.Open(filepath.Join(dir, "lock"))
			must(t, err)
			t.Cleanup(func() { f.Close() })
			must(t, syscall.Flock(int(f.Fd()), syscall.LOCK_EX))
		}, "in use", []string{"lock", "log", "logs", "node.json", "state"}},
	} {
		for _, by := range []string{"delete", "down"} {
			t.Run(name+", "+by, func(t *testing.T) {
				story(t, func(t *testing.T, w *world) {
					w.apply(func(cl *v1alpha1.Cluster) {
						for i := range cl.Spec.Nodes {
							cl.Spec.Nodes[i].Stopped = true
						}
					})
					dir := filepath.Join(w.dir, "data", "n1")
					c.make(t, dir)
					var kept []string
					if by == "delete" {
						var err error
						kept, err = w.DeleteCluster(t.Context(), "demo", true, false)
						must(t, err)
					} else {
						out, err := w.Shutdown(t.Context(), true)
						must(t, err)
						kept = out.Kept
						if reflect.DeepEqual(out.Purged, []string{dir}) != (c.left == nil || name == "something of a person's beside it") {
							t.Errorf("purged %q", out.Purged)
						}
					}
					said := strings.Join(kept, "\n")
					if (said == "") != (c.says == "") || !strings.Contains(said, c.says) || c.says != "" && !strings.Contains(said, dir) {
						t.Errorf("said %q", said)
					}
					if got := holds(dir); !reflect.DeepEqual(got, c.left) {
						t.Errorf("left %q, want %q", got, c.left)
					}
					events := strings.Join(w.eventLines(v1alpha1.KindCluster, "demo"), "\n")
					if c.says != "" && !strings.Contains(events, c.says) {
						t.Errorf("events %s", events)
					}
				})
			})
		}
	}
}

func holds(dir string) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// A controller is killed during a purge. The next controller completes the purge before it starts
// any node. Later controllers do not repeat the purge.
func TestInterruptedPurgeIsCompleted(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.running(nil)
		root := filepath.Join(w.dir, "data")
		for _, id := range []string{"n1", "n2", "n3"} {
			nodeFolder(t, filepath.Join(root, id), "demo", id)
		}
		must(t, writeFile(filepath.Join(root, "n3", "notes.txt"), nil))
		w.stop()
		for _, id := range []string{"n1", "n2", "n3"} {
			w.fake.Exit(id, 0)
		}
		// Simulate a controller that was killed while purging the first folder.
		must(t, os.Rename(filepath.Join(root, "n1", "node.json"), filepath.Join(root, "n1", "node.json.purged")))
		must(t, os.RemoveAll(filepath.Join(root, "n1", "log")))
		st, err := store.Open(filepath.Join(w.dir, "controller.db"), store.Options{})
		must(t, err)
		cl := new(v1alpha1.Cluster)
		must(t, st.Get(store.Key{Kind: v1alpha1.KindCluster, Name: "demo"}, cl))
		cl.Annotations = map[string]string{datadir.PurgeAnnotation: "true"}
		for i := range cl.Spec.Nodes {
			cl.Spec.Nodes[i].Stopped = true // a started node would create a new folder
		}
		_, err = st.Put(cl, false)
		must(t, err)
		must(t, st.Close())

		w.begin()
		if got := holds(root); !reflect.DeepEqual(got, []string{"controller.lock", "n3"}) || !reflect.DeepEqual(holds(filepath.Join(root, "n3")), []string{"notes.txt"}) {
			t.Errorf("left %q", got)
		}
		nodeFolder(t, filepath.Join(root, "n2"), "demo", "n2")
		w.stop()
		w.begin()
		if !datadir.Exists(filepath.Join(root, "n2", "node.json")) {
			t.Error("new data was removed by a purge that had ended")
		}
	})
}

// If the disk with the data is not mounted, the nodes must not form a new, empty cluster.
func TestNodesWithoutTheirDataAreNotStarted(t *testing.T) {
	if testing.Short() {
		t.Skip("simulates minutes")
	}
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		cl := w.demo(nil)
		w.nodes.set(func() {
			for _, n := range cl.Spec.Nodes {
				w.nodes.uid[n.ID] = "uid-of-" + n.ID
			}
		})
		w.running(nil)
		for _, n := range cl.Spec.Nodes {
			nodeFolder(t, filepath.Join(cl.Spec.DataRoot, n.ID), "demo", n.ID)
		}
		away := cl.Spec.DataRoot + ".unmounted"
		must(t, os.Rename(cl.Spec.DataRoot, away))
		for _, n := range cl.Spec.Nodes {
			w.fake.Exit(n.ID, 1)
		}
		const says = "the data of n1, n2, n3 is missing from "
		w.within(5*time.Second, "its status says so", func() bool { return strings.Contains(w.status("n2").Reason, says) })
		w.during(time.Minute, "none is started", func() bool { return len(w.pids()) == 0 })
		must(t, os.RemoveAll(cl.Spec.DataRoot)) // remove the empty mount point
		must(t, os.Rename(away, cl.Spec.DataRoot))
		w.within(70*time.Second, "they are started", func() bool { return len(w.pids()) == 3 })

		// If only one node has lost its data, the controller starts it. That is safe, because the
		// other nodes tell it that the cluster already exists.
		must(t, os.RemoveAll(filepath.Join(cl.Spec.DataRoot, "n2")))
		w.fake.Exit("n2", 1)
		w.within(70*time.Second, "n2 is started", func() bool { return len(w.pids()) == 3 })

		// Once the cluster is deleted, missing data no longer prevents a start, so a new cluster
		// can be created.
		must(t, w.delete("demo", false, false))
		must(t, os.RemoveAll(cl.Spec.DataRoot))
		w.running(nil)
	})
}

func TestDataFolderOfAnotherNodeIsRejected(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		make func(t *testing.T, dir string)
		says []string // parts of the error; nil if the folder is accepted
	}{
		"its own data, kept":         {func(t *testing.T, dir string) { nodeFolder(t, dir, "demo", "n2") }, nil},
		"a node that has not joined": {func(t *testing.T, dir string) { nodeFolder(t, dir, "", "n2") }, nil},
		"an empty share":             {func(t *testing.T, dir string) { must(t, os.MkdirAll(filepath.Join(dir, "@eaDir"), 0o755)) }, nil},
		"an empty disk":              {func(t *testing.T, dir string) { must(t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o755)) }, nil},
		"another cluster's data":     {func(t *testing.T, dir string) { nodeFolder(t, dir, "default", "n2") }, []string{"node n2 of cluster default", "dataRoot", `"default"`}},
		"another node's data":        {func(t *testing.T, dir string) { nodeFolder(t, dir, "demo", "n1") }, []string{"node n1 of cluster demo"}},
		"a user's files":             {func(t *testing.T, dir string) { must(t, writeFile(filepath.Join(dir, "thesis.txt"), nil)) }, []string{"thesis.txt"}},
		"a purge that did not end": {func(t *testing.T, dir string) {
			nodeFolder(t, dir, "demo", "n2")
			must(t, os.Rename(filepath.Join(dir, "node.json"), filepath.Join(dir, "node.json.purged")))
		}, []string{"only partly purged", "remove"}},
	} {
		t.Run(name, func(t *testing.T) {
			story(t, func(t *testing.T, w *world) {
				dir := filepath.Join(w.dir, "data", "n2")
				c.make(t, dir)
				_, err := w.PutCluster(w.demo(nil), true)
				if c.says == nil {
					must(t, err)
					return
				}
				for _, says := range append(c.says, dir, "spec.dataRoot") {
					refused(t, err, v1alpha1.ReasonInvalid, says)
				}
				_, err = w.PutCluster(w.demo(nil), false)
				refused(t, err, v1alpha1.ReasonInvalid, dir)
				if list, err := w.Clusters(""); err != nil || len(list.Items) != 0 {
					t.Errorf("stored although it was refused: %v, %v", list.Items, err)
				}
			})
		})
	}
}
