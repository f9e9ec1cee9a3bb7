package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/nodefile"
)

// The data folder of a node contains the node's identity (docs/internals/formats/identity.md). The controller
// checks that identity before it lets a cluster use a folder, and before it removes a folder.

// Files that a node creates in its folder, in addition to its logs.
const (
	lockFile     = "lock"
	manifestFile = nodefile.Name
	// A purge is the removal of a cluster's data. It begins by renaming manifestFile, which holds
	// the node's identity, to purgedFile. No node starts in a folder that contains purgedFile. The
	// renamed file still says who owns the folder, so an interrupted purge can be resumed.
	purgedFile = nodefile.Purged
)

// owner is the node to which a folder belongs.
type owner struct {
	node, uid string
	cluster   string // empty if the node has not joined a cluster yet
	clusterID string // tells clusters with the same name apart; empty if cluster is
	purged    bool   // a purge of the folder has started
}

func (o *owner) String() string {
	if o.cluster == "" {
		return "node " + o.node
	}
	return "node " + o.node + " of cluster " + o.cluster
}

// ownerOf returns the owner of a folder. It returns nil if the folder does not exist or no node has
// used it, and a *dataroot.MetaDBError if it belongs to release 21388d6d. It may be called while a
// node is running in the folder.
func ownerOf(dir string) (*owner, error) {
	if err := dataroot.CheckNode(dir); err != nil {
		return nil, err
	}
	o := new(owner)
	b, err := os.ReadFile(filepath.Join(dir, manifestFile))
	if errors.Is(err, fs.ErrNotExist) {
		o.purged = true
		b, err = os.ReadFile(filepath.Join(dir, purgedFile))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	values, err := nodefile.Decode(b)
	if err != nil {
		return nil, fmt.Errorf("the identity in %s: %w", dir, err)
	}
	var identity struct {
		Node   string `json:"node"`
		UID    string `json:"uid"`
		Member struct {
			Cluster   string `json:"cluster"`
			ClusterID string `json:"clusterId"`
		} `json:"member"`
	}
	if err := json.Unmarshal(values["identity"], &identity); err != nil {
		return nil, fmt.Errorf("the identity in %s: %w", dir, err)
	}
	o.node = identity.Node
	o.uid = identity.UID
	o.cluster, o.clusterID = identity.Member.Cluster, identity.Member.ClusterID
	return o, nil
}

// missingData returns an error if the data of all nodes is missing, for example because a disk is
// not mounted. If the nodes were started then, they would form a new, empty cluster. If one node
// still has its data, starting is safe: that node tells the others that the cluster already exists.
// The check covers only nodes that have run before and should run now.
func (c *Controller) missingData(cl *v1alpha1.Cluster) error {
	var missing []string
	for _, n := range cl.Spec.Nodes {
		if c.isElsewhere(cl, n) {
			if c.isMember(key{cl.Name, n.ID}) {
				return nil
			}
			continue
		}
		run, err := c.store.Run(cl.Name, n.ID)
		if err != nil {
			return err
		}
		if n.Stopped || run.UID == "" {
			continue
		}
		if run.Process != nil {
			return nil // a running node tells the others that they are members
		}
		found, err := ownerOf(filepath.Join(cl.Spec.DataRoot, n.ID))
		if err != nil || found != nil && found.uid == run.UID {
			// Either this node still has its data, or its identity cannot be read. In the second
			// case the node itself reports the problem when it starts.
			return nil
		}
		missing = append(missing, n.ID)
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the data of %s is missing from %s: is its disk mounted? To start without this data, delete the cluster and apply it again",
		strings.Join(missing, ", "), cl.Spec.DataRoot)
}

// isMember reports whether a node is running and has joined its cluster.
func (c *Controller) isMember(k key) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodeLocked(k)
	return n.observed.Alive && len(n.groups) > 0
}

// foreignFolder returns an error if the data folder of a node belongs to another node or contains
// unrelated files. old is the previous version of the cluster cl, or nil. Only nodes that are new
// or have a new host are checked. If the owner of a folder cannot be read, the folder is accepted,
// and the node reports the problem when it starts.
func (c *Controller) foreignFolder(cl, old *v1alpha1.Cluster) v1alpha1.FieldErrors {
	for _, n := range cl.Spec.Nodes {
		if old != nil {
			if was, had := old.Spec.Node(n.ID); had && was.Host == n.Host {
				continue
			}
		}
		if !c.isHere(n) {
			continue
		}
		dir := filepath.Join(cl.Spec.DataRoot, n.ID)
		found, err := ownerOf(dir)
		why := ""
		switch {
		case errors.As(err, new(*dataroot.MetaDBError)):
			return v1alpha1.FieldErrors{{Field: "spec.dataRoot", Message: err.Error()}}
		case err != nil:
		case found == nil:
			if others := foreignFiles(dir); len(others) > 0 {
				why = fmt.Sprintf("contains %s, and no data of Wiber; choose another data root", strings.Join(others, ", "))
			}
		case found.purged:
			why = "was only partly purged; remove it, or choose another data root"
		case found.cluster != "" && found.cluster != cl.Name:
			why = fmt.Sprintf("contains the data of %s; choose another data root, or apply the cluster under the name %q to use that data", found, found.cluster)
		case found.node != n.ID:
			why = fmt.Sprintf("contains the data of %s; choose another data root", found)
		}
		if why != "" {
			return v1alpha1.FieldErrors{{Field: "spec.dataRoot", Message: fmt.Sprintf("the folder %s of node %s %s", dir, n.ID, why)}}
		}
	}
	return nil
}

