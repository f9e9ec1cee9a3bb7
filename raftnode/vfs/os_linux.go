package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// directFlag opens a file for reading without the page cache.
const directFlag = unix.O_DIRECT

func syncData(f *os.File) error {
	return retry(func() error { return unix.Fdatasync(int(f.Fd())) })
}

func dropCache(f *os.File) error {
	return retry(func() error { return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) })
}

// allocate reserves the disk blocks for the first size bytes of f, so that the blocks are
// contiguous and a full disk is detected at once. If the file system does not support this,
// allocate does nothing and returns nil.
func allocate(f *os.File, size int64) error {
	if size == 0 {
		return nil
	}
	err := retry(func() error { return unix.Fallocate(int(f.Fd()), 0, 0, size) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return nil
	}
	return err
}
