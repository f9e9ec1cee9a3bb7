package proc

import "golang.org/x/sys/unix"

// Traced reports whether a debugger is attached to the process.
func (id Identity) Traced() bool {
	const traced = 0x800 // P_TRACED in sys/proc.h
	kp, err := unix.SysctlKinfoProc("kern.proc.pid", id.PID)
	return err == nil && kp.Proc.P_flag&traced != 0 && is(id) == nil
}
