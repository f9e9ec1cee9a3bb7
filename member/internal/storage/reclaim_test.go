package storage

import (
	"testing"

	"github.com/wiber/wiber/raftnode/wal"
)

// If many segments are mostly dead, one compaction handles all of them. They then need only one
// checkpoint, which lets compaction keep up with a busy log.
func TestMostlyDeadSegmentsAreCompactedTogether(t *testing.T) {
	m := newNode(t)
	for range 50 {
		m.publish("settings", 10)
		m.publish("events", 50_000)
	}
	m.delete("events")
	m.settleAll()
	if m.plan(); len(m.reclaim.compaction.victims) < 49 || len(m.reclaim.compaction.ranges) > 0 {
		t.Errorf("%d segments, and further ranges %v", len(m.reclaim.compaction.victims), m.reclaim.compaction.ranges)
	}
	m.run(1)
	m.checkMessages("settings", 50)
}

// A replica fetches batches, and then gets the same entries from a new leader whose log is longer.
func TestBatchesOfAnAbandonedTransferAreFreed(t *testing.T) {
	for _, entries := range []uint64{2, 7, 1000} { // in each store segment
		m := newNode(t)
		for range 60 {
			m.publish("a", 10<<10)
		}
		m.settleAll()
		size := func() (bytes int64) {
			for _, s := range m.log.Segments() {
				bytes += s.Bytes
			}
			return bytes
		}
		before, through := size(), m.log.Group(uint64(shardID)).Stored().Through
		fetched := &compaction{change: wal.Change{AsOf: m.appliedIndexes()}}
		for first := uint64(1); first <= through; first += entries {
			fetched.ranges = append(fetched.ranges, span{GroupRange: wal.GroupRange{Group: uint64(shardID), First: first, Last: min(first+entries-1, through)}})
		}
		m.reclaim.compaction = fetched
		m.nextSpan(fetched)
		m.run(30)
		if after := size(); after > before*4/3 || m.reclaim.compaction != nil {
			t.Errorf("%d entries in each: the segments have %d bytes, and had %d; compaction: %v", entries, after, before, m.reclaim.compaction)
		}
		m.checkMessages("a", 60)
	}
}
