// Package vfs is the interface to the file system. A node accesses all its files
// through FS.
//
// OS is the operating system's file system. Package vfstest has one in memory that
// simulates power failures, and one that makes selected calls fail.
//
// The guarantees are those of a POSIX file system. One contract test checks them for all
// implementations:
//
//	Durable:   written data is durable only after File.Sync has returned nil.
//	Entries:   a created, renamed or removed name is durable only after FS.SyncDir of
//	           its folder has returned nil. MkdirAll and WriteFile call it themselves.
//	FailedSync: after a failed Sync the content of the disk is unknown, even if a
//	           later Sync succeeds. The process must exit.
//
// Start reading at FS.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"syscall"
)

// FS is a file system. Names are paths with slashes, absolute or relative to the working
// directory. All methods may be called concurrently. Errors wrap those of io/fs
// (fs.ErrNotExist, fs.ErrExist). If there is no space, they wrap syscall.ENOSPC; if the reason is
// a quota, they also wrap syscall.EDQUOT.
type FS interface {
	// Create creates a file and opens it for reading and writing. It fails with fs.ErrExist if
	// the name exists.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	// OpenRead opens an existing file for reading only.
	OpenRead(name string) (File, error)
	// OpenDirect opens an existing file for reading from the device. Reads bypass the page cache, so
	// they detect damage on the device and do not evict other readers' data. If the file system
	// cannot bypass the cache, the file is evicted from the cache after each read instead.
	OpenDirect(name string) (File, error)
	// ReadFile returns a file's content. If the file is larger than limit, ReadFile returns an error
	// before it allocates any memory for the content.
	ReadFile(name string, limit int64) ([]byte, error)
	// WriteFile replaces a file's content atomically: it writes and syncs the temporary file
	// name+TempSuffix, renames that file to name, and syncs the folder. After a crash the file has
	// either the old or the new content. If WriteFile fails with ENOSPC, the file has the old
	// content.
	WriteFile(name string, data []byte) error
	// MkdirAll creates a folder and its parents durably. It is not an error if the folder
	// exists.
	MkdirAll(dir string) error
	// ReadDir returns the names in a folder, sorted, without the folder's path.
	ReadDir(dir string) ([]string, error)
	// Remove removes a file or an empty folder.
	Remove(name string) error
	// Rename renames a file or folder within its parent folder. A file replaces any existing file
	// with the new name. For a folder, the new name must not exist yet. Renaming to another folder is
	// an error.
	Rename(from, to string) error
	// SyncDir makes the names in a folder durable.
	SyncDir(dir string) error
	// Size returns a file's length in bytes.
	Size(name string) (int64, error)
	// Lock takes an exclusive lock on the named file. The lock is released by Close, or when the
	// process exits. Lock creates the file if necessary and writes the process id to it. If another
	// process has the lock, the error wraps ErrLocked and contains the id of that process.
	Lock(name string) (io.Closer, error)
	// Free returns the number of bytes available to an unprivileged process in the file system
	// of dir.
	Free(dir string) (uint64, error)
}

// File is an open file. ReadAt may be called concurrently with all methods. WriteAt, Sync, Truncate
// and Zero may be called by only one goroutine at a time.
type File interface {
	io.ReaderAt
	io.WriterAt
	// Sync makes the written data and the file's length durable, as fdatasync does. If it fails, the
	// process must exit: see the package comment.
	Sync() error
	// Size returns the length in bytes.
	Size() (int64, error)
	// Truncate changes the file's length; added bytes are zero.
	Truncate(size int64) error
	// Zero fills the file with size bytes of zeros, syncs them, and removes them from the page
	// cache. Later writes in this range do not change metadata, so Sync costs one device write.
	//
	// The kernel caches large writes in large units (folios). If the zeros stayed in the cache, each
	// later small write would mark a whole unit as dirty, and the kernel would count that small write
	// as a megabyte of I/O.
	Zero(size int64) error
	// Allocate extends the file with zeros to size, and reserves the disk space. It does not sync,
	// and writes zeros only if the file system cannot preallocate.
	Allocate(size int64) error
	// Evict removes clean pages from the page cache, so that the next read comes from the device.
	// Unsynced data is kept. Recovery calls it after Sync, because an earlier fsync that failed may
	// have marked pages as clean although they never reached the device.
	Evict() error
	// Close closes the file without syncing it.
	Close() error
}

// TempSuffix is the suffix of WriteFile's temporary files. After a crash, a file with this
// suffix can be deleted.
const TempSuffix = ".tmp"

// ErrLocked means that another process has the lock.
var ErrLocked = errors.New("locked by another process")

// Join joins a folder and a name with a slash. Unlike path.Join it does not clean the path, so
// messages show it as the user wrote it.
func Join(dir, name string) string {
	if dir == "" {
		return name
	}
	return strings.TrimRight(dir, "/") + "/" + name
}

// tooLarge returns the error for a file larger than its limit.
func tooLarge(name string, size, limit int64) error {
	return fmt.Errorf("read %s: its %d bytes exceed the maximum of %d", name, size, limit)
}

// WriteFile implements FS.WriteFile with the other methods of fsys.
func WriteFile(fsys FS, name string, data []byte) error {
	temp := name + TempSuffix
	// A crash may have left the temporary file behind. The error can be ignored: if the file is still
	// there, Create fails below.
	_ = fsys.Remove(temp)
	f, err := fsys.Create(temp)
	if err != nil {
		return err
	}
	if _, err = f.WriteAt(data, 0); err == nil {
		err = f.Sync()
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	if err := fsys.Rename(temp, name); err != nil {
		return err
	}
	if err = fsys.SyncDir(path.Dir(name)); errors.Is(err, syscall.ENOSPC) {
		// To callers, ENOSPC means that the file still has its old content (see FS.WriteFile). The
		// file has already been replaced here, so return an error that does not wrap ENOSPC.
		return errors.New(err.Error())
	}
	return err
}

// ReadFile implements FS.ReadFile with the other methods of fsys.
func ReadFile(fsys FS, name string, limit int64) ([]byte, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, tooLarge(name, size, limit)
	}
	data := make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if err != nil && !(errors.Is(err, io.EOF) && int64(n) == size) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}

// Zero implements File.Zero with the other methods of f.
func Zero(f File, size int64) error {
	if err := f.Truncate(size); err != nil {
		return err
	}
	if err := f.Allocate(size); err != nil {
		return err
	}
	zeros := make([]byte, min(size, zeroStep))
	for off := int64(0); off < size; off += zeroStep {
		if _, err := f.WriteAt(zeros[:min(size-off, zeroStep)], off); err != nil {
			return err
		}
		// Syncing everything at the end would fill the device's queue and delay the syncs of
		// other files.
		if err := f.Sync(); err != nil {
			return err
		}
	}
	return f.Evict()
}
