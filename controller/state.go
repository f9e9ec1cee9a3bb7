package controller

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/wiber/wiber/controller/proc"
	"github.com/wiber/wiber/timesvc"
)

// lockInfo is the content of a lock file. It identifies the controller that holds the lock. A
// controller locks its state folder, and the data root of each cluster (the folder that contains
// the folders of the nodes).
type lockInfo struct {
	PID    int    `json:"pid"`
	Listen string `json:"listen"`
	State  string `json:"state,omitempty"` // the controller's state folder; set only in the lock file of a data root
}

// heldError is the error for a lock that another controller holds.
type heldError struct{ holder lockInfo }

func (e *heldError) Error() string {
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

// lockState locks the state folder for this process.
func lockState(ctx context.Context, clock timesvc.Clock, dir string, info lockInfo, gone func(pid int) bool) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("controller: create the state folder: %w; choose another one with --state", err)
	}
	f, err := lock(ctx, clock, filepath.Join(dir, "lock"), info, gone)
	if held, ok := errors.AsType[*heldError](err); ok {
		return nil, fmt.Errorf("controller: the state folder %s is in use by %w; use that controller, stop it with wiberctl down, or choose another folder with --state", dir, held)
	}
	if err != nil {
		return nil, fmt.Errorf("controller: %w; choose another state folder with --state", err)
	}
	return f, nil
}

// lock locks a file for this process and writes info to it. The lock is released when the process
// exits. If another running process holds the lock, the error is a *heldError. If the holder has
// exited, lock retries for up to lockTimeout.
func lock(ctx context.Context, clock timesvc.Clock, path string, info lockInfo, gone func(pid int) bool) (*os.File, error) {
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
		if holder.PID == 0 || !gone(holder.PID) || clock.Mono()-began >= lockTimeout || !pause(ctx, clock, lockRetry) {
			return nil, &heldError{holder}
		}
	}
}

// exitedIn returns a function that reports whether the process with a given pid has exited.
func exitedIn(procs proc.Processes) func(pid int) bool {
	return func(pid int) bool {
		_, err := procs.Identify(pid)
		return errors.Is(err, proc.ErrGone)
	}
}

// holderOf reads a lock file. It returns the zero value if the file is unreadable.
func holderOf(f *os.File) (holder lockInfo) {
	b := make([]byte, 1<<10)
	n, _ := f.ReadAt(b, 0)
	if json.Unmarshal(b[:n], &holder) != nil {
		return lockInfo{}
	}
	return holder
}

// pause waits for d. It returns false if ctx ends first.
func pause(ctx context.Context, clock timesvc.Clock, d time.Duration) bool {
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-ctx.Done():
		return false
	}
}

// install copies the executable to bin/<hash> in the state folder, unless an intact copy is already
// there, and returns the path of the copy. It also removes the copies of other versions. Processes
// that were started from those copies keep running.
func install(executable, state string) (string, error) {
	bin := filepath.Join(state, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return "", err
	}
	name, err := hashFile(executable)
	if err != nil {
		return "", err
	}
	path := filepath.Join(bin, name)
	if installed, err := hashFile(path); err != nil || installed != name {
		if path, err = copyProgram(executable, bin); err != nil {
			return "", err
		}
	}
	old, err := os.ReadDir(bin)
	if err != nil {
		return "", err
	}
	for _, e := range old {
		if other := filepath.Join(bin, e.Name()); other != path {
			if err := os.Remove(other); err != nil && !errors.Is(err, os.ErrNotExist) {
				return "", err
			}
		}
	}
	return path, nil
}

// hashFile returns the hash of a program file. install uses the hash as the file name of the copy.
func hashFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return programName(sum.Sum(nil)), err
}

func programName(sum []byte) string { return hex.EncodeToString(sum[:8]) }

// copyProgram copies an executable to a folder.
func copyProgram(executable, bin string) (path string, err error) {
	src, err := os.Open(executable)
	if err != nil {
		return "", err
	}
	defer src.Close()
	tmp, err := os.CreateTemp(bin, ".new-*")
	if err != nil {
		return "", err
	}
	defer os.Remove(tmp.Name())
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(tmp, sum), src)
	err = errors.Join(err, tmp.Chmod(0o755), tmp.Close())
	if err != nil {
		return "", err
	}
	path = filepath.Join(bin, programName(sum.Sum(nil)))
	return path, os.Rename(tmp.Name(), path)
}

// writeFile replaces a file atomically.
func writeFile(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	tmp, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return err
	}
	defer os.Remove(tmp.Name())
	_, err = tmp.Write(data)
	if err := errors.Join(err, tmp.Sync(), tmp.Chmod(0o644), tmp.Close()); err != nil {
		return err
	}
	return os.Rename(tmp.Name(), path)
}
