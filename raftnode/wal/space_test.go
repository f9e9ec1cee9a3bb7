package wal

import (
	"errors"
	"syscall"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// The disk fills up while Append creates a new segment. The test makes each step of the creation
// fail with ENOSPC in turn. Once there is space again, the next append must succeed and survive a
// crash. That append is small enough to fit in the old segment, but must not be written there. The
// failed attempt may have left a new segment whose header says where the old one ends, and anything
// written after that end would be lost.
func TestAppendContinuesAfterAFullDisk(t *testing.T) {
	for _, spare := range []bool{false, true} {
		for _, rule := range []vfstest.Rule{
			{Op: vfstest.OpWrite}, {Op: vfstest.OpSync}, {Op: vfstest.OpRename}, {Op: vfstest.OpSyncDir}, {Op: vfstest.OpCreate, Name: "begun"},
		} {
			m := vfstest.NewMem(seeded(1))
			f := vfstest.NewFault(m)
			o := small(f, 1)
			o.Begun = func(uint64) error { return f.WriteFile("begun", nil) }
			w := mustOpen(t, o)
			entries := run(1, 1, 1, 4, 5)
			mustAppend(t, w, Record{Group: 1, Entries: entries[:3]})
			if spare {
				if err := w.PrepareSpare(); err != nil {
					t.Fatal(err)
				}
			}
			rule.Err = syscall.ENOSPC
			f.Add(rule)
			if err := w.Append([]Record{{Group: 1, Entries: run(1, 1, 4, 4, 9000)}}); !errors.Is(err, ErrNoSpace) {
				t.Fatalf("%s: got %v, want ErrNoSpace", rule.Op, err)
			}
			checkEntries(t, mustOpen(t, small(m.Crash(), 2)), 1, entries[:3])
			f.Clear()
			mustAppend(t, w, Record{Group: 1, Entries: entries[3:]})
			checkEntries(t, mustOpen(t, small(m.Crash(), 2)), 1, entries)
		}
	}
}
