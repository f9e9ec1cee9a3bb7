package proc

import (
	"os/exec"
	"runtime"
	"syscall"
	"testing"
)

func TestTraced(t *testing.T) {
	runtime.LockOSThread() // the tracer is the thread that starts the process
	defer runtime.UnlockOSThread()
	for _, traced := range []bool{false, true} {
		cmd := exec.Command("sleep", "600")
		cmd.SysProcAttr = &syscall.SysProcAttr{Ptrace: traced}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		id, err := identify(cmd.Process.Pid, false)
		if err != nil || id.Traced() != traced {
			t.Errorf("Traced is %v, want %v (%v)", id.Traced(), traced, err)
		}
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}
