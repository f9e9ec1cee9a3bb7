package proc

import (
	"errors"
	"os"
	"syscall"
)

// LogInUse reports whether a process is running with this log as its output. It returns false if the
// log cannot be opened. It takes the lock for a moment, so it must not be called during a Start or
// AppendLog with the same log.
func LogInUse(path string) bool {
	f, err := openLocked(path, os.O_RDONLY|syscall.O_NONBLOCK)
	if err != nil {
		return errors.Is(err, ErrLogInUse)
	}
	// Close is not enough: a child that is being started for another node may share the open file.
	_ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN)
	_ = f.Close()
	return false
}
