package proc

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// fdFolder has an entry for each open file of this process.
const fdFolder = "/dev/fd"

func openHandle(id Identity) (handle, error) { return polled{id}, nil }

// exit always returns an unknown exit, because macOS tells only the parent how a process has ended.
func (polled) exit(Identity) Exit { return Exit{Code: -1} }

// StartedAt returns the start time of a running process. The second result is false if the process
// was started before the machine's last boot.
func (id Identity) StartedAt(now time.Time) (time.Time, bool) {
	boot, err := bootID()
	if err != nil || id.BootID != boot {
		return time.Time{}, false
	}
	return time.UnixMicro(int64(id.StartTime)), true
}

// bootID is read once, because it cannot change while this process runs.
var bootID = sync.OnceValues(func() (string, error) {
	s, err := unix.Sysctl("kern.bootsessionuuid")
	return strings.TrimSpace(s), err
})

// zombie is the state of a process that has exited but has not been reaped (SZOMB in sys/proc.h).
const zombie = 5

// identify returns the identity of the process with a pid. A zombie counts as exited unless
// zombieToo is set. The start time is in microseconds since 1970.
func identify(pid int, zombieToo bool) (Identity, error) {
	boot, err := bootID()
	if err != nil {
		return Identity{}, fmt.Errorf("read the boot id: %w", err)
	}
	if pid <= 0 {
		return Identity{}, ErrGone
	}
	kp, err := unix.SysctlKinfoProc("kern.proc.pid", pid)
	if err != nil || int(kp.Proc.P_pid) != pid {
		return Identity{}, ErrGone // the call fails for an unused pid
	}
	if kp.Proc.P_stat == zombie && !zombieToo {
		return Identity{}, ErrGone
	}
	started := kp.Proc.P_starttime
	return Identity{PID: pid, StartTime: uint64(started.Sec)*1_000_000 + uint64(started.Usec), BootID: boot}, nil
}
