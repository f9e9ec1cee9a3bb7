package proc

import (
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
)

// Browse opens a URL in the user's browser and returns without waiting.
func Browse(url string) error {
	opener := "xdg-open"
	if runtime.GOOS == "darwin" {
		opener = "open"
	}
	path, err := exec.LookPath(opener)
	if errors.Is(err, exec.ErrNotFound) {
		return fmt.Errorf("cannot open a browser (%s not found)", opener)
	}
	if err != nil {
		return fmt.Errorf("find %s: %w", opener, err)
	}
	// Do not let the browser inherit open files, such as locks: it could hold them for days.
	closed, err := closedFiles()
	if err != nil {
		return fmt.Errorf("open a browser: %w", err)
	}
	cmd := exec.Command(path, url)
	cmd.ExtraFiles = closed
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not reach the browser
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("open a browser: %w", err)
	}
	return cmd.Process.Release()
}
