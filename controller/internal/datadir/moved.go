package datadir

import (
	"fmt"
	"path/filepath"

	"github.com/wiber/wiber/controller/store"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// FollowCopy detects that the state folder was copied or moved, and points each cluster at the data
// that was copied or moved with it. Specs contain absolute paths, so the clusters would otherwise
// keep using the original data.
func (f *Folders) FollowCopy(state string) error {
	before, err := f.store.Folder()
	if err != nil || before == state {
		return err
	}
	if before != "" && !SameFolder(before, state) {
		clusters, _, err := store.List[v1alpha1.Cluster](f.store, v1alpha1.KindCluster, "")
		if err != nil {
			return err
		}
		for i := range clusters {
			if err := f.moveData(&clusters[i], before, state); err != nil {
				return fmt.Errorf("cluster %s: %w", clusters[i].Name, err)
			}
		}
	}
	return f.store.SetFolder(state)
}

// moveData updates the data root of a cluster after the state folder was copied or moved. The
// parameter "before" is the previous state folder. moveData takes the relative path from that
// folder to the data root, and follows the same path from the new state folder. If the cluster's
// data is there, that place becomes the data root.
func (f *Folders) moveData(cl *v1alpha1.Cluster, before, state string) error {
	was := cl.Spec.DataRoot
	way, err := filepath.Rel(before, was)
	if err != nil {
		return err
	}
	root := filepath.Join(state, way)
	if root == was || !f.hasData(cl, root) {
		return nil
	}
	copied := Exists(was)
	for _, n := range cl.AllNodes() {
		id := n.ID
		run, err := f.store.Run(cl.Name, id)
		if err != nil {
			return err
		}
		run.DataDir, run.LogFile = filepath.Join(root, id), LogFile(root, id)
		if copied {
			// The recorded process still uses the original data, so this controller must not adopt
			// it.
			run.Process = nil
			run.Stopping = false
			run.EndLine = ""
		}
		if err := f.store.PutRun(run); err != nil {
			return err
		}
	}
	cl.Spec.DataRoot = root
	if _, err := f.store.Put(cl, false); err != nil {
		return err
	}
	f.log.Warn("the state folder was copied or moved, and the data of a cluster with it", "cluster", cl.Name, "dataRoot", root, "before", was)
	f.events.Warning(cl.Name, "", v1alpha1.EventConfigured, "dataRoot is %s instead of %s, because the controller's state folder was copied or moved", root, was)
	return nil
}

// hasData reports whether root contains the data of this cluster, that is, at least one node folder
// with the uid recorded for that node.
func (f *Folders) hasData(cl *v1alpha1.Cluster, root string) bool {
	for _, n := range cl.AllNodes() {
		id := n.ID
		run, err := f.store.Run(cl.Name, id)
		if err != nil || run.UID == "" {
			continue
		}
		if found, err := OwnerOf(filepath.Join(root, id)); err == nil && found != nil && found.UID == run.UID {
			return true
		}
	}
	return false
}
