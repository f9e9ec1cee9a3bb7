package proc

import (
	"bytes"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// Unread returns how many of the bytes that were written to a pipe have not been read, even if the
// reader has exited. For a socket it returns an upper bound, and for other files 0.
func Unread(f *os.File) (n int) {
	info, err := f.Stat()
	if err != nil || info.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return 0
	}
	request := uint(unix.TIOCINQ)
	if info.Mode()&os.ModeSocket != 0 {
		request = unix.TIOCOUTQ
	}
	if conn, err := f.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) {
			count, _ := unix.IoctlGetUint32(int(fd), request) // 0 after an error
			n = int(count)
		})
	}
	return n
}

// TakeBack removes the unread end of text from the pipe to which the caller has written text last,
// and returns the number of removed bytes. The pipe's reader gets none of them. If ok is false, the
// pipe is unchanged: f is no pipe, belongs to another user, or also holds other output.
func TakeBack(f *os.File, text []byte) (n int, ok bool) {
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeNamedPipe == 0 || Unread(f) > len(text) {
		return 0, false
	}
	conn, err := f.SyscallConn()
	if err != nil {
		return 0, false
	}
	readEnd := -1
	_ = conn.Control(func(fd uintptr) {
		readEnd, _ = unix.Open("/proc/self/fd/"+strconv.Itoa(int(fd)), unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	})
	if readEnd < 0 {
		return 0, false
	}
	defer unix.Close(readEnd)
	// A read from a pipe is atomic, so each byte goes either to the reader or into taken.
	taken := make([]byte, max(len(text), Unread(f)))
	if n, err = unix.Read(readEnd, taken); err != nil {
		return 0, err == unix.EAGAIN
	}
	if !bytes.HasSuffix(text, taken[:n]) {
		_, _ = f.Write(taken[:n]) // cannot fail while readEnd is open
		return 0, false
	}
	return n, true
}
