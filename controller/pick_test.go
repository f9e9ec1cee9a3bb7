package controller

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/controller/apiserver"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestClusterNamedDefaultIsTheDefault(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		add := func(name string, port int) {
			_, err := w.PutCluster(w.demo(func(c *v1alpha1.Cluster) {
				c.Name, c.Spec.DataRoot = name, filepath.Join(w.dir, name)
				c.Spec.Access = []v1alpha1.AccessRule{{Name: "of-" + name, Read: []string{"*"}}}
				for i, n := range c.Spec.Nodes {
					n.Stopped = true
					c.Spec.Nodes[i] = n.WithPorts(v1alpha1.DefaultPorts(port + i))
				}
			}), false)
			must(t, err)
		}
		add("a", 1000)
		add("z", 2000)
		_, err := w.pick("")
		refused(t, err, v1alpha1.ReasonBadRequest, "several clusters (a, z)")

		add("default", 3000)
		if cl, err := w.pick(""); err != nil || cl.Name != "default" {
			t.Errorf("picked %v, %v", cl, err)
		}
		if n, err := w.Node("", "n2"); err != nil || n.Namespace != "default" {
			t.Errorf("the node is %v, %v", n, err)
		}
		if got := names(w.watching(apiserver.WatchOptions{Kind: v1alpha1.KindNode, Name: "n1"}).must()); got[1] != "BOOKMARK " {
			t.Errorf("a watch of one node begins with %q", got)
		}

		w.refreshAccess()
		guard := access.New(access.Options{List: &w.permissions.list, Passwords: func(string) string { return "pw" }})
		own, _ := guard.LogIn("of-default", "pw", "")
		other, _ := guard.LogIn("of-a", "pw", "")
		if !own.MayRead("orders") || own.In("a").MayRead("orders") || other.MayRead("orders") || !other.May(access.NeedAny, "") {
			t.Error("a request without a cluster should have the permissions of the cluster named default")
		}
	})
}

func TestStartReadsTheFileWhenTheRequestComes(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		var file *File
		w.stop()
		w.options = func(o *Options) { o.FindFile = func() *File { return file } }
		w.begin()
		start := func(want string, clusters int) error {
			t.Helper()
			path, err := w.StartFromFile(t.Context())
			if list, _ := w.Clusters(""); path != want || len(list.Items) != clusters {
				t.Fatalf("used %q and has %d clusters: %v", path, len(list.Items), err)
			}
			return err
		}
		must(t, start("", 0))

		file = &File{Name: "/a/cluster.yaml", Read: func() ([]manifests.Document, error) { return nil, errors.New("line 2 is wrong") }}
		refused(t, start("", 0), v1alpha1.ReasonConflict, "/a/cluster.yaml: line 2 is wrong")

		cl := w.demo(func(c *v1alpha1.Cluster) { c.Spec.DataRoot = "relative" })
		file.Read = func() ([]manifests.Document, error) { return []manifests.Document{{Object: cl, Line: 3}}, nil }
		if err := start("", 0); v1alpha1.ReasonOf(err) != v1alpha1.ReasonInvalid || !strings.HasPrefix(err.Error(), "/a/cluster.yaml:3: ") {
			t.Errorf("a cluster that is refused: %v", err)
		}

		cl = w.demo(nil)
		must(t, start("/a/cluster.yaml", 1))
		if len(w.fake.Running("n3")) != 1 {
			t.Error("n3 is not running")
		}
		must(t, start("", 1))
	})
}
