package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// OS is the operating system's file system. On systems other than Linux, Sync is a full fsync
// and Evict does nothing.
type OS struct {
	root *os.Root // the folder that access is restricted to (see Under), or nil for no restriction
}

// Under returns a file system that can access only what is inside the folder root. The caller must
// keep root open. Names are passed as complete paths, not relative to root. It is an error to use a
// name outside the folder, or a symbolic link that leads out of it.
func Under(root *os.Root) OS { return OS{root} }

const (
	filePerm = 0o600
	dirPerm  = 0o750
	zeroStep = 1 << 20 // Zero writes and then syncs this many bytes at a time
)

// Create implements FS.
func (o OS) Create(name string) (File, error) {
	return o.file(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}

// Open implements FS.
func (o OS) Open(name string) (File, error) { return o.file(name, os.O_RDWR) }

// OpenRead implements FS.
func (o OS) OpenRead(name string) (File, error) { return o.file(name, os.O_RDONLY) }

func (o OS) file(name string, flag int) (File, error) {
	f, err := o.open(name, flag)
	if err != nil {
		return nil, err
	}
	return &osFile{f}, nil
}

func (o OS) open(name string, flag int) (f *os.File, err error) {
	if o.root == nil {
		f, err = os.OpenFile(name, flag, filePerm)
		return f, quota(err)
	}
	err = o.inside("open", name, func(short string) error {
		f, err = o.root.OpenFile(short, flag, filePerm)
		return err
	})
	return f, err
}

func (o OS) stat(name string) (st fs.FileInfo, err error) {
	if o.root == nil {
		return os.Stat(name)
	}
	err = o.inside("stat", name, func(short string) error {
		st, err = o.root.Stat(short)
		return err
	})
	return st, err
}

// inside calls do with the name relative to the root. Returned errors contain the complete path.
func (o OS) inside(op, name string, do func(short string) error) error {
	short, err := filepath.Rel(o.root.Name(), name)
	if err == nil {
		err = do(short)
	}
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		err = p.Err
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: name, Err: quota(err)}
	}
	return nil
}

// ReadFile implements FS.
func (o OS) ReadFile(name string, limit int64) ([]byte, error) { return ReadFile(o, name, limit) }

// WriteFile implements FS.
func (o OS) WriteFile(name string, data []byte) error { return WriteFile(o, name, data) }

// MkdirAll implements FS.
func (o OS) MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	switch st, err := o.stat(dir); {
	case err == nil && st.IsDir():
		return nil
	case err == nil:
		return fmt.Errorf("mkdir %s: a file with this name exists", dir)
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	parent := filepath.Dir(dir)
	if err := o.MkdirAll(parent); err != nil {
		return err
	}
	if err := o.mkdir(dir); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return o.SyncDir(parent)
}

func (o OS) mkdir(dir string) error {
	if o.root == nil {
		return quota(os.Mkdir(dir, dirPerm))
	}
	return o.inside("mkdir", dir, func(short string) error { return o.root.Mkdir(short, dirPerm) })
}

// ReadDir implements FS.
func (o OS) ReadDir(dir string) ([]string, error) {
	d, err := o.open(dir, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	names, err := d.Readdirnames(-1)
	slices.Sort(names)
	return names, err
}

// Remove implements FS.
func (o OS) Remove(name string) error {
	if o.root == nil {
		return quota(os.Remove(name))
	}
	return o.inside("remove", name, o.root.Remove)
}

// Rename implements FS.
func (o OS) Rename(from, to string) error {
	if err := SameDir(from, to); err != nil {
		return err
	}
	if o.root == nil {
		return quota(os.Rename(from, to))
	}
	return o.inside("rename", from, func(short string) error {
		err := o.root.Rename(short, filepath.Join(filepath.Dir(short), filepath.Base(to)))
		if l, ok := errors.AsType[*os.LinkError](err); ok {
			return l.Err
		}
		return err
	})
}

// SameDir returns an error unless both names are in one folder, as FS.Rename requires.
func SameDir(from, to string) error {
	if filepath.Dir(from) != filepath.Dir(to) {
		return fmt.Errorf("rename %s to %s: not in the same folder", from, to)
	}
	return nil
}

// SyncDir implements FS.
func (o OS) SyncDir(dir string) error {
	d, err := o.open(dir, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("sync folder: %w", quota(err))
	}
	return nil
}

// Size implements FS.
func (o OS) Size(name string) (int64, error) {
	st, err := o.stat(name)
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Lock implements FS.
func (o OS) Lock(name string) (io.Closer, error) {
	f, err := o.open(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, err
	}
	if err := lockFile(f); err != nil {
		holder := make([]byte, 32)
		n, _ := f.ReadAt(holder, 0)
		f.Close()
		if errors.Is(err, ErrLocked) {
			return nil, lockedError(name, strings.TrimSpace(string(holder[:n])))
		}
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	pid := strconv.Itoa(os.Getpid()) + "\n"
	// The pid is only used in error messages, so a failure to write it (on a full disk) is ignored.
	// Write first and truncate afterwards. Truncating first would free the file's disk block, and
	// on a full disk the write might not get a new one.
	n, _ := f.WriteAt([]byte(pid), 0)
	if err := quota(f.Truncate(int64(n))); err != nil && !errors.Is(err, unix.ENOSPC) {
		f.Close()
		return nil, err
	}
	return f, nil
}

func lockedError(name, holder string) error {
	if holder == "" {
		return fmt.Errorf("lock %s: %w", name, ErrLocked)
	}
	return fmt.Errorf("lock %s: %w (pid %s)", name, ErrLocked, holder)
}

func lockFile(f *os.File) error {
	err := retry(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) })
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrLocked
	}
	return err
}

