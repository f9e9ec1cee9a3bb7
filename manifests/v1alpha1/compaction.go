package v1alpha1

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"
)

// Compaction is a policy and its settings. With a policy, every message needs a key, and a null value
// deletes its key.
//
// A change of the topic that omits Compaction keeps it, because earlier programs do not know it. To
// remove it, use CompactionNone. A setting that is 0 takes its value from the annotation of the
// Kafka setting with the same meaning, or else has its default; see Topic.AsStored.
type Compaction struct {
	// Policy is Compact, with which no retention applies, or CompactAndExpire, with which the topic's
	// own retention applies too. None removes the policy.
	Policy CompactionPolicy `json:"policy"`
	// MinLag is how long a message is kept even if it was replaced.
	MinLag Duration `json:"minLag,omitempty"`
	// MaxLag is the age of an uncleaned message at which its partition is cleaned, whatever
	// DirtyPercent is. By default there is no such limit. The newest batch is never cleaned.
	MaxLag Duration `json:"maxLag,omitempty" written:"positive"`
	// KeepTombstones is how long a null value is kept after it was first cleaned. The default is 24h.
	KeepTombstones Duration `json:"keepTombstones,omitempty" written:"positive"`
	// DirtyPercent is the share of a partition's bytes that must be uncleaned before it is cleaned.
	// The default is 50.
	DirtyPercent int `json:"dirtyPercent,omitempty" written:"positive"`
	// Interval is how long less than 8 MiB of uncleaned messages wait. The default is 1h.
	Interval Duration `json:"interval,omitempty" written:"positive"`
}

// CompactionPolicy says whether a topic is compacted, and whether its messages also expire.
type CompactionPolicy string

// The compaction policies. The cluster's default retention never applies to a compacted topic.
const (
	// Compact keeps the newest message of each key for ever. No retention applies.
	Compact CompactionPolicy = "Compact"
	// CompactAndExpire also applies the topic's own limits on age and bytes.
	CompactAndExpire CompactionPolicy = "CompactAndExpire"
	// CompactionNone removes a topic's policy. A stored topic never has it.
	CompactionNone CompactionPolicy = "None"
)

const (
	defaultKeepTombstones = Duration(24 * time.Hour)
	defaultDirtyPercent   = 50
	defaultInterval       = Duration(time.Hour)

	// shortestLag is the unit of Kafka's settings.
	shortestLag = Duration(time.Millisecond)
)

// Compacted reports whether the spec has the policy Compact or CompactAndExpire.
func (s *TopicSpec) Compacted() bool {
	return s.Compaction.Policy == Compact || s.Compaction.Policy == CompactAndExpire
}

// Limits returns the retention that applies to the topic in a cluster with these defaults.
func (s *TopicSpec) Limits(defaults Retention) Retention {
	switch s.Compaction.Policy {
	case Compact:
		return Retention{}
	case CompactAndExpire:
		return Retention{Age: s.Retention.Age, Bytes: s.Retention.Bytes}
	}
	return s.Retention.Or(defaults)
}

// AsStored returns a copy of t with the annotations and the compaction settings that are stored when
// t replaces the topic old. For a new topic, old is nil.
func (t *Topic) AsStored(old *Topic) *Topic {
	after := t.WithStoredAnnotations(old)
	switch c := &after.Spec.Compaction; {
	case after.Spec.Compacted():
		c.complete(after.Annotations)
	case c.Policy == "" && old != nil:
		*c = old.Spec.Compaction
	default:
		*c = Compaction{}
	}
	// Kafka's policy may have an annotation with the order of its items, which must not outlast it.
	const kafkaPolicy = AnnotationKafkaPrefix + "cleanup.policy"
	if old != nil && old.Spec.Compaction.Policy == CompactAndExpire && after.Spec.Compaction.Policy != CompactAndExpire &&
		strings.Contains(after.Annotations[kafkaPolicy], "compact") {
		delete(after.Annotations, kafkaPolicy)
	}
	return after
}

// complete gives each setting that is 0 the closest value to its annotation, or else its default.
func (c *Compaction) complete(annotations map[string]string) {
	number := func(setting string) (float64, bool) {
		n, err := strconv.ParseFloat(strings.TrimSpace(annotations[AnnotationKafkaPrefix+setting]), 64)
		return n, err == nil && n >= 0
	}
	duration := func(setting string, least, preset Duration) Duration {
		ms, ok := number(setting)
		if !ok {
			return preset
		}
		return max(Duration(min(ms, float64(MaxRetentionAge/shortestLag)))*shortestLag, least)
	}
	c.MinLag = cmp.Or(c.MinLag, duration("min.compaction.lag.ms", 0, 0))
	if lag := duration("max.compaction.lag.ms", shortestLag, 0); lag < MaxRetentionAge {
		c.MaxLag = cmp.Or(c.MaxLag, lag)
	}
	c.KeepTombstones = cmp.Or(c.KeepTombstones, duration("delete.retention.ms", shortestLag, defaultKeepTombstones))
	c.Interval = cmp.Or(c.Interval, duration("segment.ms", shortestLag, defaultInterval))
	if ratio, ok := number("min.cleanable.dirty.ratio"); ok && ratio <= 1 {
		c.DirtyPercent = cmp.Or(c.DirtyPercent, max(int(math.Round(ratio*100)), 1))
	}
	c.DirtyPercent = cmp.Or(c.DirtyPercent, defaultDirtyPercent)
}

func (s *TopicSpec) validateCompaction(errs *FieldErrors) {
	c := s.Compaction
	if c == (Compaction{}) {
		return
	}
	oneOf(errs, "spec.compaction.policy", c.Policy, Compact, CompactAndExpire, CompactionNone)
	duration := func(field string, d Duration) {
		if d != 0 {
			inRange(errs, "spec.compaction."+field, d, shortestLag, MaxRetentionAge)
		}
	}
	duration("minLag", c.MinLag)
	duration("maxLag", c.MaxLag)
	duration("keepTombstones", c.KeepTombstones)
	duration("interval", c.Interval)
	if c.DirtyPercent != 0 {
		inRange(errs, "spec.compaction.dirtyPercent", c.DirtyPercent, 1, 100)
	}
	if c.MaxLag > 0 && c.MaxLag < c.MinLag {
		errs.add("spec.compaction.maxLag", "is %v, but must not be less than minLag, which is %v", c.MaxLag, c.MinLag)
	}
	if s.Compacted() && s.Retention.Messages > 0 {
		errs.add("spec.retention.messages", "is not supported for a compacted topic, whose offsets have gaps; remove it")
	}
}
