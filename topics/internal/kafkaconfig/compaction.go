package kafkaconfig

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

// tuning is a field of spec.compaction that holds a setting while the topic is compacted. The setting
// always has an annotation too, from which v1alpha1.Topic.AsStored fills the field if it is 0.
type tuning struct {
	get   func(v1alpha1.Compaction) string
	clear func(*v1alpha1.Compaction)
}

func durationTuning(field func(*v1alpha1.Compaction) *v1alpha1.Duration, ifZero string) *tuning {
	return &tuning{
		get: func(c v1alpha1.Compaction) string {
			if d := *field(&c); d != 0 {
				return format(d.Duration().Milliseconds())
			}
			return ifZero
		},
		clear: func(c *v1alpha1.Compaction) { *field(c) = 0 },
	}
}

var (
	minLag         = durationTuning(func(c *v1alpha1.Compaction) *v1alpha1.Duration { return &c.MinLag }, "0")
	maxLag         = durationTuning(func(c *v1alpha1.Compaction) *v1alpha1.Duration { return &c.MaxLag }, never)
	keepTombstones = durationTuning(func(c *v1alpha1.Compaction) *v1alpha1.Duration { return &c.KeepTombstones }, "0")
	interval       = durationTuning(func(c *v1alpha1.Compaction) *v1alpha1.Duration { return &c.Interval }, "0")
	dirtyPercent   = &tuning{
		get: func(c v1alpha1.Compaction) string {
			ratio, _ := ratios.parse(strconv.FormatFloat(float64(c.DirtyPercent)/100, 'f', -1, 64))
			return ratio
		},
		clear: func(c *v1alpha1.Compaction) { c.DirtyPercent = 0 },
	}
)

// inSpec returns the value of t's field, and whether it differs from what the annotation or the
// default would give.
func (f *tuning) inSpec(t *v1alpha1.Topic) (value string, differs bool) {
	if !t.Spec.Compacted() {
		return "", false
	}
	stored := t.AsStored(nil)
	value = f.get(stored.Spec.Compaction)
	f.clear(&stored.Spec.Compaction)
	return value, value != f.get(stored.AsStored(nil).Spec.Compaction)
}

// policyOf returns the policy that a valid value of cleanup.policy asks for, or "" for none.
func policyOf(value string) v1alpha1.CompactionPolicy {
	switch list := split(value); {
	case !slices.Contains(list, "compact"):
		return ""
	case slices.Contains(list, "delete"):
		return v1alpha1.CompactAndExpire
	}
	return v1alpha1.Compact
}

// policyValue returns the value of cleanup.policy for a compacted topic, or "".
func policyValue(t *v1alpha1.Topic) string {
	switch t.Spec.Compaction.Policy {
	case v1alpha1.Compact:
		return "compact"
	case v1alpha1.CompactAndExpire:
		return "compact,delete"
	}
	return ""
}

// setPolicy gives t a policy, or removes its policy for "". As in Kafka, the other settings stay.
func setPolicy(t *v1alpha1.Topic, policy v1alpha1.CompactionPolicy) {
	if policy != "" {
		t.Spec.Compaction.Policy = policy
		return
	}
	if !t.Spec.Compacted() {
		return
	}
	for i := range settings {
		if s := &settings[i]; s.tuning != nil {
			if value, differs := s.tuning.inSpec(t); differs {
				s.annotate(t, value)
			}
		}
	}
	t.Spec.Compaction = v1alpha1.Compaction{Policy: v1alpha1.CompactionNone}
}

func unsupportedPolicy(value string, c Cluster) string {
	switch {
	case value == "":
		return "to keep all records, use cleanup.policy=delete and retention.ms=-1"
	case policyOf(value) != "" && c.Level < topics.CompactionLevel:
		return fmt.Sprintf(`compaction needs feature level %d, but the cluster is at level %d: upgrade all nodes, then run "wiberctl rollout finish"`, topics.CompactionLevel, c.Level)
	}
	return ""
}

// CheckConflicts returns an error if settings of t that are valid alone contradict each other.
func CheckConflicts(t *v1alpha1.Topic) error {
	lag := func(name string, preset int64) int64 {
		s, _ := Find(name)
		if value, ok := s.Own(t, Cluster{}); ok {
			return number(value)
		}
		return preset
	}
	if least, most := lag(minCompactionLag, 0), lag(maxCompactionLag, math.MaxInt64); least > most {
		return fmt.Errorf("%s (%d) must not be greater than %s (%d)", minCompactionLag, least, maxCompactionLag, most)
	}
	if t.Spec.Compacted() && t.Spec.Retention.Messages > 0 {
		return fmt.Errorf("topic %s has retention.messages, which a compacted topic does not support; remove it with wiberctl edit topic", t.Name)
	}
	return nil
}
