package storage

import (
	"slices"
	"testing"

	"github.com/wiber/wiber/raftnode/transport"
	"github.com/wiber/wiber/topics"
)

// The node has groups 0 and 2 of four. Its Keeper takes checkpoints, compacts and frees segments,
// ignores the messages of the other groups, and restores its own after a power failure.
func TestKeeperWorksWithSomeOfTheGroups(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	for range 10 {
		n.publish("settings", 10)
		n.publish("events", 50_000)
	}
	n.delete("events")
	fetch := topics.Fetch{ID: 1, First: 1}
	for _, absent := range []uint64{1, 3} {
		n.Receive(2, transport.Message{Kind: transport.KindFetch, Group: absent, Body: fetch.Encode()})
	}
	n.run(4)
	if s := n.Counters(); s.FreedBytes < 400_000 || s.CompactedBytes == 0 {
		t.Errorf("the deleted topic was not freed by a compaction: %+v", s)
	}
	for _, id := range partial.Groups() {
		if got, held := n.Checkpointed(id), slices.Contains(partial.Held(), id); (got > 0) != held {
			t.Errorf("%s has a checkpoint at entry %d; held: %v", id.Name(), got, held)
		}
	}
	n.checkMessages("settings", 10)
	startNode(t, n.disk.Crash()).checkMessages("settings", 10)
}