// Free implements FS.
func (o OS) Free(dir string) (uint64, error) {
	_, free, err := o.Space(dir)
	return free, err
}

// Space returns the size of the file system that has dir, and the same free space as Free.
func (OS) Space(dir string) (total, free uint64, err error) {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Statfs(dir, &st) }); err != nil {
		return 0, 0, &os.PathError{Op: "statfs", Path: dir, Err: err}
	}
	return totalBytes(&st), freeBytes(&st), nil
}

// CopiesOnWrite reports whether overwriting a file needs new disk space, as it does on btrfs by
// default. For a folder, it reports whether that holds for new files in it.
func (o OS) CopiesOnWrite(name string) bool {
	f, err := o.open(name, os.O_RDONLY)
	if err != nil {
		return false
	}
	defer f.Close()
	return copiesOnWrite(f)
}

// DisableCopyOnWrite makes CopiesOnWrite false for a folder. Existing files do not change.
func (o OS) DisableCopyOnWrite(dir string) error {
	d, err := o.open(dir, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer d.Close()
	if !copiesOnWrite(d) {
		return nil
	}
	if err := disableCopyOnWrite(d); err != nil {
		return &fs.PathError{Op: "disable copy-on-write of", Path: dir, Err: quota(err)}
	}
	return nil
}

// retry repeats a system call that was interrupted by a signal.
func retry(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// quotaError is EDQUOT. It also matches ENOSPC, so that callers need not tell the two apart.
type quotaError struct{ error }

func (e quotaError) Unwrap() []error { return []error{e.error, unix.ENOSPC} }

// quota must be applied to the error of every call that may need disk space.
func quota(err error) error {
	if errors.Is(err, unix.EDQUOT) {
		return quotaError{err}
	}
	return err
}

type osFile struct{ *os.File }

// WriteAt implements File.
func (f *osFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	return n, quota(err)
}

// Truncate implements File.
func (f *osFile) Truncate(size int64) error { return quota(f.File.Truncate(size)) }

// Close implements File. Network file systems report a failed write only now.
func (f *osFile) Close() error { return quota(f.File.Close()) }

// Size implements File.
func (f *osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Sync implements File.
func (f *osFile) Sync() error {
	if err := syncData(f.File); err != nil {
		return fmt.Errorf("sync %s: %w", f.Name(), quota(err))
	}
	return nil
}

// Zero implements File.
func (f *osFile) Zero(size int64) error { return Zero(f, size) }

// Allocate implements File.
func (f *osFile) Allocate(size int64) error {
	if err := allocate(f.File, size); err != nil {
		return fmt.Errorf("allocate %d bytes for %s: %w", size, f.Name(), quota(err))
	}
	off, err := f.Size()
	// If the file system cannot preallocate, the file is still too short. Extend it by writing zeros.
	for ; err == nil && off < size; off += zeroStep {
		_, err = f.WriteAt(make([]byte, min(size-off, zeroStep)), off)
	}
	return err
}

// Evict implements File.
func (f *osFile) Evict() error { return dropCache(f.File) }
