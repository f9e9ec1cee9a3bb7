package member

import (
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
)

// A node that has just restarted is the source of a transfer, and decides to take a snapshot.
// Before it takes the snapshot, its apply loop replays entries of segments that already have index
// files. The batches of those entries are not in the hot index, but the offer (the data that the
// source prepares for the transfer) must still include them.
func TestOfferIncludesBatchesOfReplayedEntries(t *testing.T) {
	s := checkpointed(t, 1)
	topic, _ := s.Topic("a")
	_, next, _ := s.Bounds(topic.Stream(0))
	g := s.shard(topic.Stream(0))
	o := &offer{GroupRange: wal.GroupRange{Group: uint64(g.id), First: 1}}
	if err := s.takeSnapshot(g, o); err != nil || len(o.batches) != int(next) {
		t.Errorf("the offer has %d of %d batches: %v", len(o.batches), next, err)
	}
}
