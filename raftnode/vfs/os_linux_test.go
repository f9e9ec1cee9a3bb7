package vfs

import (
	"errors"
	"io/fs"
	"testing"

	"golang.org/x/sys/unix"
)

func TestFreeSpaceIsCountedInFragments(t *testing.T) {
	virtiofs := unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Bavail: 10}
	if got := freeBytes(&virtiofs); got != 40960 {
		t.Errorf("%d bytes", got)
	}
}

func TestExceededQuotaIsAFullDisk(t *testing.T) {
	err := quota(&fs.PathError{Op: "write", Path: "a", Err: unix.EDQUOT})
	if !errors.Is(err, unix.ENOSPC) || !errors.Is(err, unix.EDQUOT) || err.Error() != "write a: disk quota exceeded" {
		t.Errorf("%v", err)
	}
	if errors.Is(quota(unix.EIO), unix.ENOSPC) || quota(nil) != nil {
		t.Error("another result counts as a full disk")
	}
}
