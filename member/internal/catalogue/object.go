package catalogue

import (
	"encoding/binary"
	"hash/fnv"
	"slices"
	"strconv"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
)

// TopicObject is backend.Topics.TopicObject.
func (c *Copy) TopicObject(name string) (*v1alpha1.Topic, bool) {
	t, ok := c.Lookup(name)
	if !ok {
		return nil, false
	}
	return c.topicObject(t), true
}

func topicSpec(s v1alpha1.TopicSpec) topics.Spec {
	return topics.Spec{
		Partitions:      uint32(s.Partitions),
		Retention:       Retention(s.Retention),
		DedupWindowUS:   uint64(time.Duration(s.DedupWindow) / time.Microsecond),
		MaxMessageBytes: uint32(s.MaxMessageBytes),
		DeleteData:      s.DeletionPolicy == v1alpha1.DeletionDelete,
		Compaction:      compaction(s.Compaction),
	}
}

var policies = []v1alpha1.CompactionPolicy{topics.Compact: v1alpha1.Compact, topics.CompactAndExpire: v1alpha1.CompactAndExpire}

func compaction(c v1alpha1.Compaction) topics.Compaction {
	us := func(d v1alpha1.Duration) uint64 { return uint64(d.Duration().Microseconds()) }
	return topics.Compaction{
		Policy: topics.CompactionPolicy(max(slices.Index(policies, c.Policy), 0)), DirtyPercent: uint8(c.DirtyPercent),
		MinLagUS: us(c.MinLag), MaxLagUS: us(c.MaxLag), KeepTombstonesUS: us(c.KeepTombstones), IntervalUS: us(c.Interval),
	}
}

func compactionObject(c topics.Compaction) v1alpha1.Compaction {
	d := func(us uint64) v1alpha1.Duration { return v1alpha1.Duration(time.Duration(us) * time.Microsecond) }
	return v1alpha1.Compaction{
		Policy: policies[c.Policy], DirtyPercent: int(c.DirtyPercent),
		MinLag: d(c.MinLagUS), MaxLag: d(c.MaxLagUS), KeepTombstones: d(c.KeepTombstonesUS), Interval: d(c.IntervalUS),
	}
}

// Retention converts the limits of a manifest.
func Retention(r v1alpha1.Retention) topics.Retention {
	return topics.Retention{AgeUS: uint64(time.Duration(r.Age).Microseconds()), Bytes: uint64(r.Bytes), Messages: uint64(r.Messages)}
}

func retentionObject(r topics.Retention) v1alpha1.Retention {
	return v1alpha1.Retention{Age: v1alpha1.Duration(time.Duration(r.AgeUS) * time.Microsecond), Bytes: int64(r.Bytes), Messages: int64(r.Messages)}
}

func (c *Copy) topicObject(t topics.Topic) *v1alpha1.Topic {
	o := v1alpha1.NewTopic()
	o.Name, o.Namespace = t.Name, c.o.Cluster
	o.UID = strconv.FormatUint(t.UID, 10)
	o.Generation = int64(t.Generation)
	o.CreationTimestamp = v1alpha1.Time{Time: time.UnixMicro(int64(t.CreatedTS)).UTC()}
	for _, a := range t.Annotations {
		if o.Annotations == nil {
			o.Annotations = make(map[string]string)
		}
		o.Annotations[a.Key] = a.Value
	}
	o.Spec.Partitions = int(t.Spec.Partitions)
	o.Spec.DedupWindow = v1alpha1.Duration(time.Duration(t.Spec.DedupWindowUS) * time.Microsecond)
	o.Spec.MaxMessageBytes = int(t.Spec.MaxMessageBytes)
	o.Spec.DeletionPolicy = v1alpha1.DeletionRetain
	if t.Spec.DeleteData {
		o.Spec.DeletionPolicy = v1alpha1.DeletionDelete
	}
	o.Spec.Retention = retentionObject(t.Spec.Retention)
	o.Spec.Compaction = compactionObject(t.Spec.Compaction)
	o.Status.Retention = retentionObject(t.Spec.Limits(c.o.Retention)).Finite()
	o.ResourceVersion = topicVersion(&t)
	return o
}

// topicVersion returns a hash of everything in a topic that can change. The hash is the same on
// every node. It shows whether two versions differ, but not which one is newer. An increasing
// number cannot be used instead, because the catalogue does not record the log index at which a
// topic was changed.
func topicVersion(t *topics.Topic) string {
	h := fnv.New64a()
	put := func(s string) {
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(s))))
		h.Write([]byte(s))
	}
	h.Write(binary.BigEndian.AppendUint64(nil, t.UID))
	h.Write(binary.BigEndian.AppendUint64(nil, t.Generation))
	for _, a := range t.Annotations {
		put(a.Key)
		put(a.Value)
	}
	return strconv.FormatUint(h.Sum64(), 10)
}
