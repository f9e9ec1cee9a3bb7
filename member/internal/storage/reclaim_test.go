package storage

import "testing"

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
