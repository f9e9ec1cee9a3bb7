package wal

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"go.etcd.io/raft/v3/raftpb"
)

// If a spare does not fit on the disk, its file is removed, because index files and checkpoints
// need the remaining space.
func TestASpareThatDoesNotFitLeavesNothingBehind(t *testing.T) {
	f := vfstest.NewFault(vfstest.NewMem(seeded(1)))
	w := mustOpen(t, small(f, 1))
	f.Add(vfstest.Rule{Op: vfstest.OpTruncate, Name: spareName, Err: syscall.ENOSPC})
	f.Add(vfstest.Rule{Op: vfstest.OpWrite, Name: spareName, Err: syscall.ENOSPC, Torn: true})
	if err := w.PrepareSpare(); err == nil {
		t.Fatal("the spare was made on a full disk")
	}
	names, err := f.ReadDir("wal")
	if err != nil {
		t.Fatal(err)
	}
	if slices.ContainsFunc(names, func(n string) bool { return strings.HasPrefix(n, spareName) }) {
		t.Errorf("left behind: %q", names)
	}
}

// Spares start small, so that a new log writes few zeros. Each is twice as large as the previous
// one.
func TestSparesGrow(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	o := small(m, 1)
	o.SegmentBytes = 64 << 10
	w := mustOpen(t, o)
	var sizes []int64
	for _, e := range run(1, 1, 1, 2000, 100) {
		mustAppend(t, w, Record{Group: 1, Entries: []*raftpb.Entry{e}})
		if w.NeedsSpare() {
			if err := w.PrepareSpare(); err != nil {
				t.Fatal(err)
			}
			size, err := m.Size(w.path(spareName))
			if err != nil {
				t.Fatal(err)
			}
			sizes = append(sizes, size>>10)
		}
	}
	if want := []int64{16, 32, 64, 64}; len(sizes) < 4 || !slices.Equal(sizes[:4], want) {
		t.Errorf("spares of %v KiB, want %v", sizes, want)
	}
}
