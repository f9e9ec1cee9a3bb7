package embedded

import (
	"bytes"

	"github.com/wiber/wiber/raftnode/vfs"
)

// FS returns a file system that neither syncs nor preallocates, and whose changes fail once the
// node is killed. Without syncs the data still outlives the node, as it does after SIGKILL.
func (n *Node) FS(fsys vfs.FS) vfs.FS { return disk{fsys, n} }

// change calls write, unless the node was killed.
func (n *Node) change(write func() error) error {
	n.writing.RLock()
	defer n.writing.RUnlock()
	if n.Killed() {
		return ErrKilled
	}
	return write()
}

type disk struct {
	vfs.FS
	n *Node
}

func (d disk) Create(name string) (vfs.File, error) { return d.open(name, d.FS.Create) }
func (d disk) Open(name string) (vfs.File, error)   { return d.open(name, d.FS.Open) }

func (d disk) open(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	f := &file{n: d.n}
	err := d.n.change(func() (err error) { f.File, err = open(name); return err })
	if err != nil {
		return nil, err
	}
	if f.dataEnd, err = f.Size(); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

func (d disk) WriteFile(name string, data []byte) error { return vfs.WriteFile(d, name, data) }

func (d disk) MkdirAll(dir string) error {
	return d.n.change(func() error { return d.FS.MkdirAll(dir) })
}

func (d disk) Remove(name string) error {
	return d.n.change(func() error { return d.FS.Remove(name) })
}

// Rename first removes a file that WriteFile replaces, because ext4 would otherwise write the new one
// to the device. A kill cannot come between the two steps.
func (d disk) Rename(from, to string) error {
	return d.n.change(func() error {
		if from == to+vfs.TempSuffix {
			_ = d.FS.Remove(to) // if that fails, Rename replaces it
		}
		return d.FS.Rename(from, to)
	})
}

func (d disk) SyncDir(string) error { return nil }

type file struct {
	vfs.File
	n       *Node
	dataEnd int64 // Invariant: the file has only zeros from here on.
}

// WriteAt leaves a hole instead of writing zeros over zeros, so that a new segment takes no space.
func (f *file) WriteAt(p []byte, off int64) (written int, err error) {
	end := off + int64(len(p))
	if off >= f.dataEnd && len(p) > 0 && p[0] == 0 && bytes.Equal(p[1:], p[:len(p)-1]) {
		if err := f.Allocate(end); err != nil {
			return 0, err
		}
		return len(p), nil
	}
	f.dataEnd = max(f.dataEnd, end)
	err = f.n.change(func() error { written, err = f.File.WriteAt(p, off); return err })
	return written, err
}

func (f *file) Truncate(size int64) error {
	return f.n.change(func() error { return f.File.Truncate(size) })
}

// Allocate extends the file with a hole.
func (f *file) Allocate(size int64) error {
	if have, err := f.Size(); err != nil || have >= size {
		return err
	}
	return f.Truncate(size)
}

func (f *file) Zero(size int64) error { return vfs.Zero(f, size) }

func (f *file) Sync() error { return nil }

// Evict does nothing, because the kernel would first write the file to the device.
func (f *file) Evict() error { return nil }
