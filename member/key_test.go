package member

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/config/key"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func startAll(t *testing.T, c *v1alpha1.Cluster) map[string]*testNode {
	t.Helper()
	nodes := map[string]*testNode{}
	for _, s := range c.Spec.Nodes {
		nodes[s.ID] = startNode(t, c, s.ID)
	}
	return nodes
}

func endAll(t *testing.T, nodes map[string]*testNode) {
	t.Helper()
	for id, n := range nodes {
		if err := n.end(t); err != nil {
			t.Fatalf("%s: %v", id, err)
		}
	}
}

// The log files, the state files and node.json have mode 0600.
func TestOnlyTheUserOfANodeCanReadItsFiles(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	c.Spec.SegmentSize = v1alpha1.MinSegmentSize
	folder := os.DirFS(filepath.Join(c.Spec.DataRoot, "n1"))
	nodes := startAll(t, c)
	v := dialNode(t, c, "n1")
	eventually(t, 60*time.Second, func() bool { // state files are written once a segment is full
		if got := v.ask("PUB orders " + strings.Repeat("x", 60_000)); !strings.HasPrefix(got, "+ACK ") {
			t.Fatal(got)
		}
		files, _ := fs.Glob(folder, "state/*")
		return len(files) > 0
	})
	endAll(t, nodes)
	for _, pattern := range []string{"node.json", "log/*", "state/*"} {
		files, err := fs.Glob(folder, pattern)
		if err != nil {
			t.Fatal(err)
		}
		if len(files) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, f := range files {
			st, err := fs.Stat(folder, f)
			if err != nil {
				t.Fatal(err)
			}
			if st.Mode().Perm() != 0o600 {
				t.Errorf("%s has mode %v", f, st.Mode())
			}
		}
	}
}

// testKey is the key of every node in these tests.
var testKey = func() *key.Key {
	k, err := key.New([key.Bytes]byte{1})
	if err != nil {
		panic(err)
	}
	return k
}()
