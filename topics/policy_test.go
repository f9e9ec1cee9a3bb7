package topics

import (
	"slices"
	"testing"
)

var compactedSpec = Spec{Partitions: 1, MaxMessageBytes: 1 << 20,
	Compaction: Compaction{Policy: CompactAndExpire, MinLagUS: 1, MaxLagUS: 2, KeepTombstonesUS: 3, IntervalUS: 4, DirtyPercent: 5}}

func catalogueAt(t *testing.T, level Level) *leadingCatalogue {
	c := newLeadingCatalogue(t)
	c.mayRaise = true
	c.write(NewForm(Form{ClusterInfo: ClusterInfo{Shards: 1}}), NewRaise(Raise{Level: level}))
	return c
}

func TestGoldenCompactionEntry(t *testing.T) {
	data := beginEntry(nil, CompactionLevel, 1_234_567)
	for i, change := range []TopicChange{{Name: "state", Spec: compactedSpec}, {Name: "state", Spec: DefaultSpec, RemoveCompaction: true}} {
		n := uint64(i + 1)
		data = AppendCommand(data, Command{Kind: KindPut, Session: ForwardingSession{3, 7}, Sequence: n,
			Stamp: Stamp{TS: 1795341600000000 + n, Eps: 5, Lamport: 100 + n}, Body: NewPut(change).Body})
	}
	golden(t, "entry-policy.hex", data, "a level never changes: put the new format behind the next one")
}

// Earlier programs find extra bytes in such a command.
func TestPolicyIsMalformedBelowCompactionLevel(t *testing.T) {
	c := catalogueAt(t, CompactionLevel-1)
	_, codes := c.write(NewCreate(TopicChange{Name: "a", Spec: compactedSpec}), NewPut(TopicChange{Name: "a", Spec: DefaultSpec, RemoveCompaction: true}))
	if !slices.Equal(codes, []Code{Malformed, Malformed}) || c.cat.Len() != 0 {
		t.Errorf("codes %v, %d topics", codes, c.cat.Len())
	}
}

func TestPolicyStaysUntilItIsRemoved(t *testing.T) {
	c := catalogueAt(t, CompactionLevel)
	for _, step := range []struct {
		change TopicChange
		want   Compaction
		waits  bool // for the shards
	}{
		{TopicChange{Spec: DefaultSpec}, Compaction{}, false},
		{TopicChange{Spec: Spec{Partitions: 1, DedupWindowUS: 600e6, Compaction: compactedSpec.Compaction}}, compactedSpec.Compaction, true},
		{TopicChange{Spec: DefaultSpec}, compactedSpec.Compaction, true},
		{TopicChange{Spec: DefaultSpec, RemoveCompaction: true}, Compaction{}, true},
	} {
		step.change.Name = "a"
		c.write(NewPut(step.change))
		c.cat.ForgetCheckpoints()
		restored := NewCatalogue()
		if err := restored.Restore(SnapshotRecords(c.cat.Checkpoint().Snapshot())); err != nil {
			t.Fatal(err)
		}
		got, _ := restored.Lookup("a")
		if waits := restored.byName["a"].pending != 0; got.Spec.Compaction != step.want || waits != step.waits {
			t.Errorf("after %+v: %+v, waits for shards: %v", step.change, got.Spec.Compaction, waits)
		}
	}
}

func TestDefaultRetentionNeverAppliesToACompactedTopic(t *testing.T) {
	defaults := Retention{AgeUS: 1, Bytes: 2, Messages: 3}
	for policy, want := range map[CompactionPolicy]Retention{NoCompaction: {7, 2, 9}, Compact: {}, CompactAndExpire: {AgeUS: 7}} {
		c := catalogueAt(t, CompactionLevel)
		c.write(NewPut(TopicChange{Name: "a", Spec: Spec{Partitions: 1, Retention: Retention{AgeUS: 7, Messages: 9}, Compaction: Compaction{Policy: policy}}}))
		x := NewExpiry(nil, &Leader{o: LeaderOptions{View: c.cat}}, defaults)
		if got := x.keep(stream(1, 0)); got != want {
			t.Errorf("policy %d: the limits are %+v, want %+v", policy, got, want)
		}
	}
}