// foreignFiles returns the names of the files in dir that were created neither by a node nor by the
// operating system. It skips hidden files, and shortens the list to three names.
func foreignFiles(dir string) []string {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, syscall.ENOTDIR) {
		return []string{"a file"}
	}
	var others []string
	for _, e := range entries {
		name := e.Name()
		if !dataroot.Incidental(name) && !slices.Contains([]string{"log", "logs", "state", lockFile, manifestFile, manifestFile + ".tmp"}, strings.TrimSuffix(name, nodefile.Replaced)) {
			others = append(others, name)
		}
	}
	if len(others) > 3 {
		others = append(others[:3], "…")
	}
	return others
}

// purgeApplied removes the data of a cluster but keeps the Cluster object. The object has
// purgeAnnotation until the purge is complete, so that the purge is resumed after a crash.
func (c *Controller) purgeApplied(cl *v1alpha1.Cluster) (removed, kept []string, err error) {
	if err := c.markPurge(cl.Name, true); err != nil {
		return nil, nil, err
	}
	if removed, kept, err = c.purge(cl); err != nil {
		return removed, kept, err
	}
	return removed, kept, c.markPurge(cl.Name, false)
}

// markPurge sets or removes purgeAnnotation. It leaves a cluster that is being deleted unchanged.
func (c *Controller) markPurge(name string, is bool) error {
	c.applyMu.Lock()
	defer c.applyMu.Unlock()
	cl, err := c.cluster(name)
	if v1alpha1.ReasonOf(err) == v1alpha1.ReasonNotFound {
		return nil
	}
	if err != nil || cl.DeletionTimestamp != nil {
		return err
	}
	setPurge(cl, is)
	cl.ResourceVersion = ""
	_, err = c.store.Put(cl, false)
	return err
}

func setPurge(cl *v1alpha1.Cluster, is bool) {
	delete(cl.Annotations, purgeAnnotation)
	if is {
		if cl.Annotations == nil {
			cl.Annotations = map[string]string{}
		}
		cl.Annotations[purgeAnnotation] = "true"
	}
}

// purge removes the data of a cluster's nodes. removed lists the folders whose data it removed.
// kept lists the folders that it could not remove completely, each with the reason.
//
// Before anything is removed, manifestFile is renamed to purgedFile in every folder that is to be
// purged. The caller must have set purgeAnnotation, so that the next controller resumes the purge
// after a crash.
func (c *Controller) purge(cl *v1alpha1.Cluster) (removed, kept []string, err error) {
	c.purgeMu.Lock()
	defer c.purgeMu.Unlock()
	keep := func(dir string, why error) {
		kept = append(kept, fmt.Sprintf("%s was not removed: %v", dir, why))
		c.events.Warning(cl.Name, "", v1alpha1.EventRefused, "the data folder %s was not removed: %v", dir, why)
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
	for _, spec := range cl.Spec.Nodes {
		id := spec.ID
		dir := filepath.Join(cl.Spec.DataRoot, id)
		run, err := c.store.Run(cl.Name, id)
		if err != nil {
			return nil, nil, err
		}
		if run.DataDir == "" && c.isElsewhere(cl, spec) {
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
		lock, err := c.lockFolder(cl.Name, id, node)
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
		if err := c.forgetFolder(cl.Name, filepath.Base(dir)); err != nil {
			return removed, kept, err
		}
		if others := foreignFiles(dir); len(others) > 0 {
			keep(dir, fmt.Errorf("the node's data was removed, but the folder also contains %s", strings.Join(others, ", ")))
		}
	}
	return removed, kept, nil
}

// lockFolder locks the folder of the node id. It returns an error if the folder is in use, or if it
// is not certain that the folder belongs to that node.
func (c *Controller) lockFolder(cluster, id string, node *os.Root) (lock *os.File, err error) {
	dir := node.Name()
	run, err := c.store.Run(cluster, id)
	if err != nil {
		return nil, err
	}
	found, err := ownerOf(dir)
	switch {
	case errors.As(err, new(*dataroot.MetaDBError)):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("its owner is unknown: %w", err)
	case found == nil && run.DataDir != dir:
		return nil, errors.New("no node of this cluster has run in it")
	case (found == nil || found.cluster == "") && exists(filepath.Join(dir, "log")):
		return nil, fmt.Errorf("its owner is unknown: it has a log, but no %s that names its cluster", manifestFile)
	case found != nil && (found.node != id || found.cluster != "" && found.cluster != cluster):
		return nil, fmt.Errorf("it contains the data of %s", found)
	case found != nil && found.cluster != "" && run.UID != "" && run.UID != found.uid:
		return nil, fmt.Errorf("it is not the folder that node %s last used: its uid is %s, not %s", id, found.uid, run.UID)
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

// forgetFolder clears the recorded uid of a node's folder, so that missingData does not report the
// purged data as lost.
func (c *Controller) forgetFolder(cluster, id string) error {
	run, err := c.store.Run(cluster, id)
	if err != nil || run.UID == "" {
		return err
	}
	run.UID = ""
	return c.store.PutRun(run)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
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
	logs, err := proc.LogFiles(logFile(filepath.Dir(dir), filepath.Base(dir)))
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

// syncFolder syncs a folder, so that renames and removals in it are durable.
func syncFolder(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}
