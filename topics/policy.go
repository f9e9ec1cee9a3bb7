package topics

// CompactionPolicy says whether a topic keeps only the newest message of each key.
type CompactionPolicy uint8

// The policies. Their numbers are part of the entry format.
const (
	NoCompaction     CompactionPolicy = 0
	Compact          CompactionPolicy = 1 // no retention applies
	CompactAndExpire CompactionPolicy = 2 // the topic's own retention applies too
)

// Compaction has the settings of a compacted topic. It needs CompactionLevel. All fields are 0 for
// other topics. The values are the effective ones: 0 never stands for a default.
type Compaction struct {
	Policy CompactionPolicy
	// MinLagUS is how long a message is kept even if it was replaced. MaxLagUS is the age of an
	// uncleaned message at which a pass is due, or 0 if there is no such limit.
	MinLagUS, MaxLagUS uint64
	// KeepTombstonesUS is how long a tombstone is kept after it was first copied.
	KeepTombstonesUS uint64
	// A pass is due when uncleaned batches are DirtyPercent of the partition, and are either large
	// or older than IntervalUS.
	IntervalUS   uint64
	DirtyPercent uint8
}

// Compacted reports whether the topic has a compaction policy.
func (s Spec) Compacted() bool { return s.Compaction.Policy != NoCompaction }

// Limits returns the retention that applies to the topic in a cluster with these defaults. The
// defaults never apply to a compacted topic, whose messages are the state of an application.
func (s Spec) Limits(defaults Retention) Retention {
	switch s.Compaction.Policy {
	case Compact:
		return Retention{}
	case CompactAndExpire:
		return Retention{AgeUS: s.AgeUS, Bytes: s.Bytes}
	}
	return s.Retention.Or(defaults)
}

func (c *Compaction) fields(x *coder) {
	if x.u8((*uint8)(&c.Policy)); c.Policy == NoCompaction {
		return
	}
	x.u64(&c.MinLagUS, &c.MaxLagUS, &c.KeepTombstonesUS, &c.IntervalUS)
	x.u8(&c.DirtyPercent)
	if c.Policy > CompactAndExpire || c.DirtyPercent > 100 {
		x.fail()
	}
}
