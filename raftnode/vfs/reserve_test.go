package vfs_test

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

func TestReserveIsReleasedAsNeeded(t *testing.T) {
	const size = 1 << 20
	m := vfstest.NewMem(rand.New(rand.NewPCG(1, 1)))
	f := vfstest.NewFault(m)
	f.Limit(func() int64 { return size - m.Bytes() })
	r := vfs.NewReserve(f, "reserve")
	if err := r.Hold(size); err != nil {
		t.Fatal(err)
	}
	if err := f.WriteFile("other", []byte("x")); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write without the reserve returned %v", err)
	}
	if err := r.WriteFile("small", make([]byte, size/4)); err != nil || r.Held() < size/2 {
		t.Errorf("a small write returned %v and left %d bytes", err, r.Held())
	}
	existing, err := r.Open("small")
	if err == nil {
		_, err = existing.WriteAt(make([]byte, size/2), 0)
	}
	if err != nil {
		t.Errorf("a write to an existing file returned %v", err)
	}
	if err := r.WriteFile("large", make([]byte, size)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write larger than the reserve returned %v", err)
	}
}

// quotaFS has plenty of free space, but its files together may not exceed a limit.
type quotaFS struct {
	*vfstest.Mem
	limit *int64
}

type quotaFile struct {
	vfs.File
	fs quotaFS
}

func (q quotaFS) Create(name string) (vfs.File, error) {
	f, err := q.Mem.Create(name)
	return quotaFile{f, q}, err
}

func (q quotaFS) Open(name string) (vfs.File, error) {
	f, err := q.Mem.Open(name)
	return quotaFile{f, q}, err
}

func (f quotaFile) Allocate(size int64) error {
	if now, _ := f.Size(); f.fs.Bytes()+size-now > *f.fs.limit {
		return errors.Join(syscall.EDQUOT, syscall.ENOSPC)
	}
	return f.Truncate(size)
}

func TestFreeFollowsAQuotaAfterItWasExceeded(t *testing.T) {
	const disk = 1 << 40
	m, limit := vfstest.NewMem(rand.New(rand.NewPCG(1, 1))), int64(5<<20)
	m.SetFree(disk)
	r := vfs.NewReserve(quotaFS{m, &limit}, "reserve")
	if err := errors.Join(r.Hold(4<<20), r.Hold(6<<20)); !errors.Is(err, syscall.EDQUOT) || r.Shortage() != syscall.EDQUOT {
		t.Fatal(err)
	}
	for _, step := range []struct{ limit, free int64 }{{5 << 20, 0}, {25 << 20, 20 << 20}, {100 << 20, disk}} {
		limit = step.limit
		if free, err := r.Free("."); int64(free) != step.free || r.Held() != 4<<20 {
			t.Errorf("with a quota of %d: %d bytes free, %d held, %v", limit, free, r.Held(), err)
		}
	}
}
