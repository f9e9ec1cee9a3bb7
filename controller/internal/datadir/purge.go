package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodefile"
)

// PurgeAnnotation marks a cluster whose data must be removed. If the cluster is being deleted, the
// data is removed when the deletion completes. Otherwise the data is removed before the cluster's
// nodes start again.
const PurgeAnnotation = v1alpha1.Group + "/purge-data"

// SetPurge sets or removes PurgeAnnotation.
func SetPurge(cl *v1alpha1.Cluster, is bool) {
	delete(cl.Annotations, PurgeAnnotation)
	if is {
		if cl.Annotations == nil {
			cl.Annotations = map[string]string{}
		}
		cl.Annotations[PurgeAnnotation] = "true"
	}
}

// Purge removes the data of a cluster's nodes, including those that it no longer has. removed lists
// the folders whose data it removed.
// kept lists the folders that it could not remove completely, each with the reason.
//
// Before anything is removed, manifestFile is renamed to purgedFile in every folder that is to be
// purged. The caller must have set PurgeAnnotation, so that the next controller resumes the purge
// after a crash.
func (f *Folders) Purge(cl *v1alpha1.Cluster) (removed, kept []string, err error) {
	f.purgeMu.Lock()
	defer f.purgeMu.Unlock()
	keep := func(dir string, why error) {
		kept = append(kept, fmt.Sprintf("%s was not removed: %v", dir, why))
		f.events.Warning(cl.Name, "", v1alpha1.EventRefused, "the data folder %s was not removed: %v", dir, why)
	}
	root, err := os.OpenRoot(cl.Spec.DataRoot)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("purge: %w", err)
	}
	defer root.Close()
	var mine []*os.Root
	for _, spec := range append(cl.AllNodes(), f.formerNodes(cl)...) {
		id := spec.ID
		dir := filepath.Join(cl.Spec.DataRoot, id)
		run, err := f.store.Run(cl.Name, id)
		if err != nil {
			return nil, nil, err
		}
		if run.DataDir == "" && spec.Host != "" && f.nodes.IsElsewhere(cl, spec) {
			continue // the node has never run on this machine
		}
		node, err := root.OpenRoot(id)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			keep(dir, err)
			continue
		}
		defer node.Close()
		if entries, err := fs.ReadDir(node.FS(), "."); err == nil && dataroot.Empty(entries) {
			continue
		}
		lock, err := f.lockFolder(cl.Name, id, node)
		if err != nil {
			keep(dir, err)
			continue
		}
		defer lock.Close()
		mine = append(mine, node)
	}
	for _, node := range mine {
		err := node.Rename(manifestFile, purgedFile)
		if err == nil {
			err = syncFolder(node.Name())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return removed, kept, fmt.Errorf("purge %s: %w", node.Name(), err)
		}
	}
	for _, node := range mine {
		dir := node.Name()
		if err := removeNode(node); err != nil {
			keep(dir, fmt.Errorf("cannot remove all of its data: %w", err))
			continue // purgedFile keeps nodes from starting in this folder
		}
		_ = root.Remove(filepath.Base(dir)) // fails if the folder has other files or is a mount point
		removed = append(removed, dir)
		if err := f.forgetFolder(cl.Name, filepath.Base(dir)); err != nil {
			return removed, kept, err
		}
		if others := foreignFiles(dir); len(others) > 0 {
			keep(dir, fmt.Errorf("the node's data was removed, but the folder also contains %s", strings.Join(others, ", ")))
		}
	}
	return removed, kept, nil
}

// formerNodes returns the nodes that the cluster has removed, and whose folders are in its data root.
// They have only an id.
func (f *Folders) formerNodes(cl *v1alpha1.Cluster) (nodes []v1alpha1.NodeSpec) {
	current := v1alpha1.ClusterSpec{Nodes: cl.AllNodes()}
	id, _ := f.ClusterID(cl)
	entries, _ := os.ReadDir(cl.Spec.DataRoot) // Purge has opened it
	for _, e := range entries {
		if _, has := current.Node(e.Name()); has || !e.IsDir() {
			continue
		}
		found, _ := OwnerOf(filepath.Join(cl.Spec.DataRoot, e.Name()))
		if found != nil && found.Node == e.Name() && found.Cluster == cl.Name && (id == "" || found.ClusterID == id) {
			nodes = append(nodes, v1alpha1.NodeSpec{ID: e.Name()})
		}
	}
	return nodes
}

// lockFolder locks the folder of the node id. It returns an error if the folder is in use, or if it
// is not certain that the folder belongs to that node.
func (f *Folders) lockFolder(cluster, id string, node *os.Root) (lock *os.File, err error) {
	dir := node.Name()
	run, err := f.store.Run(cluster, id)
	if err != nil {
		return nil, err
	}
	found, err := OwnerOf(dir)
	switch {
	case errors.As(err, new(*dataroot.MetaDBError)):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("its owner is unknown: %w", err)
	case found == nil && run.DataDir != dir:
		return nil, errors.New("no node of this cluster has run in it")
	case (found == nil || found.Cluster == "") && Exists(filepath.Join(dir, "log")):
		return nil, fmt.Errorf("its owner is unknown: it has a log, but no %s that names its cluster", manifestFile)
	case found != nil && (found.Node != id || found.Cluster != "" && found.Cluster != cluster):
		return nil, fmt.Errorf("it contains the data of %s", found)
	case found != nil && found.Cluster != "" && run.UID != "" && run.UID != found.UID:
		return nil, fmt.Errorf("it is not the folder that node %s last used: its uid is %s, not %s", id, found.UID, run.UID)
	}
	if lock, err = node.OpenFile(lockFile, os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		pid, _ := node.ReadFile(lockFile)
		return nil, errors.Join(fmt.Errorf("it is in use by pid %s", strings.TrimSpace(string(pid))), lock.Close())
	}
	return lock, nil
}

// forgetFolder clears the recorded uid of a node's folder, so that MissingData does not report the
// purged data as lost.
func (f *Folders) forgetFolder(cluster, id string) error {
	run, err := f.store.Run(cluster, id)
	if err != nil || run.UID == "" {
		return err
	}
	run.UID = ""
	return f.store.PutRun(run)
}

// removeNode removes the files of a node from its folder. purgedFile is removed last.
func removeNode(node *os.Root) error {
	// A log of release 21388d6d that was moved aside is not the data of this cluster.
	if aside := "log" + nodefile.Replaced; dataroot.IsMetaDBLog(filepath.Join(node.Name(), aside)) {
		if err := node.Rename(aside, dataroot.KeptLog); err != nil {
			return err
		}
	}
	for _, name := range []string{"log", "state", "log" + nodefile.Replaced, "state" + nodefile.Replaced, manifestFile + nodefile.Replaced, manifestFile + ".tmp"} {
		if err := node.RemoveAll(name); err != nil {
			return err
		}
	}
	dir := node.Name()
	logs, err := proc.LogFiles(LogFile(filepath.Dir(dir), filepath.Base(dir)))
	if err != nil {
		return err
	}
	for _, log := range logs {
		if err := node.Remove(filepath.Join("logs", filepath.Base(log))); err != nil {
			return err
		}
	}
	_ = node.Remove("logs")
	if err := syncFolder(dir); err != nil {
		return err
	}
	for _, name := range []string{lockFile, purgedFile} {
		if err := node.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
