package proc

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"
)

// Before Linux 5.10, and in some containers, pidfd_open fails. Processes must still be started,
// found, signalled and seen to exit.
func TestProcessesWithoutPidfd(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.ENOSYS, syscall.EINVAL, syscall.EPERM} {
		t.Run(errno.Error(), func(t *testing.T) {
			t.Parallel()
			o := NewOS()
			defer o.Close()
			o.open = func(id Identity) (handle, error) {
				return openHandleWith(func(int, int) (int, error) { return -1, errno }, id)
			}
			child, err := o.Start(Spec{Node: "n1", Executable: "/bin/sh", Args: []string{"-c", "exit 78"}, LogFile: filepath.Join(t.TempDir(), "console.log")})
			if err != nil {
				t.Fatal(err)
			}
			if <-child.Done(); child.Exit() != (Exit{Known: true, Code: 78}) {
				t.Errorf("the child: %+v", child.Exit())
			}

			id, reap := orphan(t, "exec sleep 1000")
			defer reap()
			defer syscall.Kill(id.PID, syscall.SIGKILL)
			adopted, err := o.Find(id)
			if err != nil {
				t.Fatal(err)
			}
			if err := adopted.Signal(syscall.SIGKILL); err != nil {
				t.Fatal(err)
			}
			if <-adopted.Done(); adopted.Exit().Signal != "SIGKILL" {
				t.Errorf("the adopted process: %+v", adopted.Exit())
			}
			if err := adopted.Signal(syscall.SIGKILL); !errors.Is(err, ErrGone) {
				t.Errorf("a signal after the exit: %v", err)
			}
		})
	}
}
