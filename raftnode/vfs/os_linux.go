package vfs

import (
	"cmp"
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

// freeBytes converts the free blocks, which Linux counts in units of Frsize. Bsize is the preferred
// size of a write, and is much larger on virtiofs.
func freeBytes(st *unix.Statfs_t) uint64 { return st.Bavail * uint64(cmp.Or(st.Frsize, st.Bsize)) }

func totalBytes(st *unix.Statfs_t) uint64 { return st.Blocks * uint64(cmp.Or(st.Frsize, st.Bsize)) }

// noCopyOnWrite is FS_NOCOW_FL, the attribute C of chattr.
const noCopyOnWrite = 0x00800000

func copiesOnWrite(f *os.File) bool {
	var st unix.Statfs_t
	if retry(func() error { return unix.Fstatfs(int(f.Fd()), &st) }) != nil || uint32(st.Type) != unix.BTRFS_SUPER_MAGIC {
		return false
	}
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	return err == nil && flags&noCopyOnWrite == 0
}

func disableCopyOnWrite(dir *os.File) error {
	flags, err := unix.IoctlGetUint32(int(dir.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	// btrfs cannot compress such files, and refuses the two attributes together.
	const compress, noCompress = 0x4, 0x400 // FS_COMPR_FL, FS_NOCOMP_FL
	if flags&(compress|noCompress) != 0 {
		flags &^= compress | noCompress
		if err := unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, int(flags)); err != nil {
			return err
		}
	}
	return unix.IoctlSetPointerInt(int(dir.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
}
