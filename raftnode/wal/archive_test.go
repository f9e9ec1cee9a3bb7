package wal

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"go.etcd.io/raft/v3"
)

func mustCommit(t *testing.T, w *WAL, c Change) {
	t.Helper()
	if err := w.Commit(c); err != nil {
		t.Fatal(err)
	}
}

// fillSegments appends entries to group 1 until n more segments are sealed, and writes the index files.
func fillSegments(t *testing.T, w *WAL, n int) {
	t.Helper()
	for len(w.Sealed()) < n {
		last, _ := w.Group(1).LastIndex()
		mustAppend(t, w, Record{Group: 1, HardState: hard(1, 0, last), Entries: run(1, 1, last+1, last+1, 1000)})
		if err := w.PrepareSpare(); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range w.Sealed() {
		if err := w.WriteIndex(s.Number, nil); err != nil {
			t.Fatal(err)
		}
	}
}

// storeOf returns a finished store segment with a one-byte batch for each offset. The offset is
// also used as the timestamp.
func storeOf(t *testing.T, w *WAL, r GroupRange, offsets ...uint64) *Store {
	t.Helper()
	s := w.NewStore(r)
	for _, o := range offsets {
		if err := s.Add([]StreamRecord{{Stream: Stream{UID: 1}, Base: o, Count: 1, TS: o, Index: r.First, Len: 1}}, []byte{byte(o)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Finish(); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestFreedSegmentEndsTheRaftLogAndOlderOnesStay(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	w := mustOpen(t, small(m, 1))
	fillSegments(t, w, 3)
	base := w.Segments()[1].Groups[0].Last
	mustCommit(t, w, Change{Free: []uint64{2}})
	for _, w := range []*WAL{w, mustOpen(t, small(m.Crash(), 2))} {
		g := w.Group(1)
		if _, err := g.Entries(base, base+1, noLimit()); !errors.Is(err, raft.ErrCompacted) {
			t.Errorf("a freed entry: %v", err)
		}
		if term, err := g.Term(base); term != 1 || err != nil {
			t.Errorf("the term before the first entry is %d, %v", term, err)
		}
		if got, err := g.Entries(base+1, base+2, noLimit()); len(got) != 1 || err != nil {
			t.Errorf("the first entry: %v", err)
		}
		if s := w.Segments(); len(s) != 2 || s[0].Number != 1 || !s[0].Archived || s[1].Number != 3 || s[1].Archived {
			t.Errorf("segments: %+v", s)
		}
	}
}

// A reused file still contains its old frames. Recovery must not mistake them for entries or for a
// torn write.
func TestFreedFileIsReusedWithoutZeros(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	disk := vfstest.NewFault(m)
	w := mustOpen(t, small(disk, 1))
	fillSegments(t, w, 4)
	mustCommit(t, w, Change{Free: []uint64{1, 2, 3, 4}})
	disk.Add(vfstest.Rule{Op: vfstest.OpCreate, Name: spareName, Err: errors.New("a new file of zeros")})
	fillSegments(t, w, 2)
	want, _ := w.Group(1).LastIndex()
	w = mustOpen(t, small(m.Crash(), 2))
	if last, _ := w.Group(1).LastIndex(); last != want || w.Recovered().TornBytes != 0 {
		t.Errorf("the log ends at %d, want %d; %+v", last, want, w.Recovered())
	}
}

// Once all earlier segments are freed, the first frame of the remaining segment holds the only copy
// of the terms and votes. If that frame is damaged, Open must fail instead of dropping the frame as
// a torn write.
func TestDamagedHardStatesAfterFreeingAreNoTornWrite(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	mustAppend(t, mustOpen(t, small(m, 1)), Record{Group: 1, HardState: hard(7, 2, 1), Entries: run(1, 1, 1, 1, 10)})
	m = m.Kill()
	w := mustOpen(t, small(m, 2))
	fillSegments(t, w, 0)
	mustCommit(t, w, Change{Free: []uint64{1}})
	if _, err := w.file.WriteAt([]byte{0xff}, headerBytes+frameHead); err != nil {
		t.Fatal(err)
	}
	var damaged *CorruptError
	if _, err := Open(small(m.Kill(), 3)); !errors.As(err, &damaged) {
		t.Errorf("a log without its vote is opened: %v", err)
	}
}

func TestCommitIsAtomic(t *testing.T) {
	for step, done := 1, false; !done; step++ {
		m := vfstest.NewMem(seeded(uint64(step)))
		w := mustOpen(t, small(m, 1))
		fillSegments(t, w, 1)
		s := storeOf(t, w, w.Segments()[0].Groups[0], 0)
		m.PowerOffAfter(step)
		done = w.Commit(Change{Add: []*Store{s}, Free: []uint64{1}}) == nil
		m = m.Crash()
		got := mustOpen(t, small(m, 2)).Segments()
		names, _ := m.ReadDir("wal")
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "000000000001.") })
		if len(got) != 1 || done && !got[0].IsStore() || !slices.Equal(names, slices.Sorted(slices.Values(got[0].Names()))) {
			t.Fatalf("power failure at step %d: segments %+v, files %v", step, got, names)
		}
	}
}

// Store segments are unordered, may overlap, and may lack batches that had already expired on the
// node that supplied the copies. Lookups must still return the batches in order and only once, and
// a scan must stop at a gap.
func TestLookupsInOverlappingSegments(t *testing.T) {
	w := mustOpen(t, small(vfstest.NewMem(seeded(1)), 1))
	r, s := GroupRange{1, 1, 1}, Stream{UID: 1}
	mustCommit(t, w, Change{Add: []*Store{storeOf(t, w, r, 4, 5, 6), storeOf(t, w, r, 0, 1, 2, 3), storeOf(t, w, r, 1, 5), storeOf(t, w, r, 8)}})
	read := func(found []Located, err error) (values []byte) {
		for _, l := range found {
			values = append(values, 0)
			err = errors.Join(err, w.ReadAt(values[len(values)-1:], l.Pos))
		}
		if err != nil {
			t.Fatal(err)
		}
		return values
	}
	if got := read(w.Scan(s, 1, 10)); !slices.Equal(got, []byte{1, 2, 3, 4, 5, 6}) {
		t.Errorf("forwards: %v", got)
	}
	if got := read(w.ScanBack(s, 6, 10)); !slices.Equal(got, []byte{5, 4, 3, 2, 1, 0}) {
		t.Errorf("backwards: %v", got)
	}
	if got, _, _, err := w.FindTime(s, 2); got.Base != 2 || err != nil {
		t.Errorf("by time: %+v, %v", got, err)
	}
}

// A snapshot at index 5 discards all entries of group 1, including the uncommitted ones up to 9.
// Group 2 keeps its entries.
func TestSnapshotReplacesTheEntriesOfOneGroup(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	w := mustOpen(t, small(m, 1))
	other := run(2, 1, 1, 3, 10)
	mustAppend(t, w, Record{Group: 1, HardState: hard(2, 0, 2), Entries: run(1, 1, 1, 9, 10)}, Record{Group: 2, Entries: other})
	mustCommit(t, w, Change{Add: []*Store{storeOf(t, w, GroupRange{1, 1, 5})}})
	s := w.Group(1).NewSnapshot(5, 2)
	open := func(m *vfstest.Mem) (*WAL, error) {
		o := small(m, 2)
		o.Snapshots = []Snapshot{s}
		return Open(o)
	}
	w.Group(1).Restore(s)
	for want := uint64(5); want < 30; want++ {
		again, err := open(m.Crash())
		if err != nil {
			t.Fatal(err)
		}
		g := again.Group(1)
		if last, _ := g.LastIndex(); g.Base() != 5 || last != want || g.Durable().GetCommit() != 5 {
			t.Fatalf("entries after %d up to %d, want 5 and %d; %v", g.Base(), last, want, g.Durable())
		}
		checkEntries(t, again, 2, other)
		mustAppend(t, w, Record{Group: 1, Entries: run(1, 2, want+1, want+1, 500)})
		fillSegments(t, w, 0)
	}
	if err := m.Remove("wal/" + manifestName); err != nil {
		t.Fatal(err)
	}
	if _, err := open(m.Kill()); err == nil || !typed(err) {
		t.Errorf("without the manifest: %v", err)
	}
}

// A snapshot is restored while a new segment is being created. The segment's first frame still has
// the hard state from before the snapshot. That hard state must not lower the commit index that the
// snapshot has set.
func TestSnapshotDuringARollKeepsItsCommitIndex(t *testing.T) {
	w := mustOpen(t, small(vfstest.NewMem(seeded(1)), 1))
	mustAppend(t, w, Record{Group: 2, HardState: hard(1, 0, 1), Entries: run(2, 1, 1, 1, 10)})
	g := w.Group(2)
	w.o.Begun = func(uint64) error {
		g.Restore(g.NewSnapshot(5, 1))
		return nil
	}
	if fillSegments(t, w, 1); g.Durable().GetCommit() != 5 {
		t.Errorf("after a snapshot at entry 5: %v", g.Durable())
	}
}

func TestIndexFilesOfVersion1AreRead(t *testing.T) {
	m, _ := goldenLog(t)
	old, err := os.ReadFile("testdata/golden/version1.idx")
	if err != nil {
		t.Fatal(err)
	}
	w := mustOpen(t, small(m.Kill(), 2))
	seg := w.segments[0]
	foot, _, err := decodeFooter(old[len(old)-blockBytes:], int64(len(old)))
	if err != nil {
		t.Fatal(err)
	}
	seg.end = foot.end
	if err := w.fs.WriteFile("wal/"+indexName(1), old); err != nil {
		t.Fatal(err)
	}
	w.files.forget(indexName(1))
	if seg.index, err = w.readIndex(seg); err != nil {
		t.Fatal(err)
	}
	var got []Usage
	err = w.Usage(1, func(Stream) uint64 { return 6 }, func(u Usage) { got = append(got, u) })
	if want := []Usage{{Stream{4, 0}, 7, 8, 40, 7}, {Stream{9, 1}, 0, 5, 440, 5}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v", got, err)
	}
}

// FuzzManifest opens a log whose manifest has arbitrary content and a valid checksum.
func FuzzManifest(f *testing.F) {
	f.Add(`{"first":2,"groups":[{"group":0,"index":6,"term":3,"last":6},{"group":7,"index":1,"term":2,"last":1}],"archive":[{"number":1}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		m, _ := goldenLog(t)
		if err := m.WriteFile("wal/"+manifestName, sealManifest([]byte(text))); err != nil {
			t.Fatal(err)
		}
		if err := readEverything(m.Kill()); !typed(err) {
			t.Fatal(err)
		}
	})
}
