package vfs

import (
	"errors"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// directBytes is the alignment that direct reads require for the offset, the length and the buffer.
const directBytes = 4096

// OpenDirect implements FS.
func (o OS) OpenDirect(name string) (File, error) {
	f, err := o.open(name, os.O_RDONLY|directFlag)
	if err == nil {
		return &directFile{osFile: osFile{f}}, nil
	}
	if !errors.Is(err, unix.EINVAL) {
		return nil, err
	}
	// The file system does not support direct reads.
	f, err = o.open(name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	return &directFile{osFile: osFile{f}, cached: true}, nil
}

// directFile is a file that is read without the page cache.
type directFile struct {
	osFile
	// cached is set if the file system does not support direct reads. ReadAt then reads through the
	// page cache, and evicts the file from the cache after each read.
	cached bool
}

// ReadAt implements io.ReaderAt.
func (f *directFile) ReadAt(p []byte, off int64) (int, error) {
	if f.cached {
		n, err := f.File.ReadAt(p, off)
		if everr := f.Evict(); err == nil {
			err = everr
		}
		return n, err
	}
	skip := int(off % directBytes)
	b := aligned((skip + len(p) + directBytes - 1) / directBytes * directBytes)
	n, err := f.File.ReadAt(b, off-int64(skip))
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	n = copy(p, b[min(skip, n):n])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// aligned returns n bytes at an address that direct reads accept.
func aligned(n int) []byte {
	b := make([]byte, n+directBytes)
	skip := -uintptr(unsafe.Pointer(&b[0])) % directBytes
	return b[skip:][:n]
}
