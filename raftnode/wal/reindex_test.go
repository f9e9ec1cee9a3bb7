package wal

import (
	"slices"
	"testing"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"go.etcd.io/raft/v3/raftpb"
)

// The caller decodes the contents as commands, which a change of the configuration is not.
func TestContentsLeavesOutChangesOfTheConfiguration(t *testing.T) {
	w := mustOpen(t, small(vfstest.NewMem(seeded(1)), 1))
	entries := run(1, 1, 1, 3, 10)
	entries[1].Type = raftpb.EntryConfChangeV2.Enum()
	mustAppend(t, w, Record{Group: 1, Entries: entries})
	if err := w.Seal(segmentName(1)); err != nil {
		t.Fatal(err)
	}
	if err := w.WriteIndex(1, nil); err != nil {
		t.Fatal(err)
	}
	var got []uint64
	err := w.Contents(1, func(c Content) error { got = append(got, c.Index); return nil })
	if want := []uint64{1, 3}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got the entries %v, want %v: %v", got, want, err)
	}
}
