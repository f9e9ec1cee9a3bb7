package proc

import (
	"os"

	"golang.org/x/sys/unix"
)

// HasReader reports whether output to a file can still be read. It returns false after the other
// end of a pipe or socket was closed, or the terminal has disappeared.
func HasReader(f *os.File) bool {
	conn, err := f.SyscallConn()
	if err != nil {
		return false
	}
	read := true
	err = conn.Control(func(fd uintptr) {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLHUP}} // macOS reports POLLHUP only if requested
		if _, err := unix.Poll(fds, 0); err == nil {
			read = fds[0].Revents&(unix.POLLERR|unix.POLLHUP|unix.POLLNVAL) == 0
		}
	})
	return err == nil && read
}

// TerminalSize returns the number of columns and rows of a terminal, or 0 if they are unknown. ok
// is false if f is not a terminal.
func TerminalSize(f *os.File) (columns, rows int, ok bool) {
	conn, err := f.SyscallConn()
	if err != nil {
		return 0, 0, false
	}
	err = conn.Control(func(fd uintptr) {
		if size, err := unix.IoctlGetWinsize(int(fd), unix.TIOCGWINSZ); err == nil {
			columns, rows, ok = int(size.Col), int(size.Row), true
		}
	})
	return columns, rows, ok && err == nil
}
