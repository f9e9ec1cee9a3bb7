package v1alpha1

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestCompactionAsStored(t *testing.T) {
	topic := func(c Compaction, settings ...string) *Topic {
		t := NewTopic()
		t.Spec.Compaction = c
		for _, s := range settings {
			name, value, _ := strings.Cut(s, "=")
			if t.Annotations == nil {
				t.Annotations = map[string]string{}
			}
			t.Annotations[AnnotationKafkaPrefix+name] = value
		}
		return t
	}
	var omitted Compaction
	compact := Compaction{Policy: Compact}
	tuned := topic(Compaction{Policy: CompactAndExpire, DirtyPercent: 10}, "cleanup.policy=delete,compact").AsStored(nil)
	for _, c := range []struct {
		name        string
		old, new    *Topic
		want        string
		annotations int
	}{
		{"defaults", nil, topic(compact), "{Compact 0s 0s 24h 50 1h}", 0},
		{"omitted", tuned, topic(omitted), "{CompactAndExpire 0s 0s 24h 10 1h}", 1},
		{"replaced", tuned, topic(compact), "{Compact 0s 0s 24h 50 1h}", 0},
		{"removed", tuned, topic(Compaction{Policy: CompactionNone, DirtyPercent: 10}), "{ 0s 0s 0s 0 0s}", 0},
		{"earlier settings", topic(omitted, "min.compaction.lag.ms=2000", "max.compaction.lag.ms=3000", "delete.retention.ms=0", "min.cleanable.dirty.ratio=0.015", "segment.ms=5000"),
			topic(Compaction{Policy: Compact, Interval: 7e9}), "{Compact 2s 3s 1ms 2 7s}", 5},
		{"largest settings", nil, topic(compact, "max.compaction.lag.ms=9223372036854775807", "segment.ms=9223372036854775807"), fmt.Sprint("{Compact 0s 0s 24h 50 ", MaxRetentionAge, "}"), 2},
		{"invalid settings", nil, topic(compact, "segment.ms=NaN", "delete.retention.ms=-1", "min.cleanable.dirty.ratio=2"), "{Compact 0s 0s 24h 50 1h}", 3},
	} {
		stored := c.new.AsStored(c.old)
		if got := fmt.Sprint(stored.Spec.Compaction); got != c.want || len(stored.Annotations) != c.annotations || len(stored.Spec.Validate()) > 0 {
			t.Errorf("%s: got %s, want %s; annotations %v; errors %v", c.name, got, c.want, stored.Annotations, stored.Spec.Validate())
		}
	}
}

func TestInvalidCompactionIsRefused(t *testing.T) {
	for field, spec := range map[string]TopicSpec{
		"compaction.policy":         {Compaction: Compaction{Interval: 1e9}},
		"compaction.minLag":         {Compaction: Compaction{Policy: Compact, MinLag: -1e9}},
		"compaction.maxLag":         {Compaction: Compaction{Policy: Compact, MinLag: 2e9, MaxLag: 1e9}},
		"compaction.keepTombstones": {Compaction: Compaction{Policy: Compact, KeepTombstones: 1}},
		"compaction.dirtyPercent":   {Compaction: Compaction{Policy: Compact, DirtyPercent: 101}},
		"compaction.interval":       {Compaction: Compaction{Policy: Compact, Interval: Forever}},
		"retention.messages":        {Compaction: Compaction{Policy: CompactAndExpire}, Retention: Retention{Messages: 1}},
	} {
		s := DefaultTopicSpec()
		s.Compaction, s.Retention = spec.Compaction, spec.Retention
		if errs := s.Validate(); len(errs) != 1 || errs[0].Field != "spec."+field {
			t.Errorf("%s: %v", field, errs)
		}
	}
}

// Released nodes and controllers refuse the field.
func TestCompactionIsOmittedUnlessSet(t *testing.T) {
	if b, err := json.Marshal(NewTopic().AsStored(nil)); err != nil || strings.Contains(string(b), "compaction") {
		t.Errorf("%s, %v", b, err)
	}
}
