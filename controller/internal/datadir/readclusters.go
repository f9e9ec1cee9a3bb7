package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// ReadClusters reads the cluster files in a state folder, which need not exist. It takes no lock.
func ReadClusters(state string) (clusters []v1alpha1.Cluster, err error) {
	dir := filepath.Dir((&ClusterFiles{state: state}).Path(""))
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".yaml" || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		cl, err := ReadCluster(filepath.Join(dir, e.Name()))
		if err != nil {
			return nil, err
		}
		clusters = append(clusters, *cl)
	}
	return clusters, nil
}
