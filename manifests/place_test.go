package manifests

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func manifest(name, spec string) string {
	return fmt.Sprintf("---\n{apiVersion: wiber.dev/v1alpha1, kind: Cluster, metadata: {name: %s}, spec: {%s}}\n", name, spec)
}

// placeFrom reads a file as a command in the folder cwd does, and returns its clusters.
func placeFrom(t *testing.T, cwd, file, text string, existing []v1alpha1.Cluster, free func(int) bool) (clusters []v1alpha1.Cluster, warnings []string) {
	t.Helper()
	docs, err := DecodeBytes(file, []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	for _, d := range docs {
		if s := &d.Object.(*v1alpha1.Cluster).Spec; !filepath.IsAbs(s.DataRoot) {
			s.DataRoot = filepath.Join(cwd, s.DataRoot)
		}
	}
	warnings = Place(docs, existing, free)
	Place(docs, existing, free) // it is idempotent
	for _, d := range docs {
		clusters = append(clusters, *d.Object.(*v1alpha1.Cluster))
	}
	return clusters, warnings
}

func TestExistingClusterKeepsItsDataRoot(t *testing.T) {
	top := t.TempDir()
	for _, dir := range []string{"a/.data/n1", "a/data", "copy/.data/n1", "big"} {
		if err := os.MkdirAll(filepath.Join(top, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("../big", filepath.Join(top, "a/link")); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name, cwd, file, written, current, want string
		warns                                   bool
	}{
		{"the same folder", "a", "a/c.yaml", "", "a/.data", "a/.data", false},
		{"another folder", "b", "a/c.yaml", "", "a/.data", "a/.data", false},
		{"a second cluster", "a", "a/c.yaml", "", "a/.data/clusters/x", "a/.data/clusters/x", false},
		{"a copy of the folder", "copy", "copy/c.yaml", "", "a/.data", "a/.data", true},
		{"a relative path", "b", "a/config/c.yaml", "data", "a/data", "a/data", false},
		{"a link", "b", "a/c.yaml", "link", "big", "big", false},
		{"a copy of the file", "b", "b/c.yaml", "./data/", "a/data", "a/data", true},
		{"a path upwards", "b/c/d", "b/c.yaml", "../data", "a/data", "a/data", true},
		{"another relative path", "a", "a/c.yaml", "ta", "a/data", "a/ta", false},
		{"an absolute path", "a", "a/c.yaml", top + "/b/data", "a/data", "b/data", false},
	} {
		spec := "replicas: 1"
		if tc.written != "" {
			spec += fmt.Sprintf(", dataRoot: %q", tc.written)
		}
		old := decodeCluster(t, manifest("x", "replicas: 1"))
		old.Spec.DataRoot = filepath.Join(top, tc.current)
		got, warnings := placeFrom(t, filepath.Join(top, tc.cwd), filepath.Join(top, tc.file), manifest("x", spec), []v1alpha1.Cluster{*old}, nil)
		if root := got[0].Spec.DataRoot; root != filepath.Join(top, tc.want) || (len(warnings) > 0) != tc.warns {
			t.Errorf("%s: got %s and the warnings %q, want %s", tc.name, root, warnings, tc.want)
		}
	}
}

func TestFurtherClustersGetFreePortsAndFolders(t *testing.T) {
	cwd := t.TempDir()
	var existing []v1alpha1.Cluster
	expect := func(text, want string) []v1alpha1.Cluster {
		t.Helper()
		clusters, _ := placeFrom(t, cwd, "c.yaml", text, existing, func(port int) bool { return port != 9101 && port != 9323 })
		var got []string
		for _, c := range clusters {
			got = append(got, fmt.Sprint(c.Spec.Nodes[0].Port, " ", strings.TrimPrefix(c.Spec.DataRoot, cwd+"/")))
			if errs := append(c.Validate(), c.ValidateAmong(append(clusters, existing...))...); len(errs) > 0 {
				t.Error(errs)
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
		return clusters
	}
	// The first cluster has the documented ports, even if another program uses them.
	existing = expect(manifest("a", "replicas: 3"), "9101 .data")
	two := manifest("b", "replicas: 5") + manifest("c", "nodes: [{id: n1, host: localhost, port: 9112}]") + manifest("d", "replicas: 2")
	const want = "9131 .data/clusters/b, 9112 .data/clusters/c, 9121 .data/clusters/d"
	existing = append(existing, expect(two, want)...)
	expect(two, want)
	existing = existing[1:]
	expect(two, want)

	existing = nil
	if err := os.MkdirAll(filepath.Join(cwd, ".data/clusters/b"), 0o755); err != nil {
		t.Fatal(err)
	}
	expect(manifest("b", "replicas: 5"), "9101 .data/clusters/b")
}
