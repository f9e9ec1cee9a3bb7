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
	if err := r.WriteFile("large", make([]byte, size)); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("a write larger than the reserve returned %v", err)
	}
}
