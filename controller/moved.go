package controller

import (
	"fmt"
	"path/filepath"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// followCopy detects that the state folder was copied or moved, and points each cluster at the data
// that was copied or moved with it. Specs contain absolute paths, so the clusters would otherwise
// keep using the original data.
func (c *Controller) followCopy() error {
	before, err := c.store.Folder()
	if err != nil || before == c.o.State {
		return err
	}
	if before != "" && !sameFolder(before, c.o.State) {
		clusters, err := c.pickClusters("")
		if err != nil {
			return err
		}
		for i := range clusters {
			if err := c.moveData(&clusters[i], before); err != nil {
				return fmt.Errorf("cluster %s: %w", clusters[i].Name, err)
			}
		}
	}
	return c.store.SetFolder(c.o.State)
}

// moveData updates the data root of a cluster after the state folder was copied or moved. The
// parameter "before" is the previous state folder. moveData takes the relative path from that
// folder to the data root, and follows the same path from the new state folder. If the cluster's
// data is there, that place becomes the data root.
func (c *Controller) moveData(cl *v1alpha1.Cluster, before string) error {
	was := cl.Spec.DataRoot
	way, err := filepath.Rel(before, was)
	if err != nil {
		return err
	}
	root := filepath.Join(c.o.State, way)
	if root == was || !c.hasData(cl, root) {
		return nil
	}
	copied := exists(was)
	for _, id := range ids(cl) {
		run, err := c.store.Run(cl.Name, id)
		if err != nil {
			return err
		}
		run.DataDir, run.LogFile = filepath.Join(root, id), logFile(root, id)
		if copied {
			// The recorded process still uses the original data, so this controller must not adopt
			// it.
			run.Process = nil
			run.Stopping = false
			run.EndLine = ""
		}
		if err := c.store.PutRun(run); err != nil {
			return err
		}
	}
	cl.Spec.DataRoot = root
	if _, err := c.store.Put(cl, false); err != nil {
		return err
	}
	c.log.Warn("the state folder was copied or moved, and the data of a cluster with it", "cluster", cl.Name, "dataRoot", root, "before", was)
	c.events.Warning(cl.Name, "", v1alpha1.EventConfigured, "dataRoot is %s instead of %s, because the controller's state folder was copied or moved", root, was)
	return nil
}

// hasData reports whether root contains the data of this cluster, that is, at least one node folder
// with the uid recorded for that node.
func (c *Controller) hasData(cl *v1alpha1.Cluster, root string) bool {
	for _, id := range ids(cl) {
		run, err := c.store.Run(cl.Name, id)
		if err != nil || run.UID == "" {
			continue
		}
		if found, err := ownerOf(filepath.Join(root, id)); err == nil && found != nil && found.uid == run.UID {
			return true
		}
	}
	return false
}
