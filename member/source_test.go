package member

import (
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
)

// After a restart, the apply loop may replay entries of indexed segments after the source has
// decided to take a snapshot, but before it takes it. The offer must include their batches, which
// are not in the hot index.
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
