package wal

import (
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"go.etcd.io/raft/v3/raftpb"
)

// A spare is the file prepared in advance for the next segment. If it does not fit on the disk, the
// incomplete file is removed, because index files and checkpoints need the remaining space.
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

// Spares start small, so that a new log spends little time filling files with zeros. Each spare is
// twice as large as the previous one, up to SegmentBytes.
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

// A spare is filled with zeros if the recent frames were small. If they were large, its space is
// only allocated (see largeFrameBytes for the reason). In both cases the log can be reopened with
// all its entries.
func TestSparesForLargeFramesAreOnlyAllocated(t *testing.T) {
	for _, c := range []struct {
		entryBytes int
		zeroed     bool
	}{{100, true}, {largeFrameBytes * 4, false}} {
		fs := &zeroCounter{FS: vfstest.NewMem(seeded(1))}
		o := small(fs, 1)
		o.SegmentBytes, o.FirstSegmentBytes = 4<<20, 1<<20
		w := mustOpen(t, o)
		all := run(1, 1, 1, 12, c.entryBytes)
		mustAppend(t, w, Record{Group: 1, Entries: all[:2]})
		before := fs.calls
		if err := w.PrepareSpare(); err != nil {
			t.Fatal(err)
		}
		if zeroed := fs.calls > before; zeroed != c.zeroed {
			t.Errorf("entries of %d bytes: the spare was filled with zeros: %t", c.entryBytes, zeroed)
		}
		for i := 2; i < len(all); i++ {
			mustAppend(t, w, Record{Group: 1, Entries: all[i : i+1]})
		}
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
		checkEntries(t, mustOpen(t, o), 1, all)
	}
}

// zeroCounter counts the calls of File.Zero on the files that it creates.
type zeroCounter struct {
	vfs.FS
	calls int
}

func (z *zeroCounter) Create(name string) (vfs.File, error) {
	f, err := z.FS.Create(name)
	return countedFile{f, z}, err
}

type countedFile struct {
	vfs.File
	counter *zeroCounter
}

func (f countedFile) Zero(size int64) error {
	f.counter.calls++
	return f.File.Zero(size)
}

// On btrfs, files from before copy-on-write was disabled need new space for each write.
func TestUnfitFilesDoNotBecomeSegments(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	w := mustOpen(t, small(m, 1))
	fillSegments(t, w, 4)
	if err := w.PrepareSpare(); err != nil {
		t.Fatal(err)
	}
	o := small(m.Kill(), 2)
	o.Unfit = func(string) bool { return true }
	w = mustOpen(t, o)
	if h, err := readHeader(o.FS, o.Dir, w.Recovered().End.Segment+1); err != nil || h.size != o.FirstSegmentBytes {
		t.Errorf("the spare was used: %+v, %v", h, err)
	}
	mustCommit(t, w, Change{Free: []uint64{1, 2, 3, 4}})
	if len(w.reusable) > 0 {
		t.Errorf("kept for reuse: %q", w.reusable)
	}
}
