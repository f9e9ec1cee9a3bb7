package fault

import (
	"context"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/raftnode/vfs"
)

// FS returns fsys with the effects of SlowDisk and FullDisk. If h is nil, it returns fsys itself.
func (h *Hooks) FS(fsys vfs.FS) vfs.FS {
	if h == nil {
		return fsys
	}
	return disk{fsys, h}
}

// DiskFull reports whether a fault makes the disk appear full. A node measures its free space only now
// and then, so it also calls DiskFull to follow the fault without a delay. h may be nil.
func (h *Hooks) DiskFull() bool {
	return h != nil && h.table.state.Load().find(v1alpha1.FaultFullDisk, "") != nil
}

// Unwrap returns the file system that was passed to Hooks.FS, or else fsys itself.
func Unwrap(fsys vfs.FS) vfs.FS {
	if d, ok := fsys.(disk); ok {
		return d.FS
	}
	return fsys
}

type disk struct {
	vfs.FS
	h *Hooks
}

func (d disk) Create(name string) (vfs.File, error) { return d.wrap(d.FS.Create(name)) }
func (d disk) Open(name string) (vfs.File, error)   { return d.wrap(d.FS.Open(name)) }

func (d disk) wrap(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return file{f, d.h}, nil
}

func (d disk) WriteFile(name string, data []byte) error {
	d.h.beforeWrite()
	return d.FS.WriteFile(name, data)
}

func (d disk) Free(dir string) (uint64, error) {
	if d.h.DiskFull() {
		return 0, nil
	}
	return d.FS.Free(dir)
}

type file struct {
	vfs.File
	h *Hooks
}

func (f file) WriteAt(p []byte, off int64) (int, error) {
	f.h.beforeWrite()
	return f.File.WriteAt(p, off)
}

// beforeWrite waits for a slow disk. When the node stops, the write continues: a node that has failed
// may still have to save why, and the file system of a killed node refuses it.
func (h *Hooks) beforeWrite() {
	if faults := h.table.state.Load().hit(v1alpha1.FaultSlowDisk, ""); faults != nil {
		_ = h.delay(context.Background(), h.table.clock.Mono(), faults)
	}
}
