package store

import (
	"os"

	"golang.org/x/sys/unix"
)

// memoryFile returns an empty file in memory, which disappears when the process exits.
func memoryFile() (*os.File, error) {
	const name = "controller.db in memory"
	fd, err := unix.MemfdCreate(name, unix.MFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("memfd_create", err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
