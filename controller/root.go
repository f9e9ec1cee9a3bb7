package controller

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/wiber/wiber/config/dataroot"
	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

// rootLock is the name of the lock file in a data root. The file identifies the controller that
// holds the lock.
const rootLock = "controller.lock"

// roots holds the locks on the data roots of this controller's clusters. A data root is the folder
// that contains the data folders of a cluster's nodes. The locks prevent two controllers from
// managing the same nodes.
type roots struct {
	mu    sync.Mutex
	locks map[string]*os.File // by the folder's path without symbolic links
}

// takeRoot creates a data root and a folder in it for each of the given nodes, if they do not
// exist. It then locks the data root, unless this controller already holds the lock. If another
// controller holds the lock, the error wraps a *heldError.
func (c *Controller) takeRoot(root string, nodes ...string) error {
	opened, err := dataroot.Open(root)
	if err != nil {
		return err
	}
	defer opened.Close()
	for _, node := range nodes {
		if err := dataroot.AddNode(opened, node); err != nil {
			return err
		}
	}
	path := opened.Name()
	c.roots.mu.Lock()
	defer c.roots.mu.Unlock()
	file := filepath.Join(path, rootLock)
	if f := c.roots.locks[path]; f != nil {
		if proc.HasName(f, file) {
			return nil
		}
		f.Close() // the lock file was removed or replaced, so this lock protects nothing
		delete(c.roots.locks, path)
	}
	f, err := lock(c.ctx, c.clock, file, lockInfo{os.Getpid(), c.o.Listen, c.o.State}, exitedIn(c.procs))
	if err != nil {
		return rootError(root, err)
	}
	c.roots.locks[path] = f
	return nil
}

// takeOwnRoot calls takeRoot if the cluster has a node on this machine.
func (c *Controller) takeOwnRoot(cl *v1alpha1.Cluster) error {
	if !c.ownsAny(cl) {
		return nil
	}
	if err := checkMetaDBRoot(cl); err != nil {
		return err
	}
	return c.takeRoot(cl.Spec.DataRoot)
}

func rootError(root string, err error) error {
	if held, ok := errors.AsType[*heldError](err); ok {
		return fmt.Errorf("the data root %s is in use by %w, with the state folder %s", root, held, held.holder.State)
	}
	return fmt.Errorf("lock the data root: %w; choose another data root", err)
}

// checkRoot returns an error if another controller holds the lock on a data root. The error is the
// same as that of takeRoot, but checkRoot creates no files or folders.
func (c *Controller) checkRoot(root string) error {
	f, err := os.Open(filepath.Join(root, rootLock))
	if err != nil {
		return nil
	}
	defer f.Close()
	c.roots.mu.Lock()
	defer c.roots.mu.Unlock()
	for _, own := range c.roots.locks {
		if proc.HasName(own, f.Name()) {
			return nil
		}
	}
	if syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil {
		return nil
	}
	return rootError(root, &heldError{holderOf(f)})
}

// admitRoot locks the data root of a new cluster; in a dry run it only checks the lock.
func (c *Controller) admitRoot(cl *v1alpha1.Cluster, dryRun bool) error {
	if !c.ownsAny(cl) {
		return nil
	}
	var err error
	if dryRun {
		err = c.checkRoot(cl.Spec.DataRoot)
	} else {
		err = c.takeRoot(cl.Spec.DataRoot)
	}
	if err == nil {
		return nil
	}
	if errors.As(err, new(*heldError)) {
		err = fmt.Errorf("%w; use that controller with --server, or choose another data root", err)
	}
	return v1alpha1.Invalid(v1alpha1.KindCluster, cl.Name, v1alpha1.FieldErrors{{Field: "spec.dataRoot", Message: err.Error()}})
}

// leaveRoot unlocks a data root that no cluster uses any more, and removes the folder if it is
// empty. applyMu must be held.
func (c *Controller) leaveRoot(root string) error {
	clusters, err := c.pickClusters("")
	if err != nil {
		return err
	}
	for _, cl := range clusters {
		if sameFolder(cl.Spec.DataRoot, root) {
			return nil
		}
	}
	if path, err := filepath.EvalSymlinks(root); err == nil {
		c.roots.leave(path)
	}
	return nil
}

func (r *roots) leave(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.locks[path]; f != nil {
		_ = os.Remove(f.Name())
		f.Close()
		delete(r.locks, path)
		_ = os.Remove(path) // removes the data root only if it is empty
	}
}

// close unlocks all data roots.
func (r *roots) close() {
	r.mu.Lock()
	paths := slices.Collect(maps.Keys(r.locks))
	r.mu.Unlock()
	for _, path := range paths {
		r.leave(path)
	}
}
