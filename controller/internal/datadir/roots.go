package datadir

import (
	"context"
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
	"github.com/wiber/wiber/timesvc"
)

// rootLock is the name of the lock file in a data root. The file identifies the controller that
// holds the lock.
const rootLock = "controller.lock"

// Roots holds the locks on the data roots of this controller's clusters. A data root is the folder
// that contains the data folders of a cluster's nodes. The locks prevent two controllers from
// managing the same nodes. Roots is safe for concurrent use.
type Roots struct {
	clock timesvc.Clock
	self  Holder
	procs proc.Processes

	mu    sync.Mutex
	locks map[string]*os.File // by the folder's path without symbolic links
}

// NewRoots returns Roots that write self to their lock files.
func NewRoots(clock timesvc.Clock, self Holder, procs proc.Processes) *Roots {
	return &Roots{clock: clock, self: self, procs: procs, locks: map[string]*os.File{}}
}

// Take creates a data root and a folder in it for each of the given nodes, if they do not
// exist. It then locks the data root, unless this controller already holds the lock. If another
// controller holds the lock, the error wraps a *HeldError.
func (r *Roots) Take(ctx context.Context, root string, nodes ...string) error {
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
	r.mu.Lock()
	defer r.mu.Unlock()
	file := filepath.Join(path, rootLock)
	if f := r.locks[path]; f != nil {
		if proc.HasName(f, file) {
			return nil
		}
		f.Close() // the lock file was removed or replaced, so this lock protects nothing
		delete(r.locks, path)
	}
	f, err := lock(ctx, r.clock, file, r.self, ExitedIn(r.procs))
	if err != nil {
		return rootError(root, err)
	}
	r.locks[path] = f
	return nil
}

func rootError(root string, err error) error {
	if held, ok := errors.AsType[*HeldError](err); ok {
		return fmt.Errorf("the data root %s is in use by %w, with the state folder %s", root, held, held.holder.State)
	}
	return fmt.Errorf("lock the data root: %w; choose another data root", err)
}

// Check returns an error if another controller holds the lock on a data root. The error is the
// same as that of Take, but Check creates no files or folders.
func (r *Roots) Check(root string) error {
	f, err := os.Open(filepath.Join(root, rootLock))
	if err != nil {
		return nil
	}
	defer f.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, own := range r.locks {
		if proc.HasName(own, f.Name()) {
			return nil
		}
	}
	if syscall.Flock(int(f.Fd()), syscall.LOCK_SH|syscall.LOCK_NB) == nil {
		return nil
	}
	return rootError(root, &HeldError{holderOf(f)})
}

// Leave unlocks a data root, and removes the folder if it is empty.
func (r *Roots) Leave(root string) {
	if path, err := filepath.EvalSymlinks(root); err == nil {
		r.leave(path)
	}
}

func (r *Roots) leave(path string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f := r.locks[path]; f != nil {
		_ = os.Remove(f.Name())
		f.Close()
		delete(r.locks, path)
		_ = os.Remove(path) // removes the data root only if it is empty
	}
}

// Close unlocks all data roots.
func (r *Roots) Close() {
	r.mu.Lock()
	paths := slices.Collect(maps.Keys(r.locks))
	r.mu.Unlock()
	for _, path := range paths {
		r.leave(path)
	}
}
