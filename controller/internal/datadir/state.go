package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// OpenStore opens the controller's database. A damaged file is moved aside and replaced by an empty
// one. ClusterFiles.Recover then restores the clusters.
func OpenStore(state string, o store.Options, log *slog.Logger) (*store.Store, error) {
	path := filepath.Join(state, "controller.db")
	st, err := store.Open(path, o)
	if !errors.Is(err, store.ErrDamaged) {
		return st, err
	}
	aside := path + ".damaged-" + o.Clock.Now().UTC().Format("20060102T150405.000Z")
	if rerr := os.Rename(path, aside); rerr != nil {
		return nil, fmt.Errorf("controller: %w; cannot move it aside: %w", err, rerr)
	}
	log.Error("the controller's state is damaged and was moved aside; restoring clusters from their files", "err", err, "path", aside)
	return store.Open(path, o)
}

// CheckState returns an error if a controller must not use a state folder, because it belongs to a
// cluster of release 21388d6d or is in the data root of one. It changes nothing.
//
// A state folder that a later controller has used is accepted, unless all of its clusters are in
// folders of that release.
func CheckState(state string) error {
	clusters, folder, err := store.Inspect(filepath.Join(state, "controller.db"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil // Run reports a file that is in use, and replaces a damaged one
	}
	canRun := func(cl v1alpha1.Cluster) bool { return cl.Spec.IsSpread() || CheckMetaDBRoot(&cl) == nil }
	if usedLater := folder != ""; usedLater && (len(clusters) == 0 || slices.ContainsFunc(clusters, canRun)) {
		return nil
	}
	// Only the default place is checked. In another one, the folders beside it may be unrelated.
	if root := filepath.Dir(state); filepath.Base(state) == "controller" {
		entries, _ := os.ReadDir(root)
		for _, e := range entries {
			if err := dataroot.CheckNode(filepath.Join(root, e.Name())); err != nil {
				return errors.New(err.Error()) // without the exit status of a node
			}
		}
	}
	if len(clusters) == 0 {
		return nil
	}
	root, q := clusters[0].Spec.DataRoot, dataroot.Quote
	return fmt.Errorf("the state folder %s belongs to cluster %s of release 21388d6d, which this version does not run; nothing was changed; stop that cluster and copy its topics to a new one: mv %s %s && mv %s %s && wiberctl up -d -f %s && wiberctl migrate %[6]s",
		state, clusters[0].Name, q(state), q(state+".old"), q(root), q(root+".old"), q(filepath.Join(state+".old", "clusters", clusters[0].Name+".yaml")))
}

// CheckMetaDBRoot returns an error if all node folders that exist in a cluster's data root belong to
// release 21388d6d.
func CheckMetaDBRoot(cl *v1alpha1.Cluster) (err error) {
	for _, n := range cl.Spec.Nodes {
		if dir := filepath.Join(cl.Spec.DataRoot, n.ID); Exists(dir) {
			if err = dataroot.CheckNode(dir); err == nil {
				break
			}
		}
	}
	return err
}
