package topics

import (
	"bytes"
	"sync"
	"testing"
)

func wholeSnapshot(m interface {
	ForgetCheckpoints()
	Checkpoint() *Checkpoint
}) []byte {
	m.ForgetCheckpoints()
	return m.Checkpoint().Snapshot()
}

func TestStagedSnapshotEqualsTheState(t *testing.T) {
	for _, ids := range []uint64{0, 1, 51, 52, 1000} {
		b := NewBroker()
		b.applied, b.dedupIDs = 1, 1000
		for i := range ids {
			name := string(rune(i))
			b.ids.insert(idSlot{HashProducer(name), i, second}, b.dedupIDs)
			b.producers.add(producerKey{producer: HashProducer(name)}, 1, i, 1, i, b.dedupIDs)
			b.batchers.add(producerKey{producer: HashProducer(name)}, 1, i, 1, i, b.dedupIDs)
		}
		snapshot := wholeSnapshot(b)
		s, err := StageBroker(SnapshotRecords(snapshot))
		if err != nil || len(s.ids.slots)+len(s.producers.known)+len(s.batchers.known) != 0 {
			t.Fatalf("%d ids: the first pass loads ids or producers: %v", ids, err)
		}
		if err := s.Complete(SnapshotRecords(snapshot)); err != nil || !bytes.Equal(wholeSnapshot(s), snapshot) {
			t.Errorf("%d ids: the state differs: %v", ids, err)
		}
		if s.producers.order.Len() != len(b.producers.known) || len(s.ids.slots) > len(b.ids.slots)*2 {
			t.Errorf("%d ids: %d ordered producers, %d slots", ids, s.producers.order.Len(), len(s.ids.slots))
		}
	}
}

func TestSuccessorSharesUnchangedTopics(t *testing.T) {
	old, later := NewCatalogue(), NewCatalogue()
	for i, c := range []*Catalogue{old, later} {
		c.applied, c.nextUID = 1, 3
		c.insert(&topicRecord{uid: 1, name: "same", settings: &published, partitions: 1})
		c.insert(&topicRecord{uid: 2, name: "changed", settings: &published, partitions: 1, generation: uint64(i)})
	}
	snapshot := wholeSnapshot(later)
	got, err := old.Successor(SnapshotRecords(snapshot), new(sync.Mutex))
	if err != nil || !bytes.Equal(wholeSnapshot(got), snapshot) {
		t.Fatalf("the state differs: %v", err)
	}
	if got.byName["same"] != old.byName["same"] {
		t.Error("an unchanged topic is copied")
	}
}
