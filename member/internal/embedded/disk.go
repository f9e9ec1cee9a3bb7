package embedded

import "github.com/wiber/wiber/raftnode/vfs"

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
	f := file{n: d.n}
	if err := d.n.change(func() (err error) { f.File, err = open(name); return err }); err != nil {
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

func (d disk) Rename(from, to string) error {
	return d.n.change(func() error { return d.FS.Rename(from, to) })
}

func (d disk) SyncDir(string) error { return nil }

type file struct {
	vfs.File
	n *Node
}

func (f file) WriteAt(p []byte, off int64) (written int, err error) {
	err = f.n.change(func() error { written, err = f.File.WriteAt(p, off); return err })
	return written, err
}

func (f file) Truncate(size int64) error {
	return f.n.change(func() error { return f.File.Truncate(size) })
}

// Allocate extends the file with a hole.
func (f file) Allocate(size int64) error {
	if have, err := f.Size(); err != nil || have >= size {
		return err
	}
	return f.Truncate(size)
}

// Zero replaces the file's content with a hole.
func (f file) Zero(size int64) error {
	if err := f.Truncate(0); err != nil {
		return err
	}
	return f.Truncate(size)
}

func (f file) Sync() error { return nil }

// Evict does nothing, because the kernel would first write the file to the device.
func (f file) Evict() error { return nil }
