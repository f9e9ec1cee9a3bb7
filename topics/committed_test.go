package topics

import "testing"

func TestGroupWithAnEmptyNameNeedsKafkaLevel(t *testing.T) {
	b := NewBroker()
	r := NewGroupChange(GroupChange{Offsets: committed(0, StoredOffset(-1))})
	for i, x := range []struct {
		level Level
		want  Code
	}{{KafkaLevel - 1, Malformed}, {KafkaLevel, OK}} {
		n := uint64(i + 1)
		c := Command{Kind: r.Kind, Body: r.Body, Session: ForwardingSession{RaftID: 1, Start: 1}, Sequence: n, Stamp: Stamp{TS: n}}
		outcomes, err := b.Apply(Entry{Index: n, Term: 1, Data: AppendCommand(beginEntry(nil, x.level, 0), c)})
		if err != nil || outcomes[0].Code != x.want {
			t.Fatalf("level %d: %+v, %v", x.level, outcomes, err)
		}
	}
	restored := NewBroker()
	if err := restored.Restore(SnapshotRecords(b.Checkpoint().Snapshot())); err != nil {
		t.Fatal(err)
	}
	if got := restored.Committed(""); len(got) != 1 || got[0].ClientOffset() != -1 {
		t.Errorf("restored %+v", got)
	}
}
