// Package datadir manages the files of a controller: its state folder, the locks on data roots, the
// cluster files that nodes read, the copy of the program, and the purge of node folders. It does not
// start processes or send requests, and reads no messages.
//
// Invariants, which the tests of package controller check:
//   - A data root has one controller.
//   - A purge removes only what the cluster's own nodes have created.
//   - An interrupted purge can be completed.
//
// Start reading at LockState, Roots.Take and Folders.Purge.
package datadir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/timesvc"
)

// stateLock is the name of the lock file in a state folder. It remains when the controller exits.
const stateLock = "lock"

// Holder is the content of a lock file. It identifies the controller that holds the lock. A
// controller locks its state folder, and the data root of each cluster (the folder that contains
// the folders of the nodes).
type Holder struct {
	PID    int    `json:"pid"`
	Listen string `json:"listen"`
	State  string `json:"state,omitempty"` // the controller's state folder; set only in the lock file of a data root
}

// HeldError is the error for a lock that another controller holds.
type HeldError struct{ holder Holder }

func (e *HeldError) Error() string {
	if e.holder.PID == 0 {
		return "another controller"
	}
	return fmt.Sprintf("the controller with pid %d on %s", e.holder.PID, e.holder.Listen)
}

const (
	// lockTimeout is how long to wait for a lock whose holder has exited. Such a lock can stay held
	// for a moment: if the holder was just starting a child process, the child may still have the
	// lock file open.
	lockTimeout = 5 * time.Second
	lockRetry   = 20 * time.Millisecond
)

// LockState locks the state folder for this process, until the returned file is closed. gone
// reports whether a process has exited.
func LockState(ctx context.Context, clock timesvc.Clock, dir string, info Holder, gone func(pid int) bool) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("controller: create the state folder: %w; choose another one with --state", err)
	}
	f, err := lock(ctx, clock, filepath.Join(dir, stateLock), info, gone)
	if held, ok := errors.AsType[*HeldError](err); ok {
		return nil, fmt.Errorf("controller: the state folder %s is in use by %w; use that controller, stop it with wiberctl down, or choose another folder with --state", dir, held)
	}
	if err != nil {
		return nil, fmt.Errorf("controller: %w; choose another state folder with --state", err)
	}
	return f, nil
}

// lock locks a file for this process and writes info to it. The lock is released when the process
// exits. If another running process holds the lock, the error is a *HeldError. If the holder has
// exited, lock retries for up to lockTimeout.
func lock(ctx context.Context, clock timesvc.Clock, path string, info Holder, gone func(pid int) bool) (*os.File, error) {
	b, err := json.Marshal(info)
	if err != nil {
		return nil, err
	}
	for began := clock.Mono(); ; {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR|syscall.O_NOFOLLOW, 0o600)
		if err != nil {
			return nil, err
		}
		switch err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
		case err == nil && !proc.HasName(f, path):
			f.Close() // the previous holder removed the file after we opened it, so open a new one
			continue
		case err == nil:
			// Writing info may fail, for example on a full disk. The file is then left empty, and
			// the lock is still valid.
			if _, err := f.WriteAt(b, 0); err != nil {
				b = nil
			}
			_ = f.Truncate(int64(len(b)))
			return f, nil
		case !errors.Is(err, syscall.EWOULDBLOCK):
			return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
		}
		holder := holderOf(f)
		f.Close()
		if holder.PID == 0 || !gone(holder.PID) || clock.Mono()-began >= lockTimeout {
			return nil, &HeldError{holder}
		}
		timer := clock.NewTimer(lockRetry)
		select {
		case <-timer.C():
		case <-ctx.Done():
			timer.Stop()
			return nil, &HeldError{holder}
		}
	}
}

// ExitedIn returns a function that reports whether the process with a given pid has exited.
func ExitedIn(procs proc.Processes) func(pid int) bool {
	return func(pid int) bool {
		_, err := procs.Identify(pid)
		return errors.Is(err, proc.ErrGone)
	}
}

// holderOf reads a lock file. It returns the zero value if the file is unreadable.
func holderOf(f *os.File) (holder Holder) {
	b := make([]byte, 1<<10)
	n, _ := f.ReadAt(b, 0)
	if json.Unmarshal(b[:n], &holder) != nil {
		return Holder{}
	}
	return holder
}
