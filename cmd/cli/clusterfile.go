package cli

import (
	"fmt"
	"os"
	"slices"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/controller"
	"github.com/wiber/wiber/manifests"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// clusterFiles are the files in the working folder from which "wiberctl up" and POST /cluster/start
// create the first cluster, and which "wiberctl node" reads by default. The first one that exists is
// used.
var clusterFiles = []string{config.ClusterFile, "cluster.yaml", "cluster.yml"}

// findClusterFile returns the first of clusterFiles that exists, or nil. Its name is relative to the
// working folder.
func findClusterFile() *controller.File {
	for _, path := range clusterFiles {
		if _, err := os.Lstat(path); err == nil {
			return &controller.File{Name: "./" + path, Read: func() ([]manifests.Document, error) { return readClusterFile("./" + path) }}
		}
	}
	return nil
}

func readClusterFile(path string) ([]manifests.Document, error) {
	if st, err := os.Stat(path); err == nil && !st.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	documents, err := manifests.Decode([]string{path}, nil)
	if err != nil {
		return nil, err
	}
	if len(clusterNames(documents)) == 0 {
		return nil, fmt.Errorf("%s does not contain a Cluster", path)
	}
	return prepare(documents)
}

// firstDocuments returns what "wiberctl up" without -f applies if there is no cluster, and a line
// that says so.
func firstDocuments() (documents []manifests.Document, source string, err error) {
	file := findClusterFile()
	if file == nil {
		documents, err = builtInDocuments()
		return documents, fmt.Sprintf("using the built-in cluster, because there is no ./%s or ./%s", clusterFiles[0], clusterFiles[1]), err
	}
	if documents, err = file.Read(); err != nil {
		err = fmt.Errorf("%w\nCorrect %s, or specify another file with -f", err, file.Name)
	}
	return documents, "using " + file.Name, err
}

// unappliedFile returns a warning if the working folder has a cluster file that differs from the
// existing clusters, and "" otherwise. Whether nodes are stopped does not count, nor does the effect of
// "up --allow-faults".
func unappliedFile(existing []v1alpha1.Cluster) string {
	file := findClusterFile()
	if file == nil {
		return ""
	}
	documents, err := file.Read()
	if err != nil {
		return fmt.Sprintf("%s was not applied, and is invalid: %v", file.Name, err)
	}
	manifests.Place(documents, existing, nil)
	for _, d := range documents {
		c, ok := d.Object.(*v1alpha1.Cluster)
		if ok && !slices.ContainsFunc(existing, func(e v1alpha1.Cluster) bool {
			e.Spec.AllowFaults = e.Spec.AllowFaults && c.Spec.AllowFaults
			return isSameCluster(&e, c)
		}) {
			return fmt.Sprintf(`%s differs from the existing cluster and was not applied; "wiberctl diff -f %[1]s" shows the changes, and "wiberctl apply -f %[1]s" applies them`, file.Name)
		}
	}
	return ""
}

// isSameCluster reports whether two clusters have the same name and spec, apart from the data root
// and whether nodes are stopped.
func isSameCluster(a, b *v1alpha1.Cluster) bool {
	settings := func(c *v1alpha1.Cluster) v1alpha1.ClusterSpec {
		spec := c.Clone().Spec
		spec.DataRoot = ""
		for i := range spec.Nodes {
			spec.Nodes[i].Stopped = false
		}
		return spec
	}
	return a.Name == b.Name && len(manifests.Changes(settings(a), settings(b))) == 0
}
