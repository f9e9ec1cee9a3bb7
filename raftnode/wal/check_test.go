package wal

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// checkAll checks all files in steps of random size, and returns the errors.
func checkAll(t *testing.T, w *WAL, steps interface{ Int64N(int64) int64 }) (found []*CorruptError) {
	t.Helper()
	for _, file := range w.Files() {
		for at := int64(0); at < file.Bytes; {
			next, err := w.Check(file.Name, at, 1+steps.Int64N(10_000))
			var c *CorruptError
			if errors.As(err, &c) {
				found = append(found, c)
				break
			}
			if err != nil || next <= at || next > file.Bytes {
				t.Fatalf("%s: at %d of %d, next %d, %v", file.Name, at, file.Bytes, next, err)
			}
			at = next
		}
	}
	return found
}

func TestCheckFindsFlippedBits(t *testing.T) {
	m, rnd := vfstest.NewMem(seeded(1)), seeded(5)
	w, _ := indexedLog(t, small(m, 1), seeded(4), 4, 3)
	files := w.Files()
	if len(files) != 9 {
		t.Fatalf("files: %v", files)
	}
	if found := checkAll(t, w, rnd); found != nil {
		t.Fatalf("undamaged: %v", found)
	}
	for _, file := range files {
		name := "wal/" + file.Name
		for range 100 {
			off, bit := rnd.Int64N(file.Bytes), uint(rnd.IntN(8))
			if err := m.Flip(name, off, bit); err != nil {
				t.Fatal(err)
			}
			found := checkAll(t, w, rnd)
			if len(found) != 1 || found[0].Segment != name || found[0].Offset > off {
				t.Errorf("bit %d of byte %d of %s: %v", bit, off, name, found)
			}
			if err := m.Flip(name, off, bit); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, file := range files {
		if err := m.Remove("wal/" + file.Name); err != nil {
			t.Fatal(err)
		}
	}
	if found := checkAll(t, w, rnd); len(found) != len(files) {
		t.Errorf("%d of %d missing files are found", len(found), len(files))
	}
}

// If an index file is damaged, Open reads the segment itself instead and succeeds. It also renames
// the damaged file, unless the log is opened read-only.
func TestOpenWithDamagedIndexFiles(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	w, _ := indexedLog(t, small(m, 1), seeded(4), 4, 3)
	if err := w.Idle(); err != nil {
		t.Fatal(err)
	}
	g := w.Group(1)
	want, err := g.Entries(1, g.last+1, noLimit())
	if err != nil {
		t.Fatal(err)
	}
	size, err := m.Size("wal/" + indexName(2))
	if err != nil {
		t.Fatal(err)
	}
	for _, at := range []int64{0, 20, blockBytes + 5, size - blockBytes + 8, size - blockBytes + 20, size - 1} {
		for _, readOnly := range []bool{true, false} {
			disk := m.Crash()
			for _, number := range []uint64{2, 3} {
				if err := disk.Flip("wal/"+indexName(number), at, 1); err != nil {
					t.Fatal(err)
				}
			}
			o := small(disk, 2)
			o.ReadOnly = readOnly
			w := mustOpen(t, o)
			if d := w.Recovered().DamagedIndexes; len(d) != 2 || d[0].Segment != "wal/"+indexName(2) {
				t.Fatalf("byte %d: damaged: %v", at, d)
			}
			checkEntries(t, w, 1, want)
			names, err := disk.ReadDir("wal")
			if err != nil {
				t.Fatal(err)
			}
			aside := slices.Contains(names, indexName(2)+damagedSuffix) && slices.Contains(names, indexName(3)+damagedSuffix)
			if aside == readOnly || slices.Contains(names, indexName(2)) != readOnly {
				t.Errorf("read only: %v, files: %v", readOnly, names)
			}
			if readOnly {
				continue
			}
			if s := w.Sealed(); len(s) < 2 || s[0].Number != 2 || s[1].Number != 3 {
				t.Errorf("segments without an index file: %v", s)
			}
			if err := w.WriteIndex(2, nil); err != nil {
				t.Error(err)
			}
		}
	}
}

// The intact blocks of a damaged index file are used until the next start, after which the file is
// rebuilt.
func TestSetIndexAside(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	o := small(m, 1)
	w, all := indexedLog(t, o, seeded(4), 4, 3)
	if err := w.SetIndexAside(indexName(2)); err != nil {
		t.Fatal(err)
	}
	w.files = &fileCache{fs: m, dir: "wal", open: map[string]*openFile{}}
	w.blocks = newBlockCache(1 << 20)
	for s, batches := range all {
		if got, err := w.Scan(s, 0, 1000); err != nil || !slices.Equal(got, batches) {
			t.Errorf("%v: %d batches, want %d, %v", s, len(got), len(batches), err)
		}
	}
	if files := w.Files(); slices.ContainsFunc(files, func(f File) bool { return f.Name == indexName(2) }) {
		t.Errorf("files: %v", files)
	}
	if err := w.Idle(); err != nil {
		t.Fatal(err)
	}
	o.FS = m.Kill()
	again := mustOpen(t, o)
	if s := again.Sealed(); len(s) == 0 || s[0].Number != 2 {
		t.Errorf("segments without an index file: %v", s)
	}
	if err := w.SetIndexAside(indexName(9)); err == nil || !strings.Contains(err.Error(), indexName(9)) {
		t.Errorf("a file that does not exist: %v", err)
	}
}
