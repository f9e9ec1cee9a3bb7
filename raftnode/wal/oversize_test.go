package wal

import (
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
)

// Only a sealed segment can be freed. A follower that catches up writes frames of many times the
// segment size, and an idle cluster may never fill the rest of the last one.
func TestOversizedSegmentIsSealedWhenTheLogIsIdle(t *testing.T) {
	m := vfstest.NewMem(seeded(1))
	w := mustOpen(t, small(m, 1))
	all := run(1, 1, 1, 1, 100_000)
	mustAppend(t, w, Record{Group: 1, Entries: all})
	if err := w.Idle(); err != nil {
		t.Fatal(err)
	}
	sealed := w.Sealed()
	if len(sealed) == 0 || len(sealed[len(sealed)-1].Groups) == 0 {
		t.Errorf("the segment with the large entry is not sealed: %+v", sealed)
	}
	checkEntries(t, mustOpen(t, small(m.Crash(), 2)), 1, all)
}
