package proc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// fdFolder has an entry for each open file of this process.
const fdFolder = "/proc/self/fd"

// pidfd is a handle that requires Linux 5.10. Waiting uses the runtime's poller and does not block
// a thread.
type pidfd struct {
	file *os.File
	conn syscall.RawConn
}

// openHandle returns a handle of a process. The caller must then check the identity again, because
// another process may have got the pid before the handle was opened.
func openHandle(id Identity) (handle, error) { return openHandleWith(unix.PidfdOpen, id) }

func openHandleWith(pidfdOpen func(pid, flags int) (int, error), id Identity) (handle, error) {
	fd, err := pidfdOpen(id.PID, unix.PIDFD_NONBLOCK)
	if errors.Is(err, unix.ESRCH) {
		return nil, ErrGone
	}
	if err != nil {
		// ENOSYS before Linux 5.3, EINVAL before 5.10, and EPERM from the filters of older containers.
		return polled{id}, nil
	}
	file := os.NewFile(uintptr(fd), "pidfd "+strconv.Itoa(id.PID))
	conn, err := file.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &pidfd{file: file, conn: conn}, nil
}

func (h *pidfd) close() { _ = h.file.Close() }

func (h *pidfd) signal(sig syscall.Signal) error {
	var err error
	if cerr := h.conn.Control(func(fd uintptr) {
		err = unix.PidfdSendSignal(int(fd), sig, nil, 0)
	}); cerr != nil || errors.Is(err, unix.ESRCH) {
		// Control fails if the handle is closed, which happens when the process has exited. ESRCH
		// also means that the process has exited.
		return ErrGone
	}
	return err
}

func (h *pidfd) wait(ctx context.Context) error {
	stop := context.AfterFunc(ctx, func() { _ = h.file.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()
	err := h.conn.Read(func(fd uintptr) bool {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, 0)
		return err == nil && n == 1
	})
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

// exit reads the exit status from /proc while the process is a zombie, provided that we may send it
// signals. Once the parent has reaped the zombie, the status can be read from the pidfd on Linux
// 6.15 and newer. On older versions the status is then lost.
func (h *pidfd) exit(id Identity) Exit {
	e := Exit{Code: -1}
	for range 2 { // try twice, because the zombie may be reaped while we read its status
		if status, ok := zombieStatus(id); ok {
			return exitOfStatus(status)
		}
		info := unix.PidfdInfo{Mask: unix.PIDFD_INFO_EXIT}
		var err error
		cerr := h.conn.Control(func(fd uintptr) { err = unix.IoctlPidfdInfo(int(fd), &info) })
		if cerr == nil && err == nil && info.Mask&unix.PIDFD_INFO_EXIT != 0 {
			return exitOfStatus(syscall.WaitStatus(info.Exit_code))
		}
	}
	return e
}

// exit knows the exit status only while the process is a zombie.
func (polled) exit(id Identity) Exit {
	if status, ok := zombieStatus(id); ok {
		return exitOfStatus(status)
	}
	return Exit{Code: -1}
}

// zombieStatus returns how a zombie ended. To a reader without permission, Linux shows a status of
// 0, which looks like a successful exit. So zombieStatus first tests its permission by sending
// signal 0 to the zombie.
func zombieStatus(id Identity) (status syscall.WaitStatus, ok bool) {
	if unix.Kill(id.PID, 0) != nil {
		return 0, false
	}
	line, err := os.ReadFile("/proc/" + strconv.Itoa(id.PID) + "/stat")
	if err != nil {
		return 0, false
	}
	st, err := parseStat(line)
	if err != nil || st.state != 'Z' || st.started != id.StartTime {
		return 0, false
	}
	return st.exit, true
}

// bootID is read once, because it cannot change while this process runs.
var bootID = sync.OnceValues(func() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(b)), err
})

// identify returns the identity of the process with a pid. A zombie counts as exited unless
// zombieToo is set.
func identify(pid int, zombieToo bool) (Identity, error) {
	boot, err := bootID()
	if err != nil {
		return Identity{}, fmt.Errorf("read the boot id: %w", err)
	}
	if pid <= 0 {
		return Identity{}, ErrGone
	}
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
		return Identity{}, ErrGone
	}
	if err != nil {
		return Identity{}, err
	}
	st, err := parseStat(stat)
	if err != nil {
		return Identity{}, fmt.Errorf("read /proc/%d/stat: %w", pid, err)
	}
	if (st.state == 'Z' || st.state == 'X') && !zombieToo {
		return Identity{}, ErrGone
	}
	return Identity{PID: pid, StartTime: st.started, BootID: boot}, nil
}

// statLine holds selected fields of /proc/PID/stat.
type statLine struct {
	state   byte               // field 3
	started uint64             // field 22, clock ticks since boot
	exit    syscall.WaitStatus // field 52, the exit status; only valid for a zombie
}

// parseStat parses /proc/PID/stat. Field 2 is the program's name in parentheses, which may itself
// contain spaces and parentheses.
func parseStat(line []byte) (st statLine, err error) {
	end := bytes.LastIndexByte(line, ')')
	if end < 0 {
		return st, errors.New("no program name")
	}
	fields := bytes.Fields(line[end+1:])
	const stateField, startField, exitField = 0, 22 - 3, 52 - 3 // fields[0] is field 3 of the line
	if len(fields) <= exitField || len(fields[stateField]) != 1 {
		return st, errors.New("too few fields")
	}
	st.state = fields[stateField][0]
	if st.started, err = strconv.ParseUint(string(fields[startField]), 10, 64); err != nil {
		return st, err
	}
	code, err := strconv.ParseUint(string(fields[exitField]), 10, 32)
	st.exit = syscall.WaitStatus(code)
	return st, err
}

// ticksPerSecond converts the start times in /proc, which are in clock ticks, to seconds. The value
// is the same on all Linux systems.
const ticksPerSecond = 100

// StartedAt returns the start time of a running process, accurate to a few hundredths of a second.
// The second result is false if the process was started before the machine's last boot.
func (id Identity) StartedAt(now time.Time) (time.Time, bool) {
	boot, err := bootID()
	if err != nil || id.BootID != boot {
		return time.Time{}, false
	}
	var up unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &up); err != nil {
		return time.Time{}, false
	}
	age := time.Duration(up.Nano()) - time.Duration(id.StartTime)*(time.Second/ticksPerSecond)
	return now.Add(-age), true
}
