package datadir

import (
	"os"
	"path/filepath"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// Inspect returns the address of the last controller of a state folder, and the clusters in the
// files that it has written for its nodes. It locks nothing, and skips what it cannot read.
func Inspect(state string) (listen string, clusters []v1alpha1.Cluster) {
	if f, err := os.Open(filepath.Join(state, stateLock)); err == nil {
		listen = holderOf(f).Listen
		f.Close()
	}
	files := ClusterFiles{state: state}
	names, _ := files.names()
	for _, name := range names {
		if cl, err := ReadCluster(files.Path(name)); err == nil {
			clusters = append(clusters, *cl)
		}
	}
	return listen, clusters
}
