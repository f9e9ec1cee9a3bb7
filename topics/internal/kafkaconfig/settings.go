package kafkaconfig

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

const (
	minInsyncReplicas = "min.insync.replicas"
	cleanupPolicy     = "cleanup.policy"
	maxCompactionLag  = "max.compaction.lag.ms"
	minCompactionLag  = "min.compaction.lag.ms"
	timestampAfter    = "message.timestamp.after.max.ms"
	timestampBefore   = "message.timestamp.before.max.ms"

	never = "9223372036854775807"

	noCompression = "Has no effect: batches keep the compression that their producers have chosen."
	noFlush       = "Has no effect: every record is synced to disk before it is acknowledged."
	noQuotas      = "Has no effect: Wiber has no replication quotas."
	noSegments    = "Has no effect: all topics share the log files of a node, and records expire independently of them."
	noTiers       = "Has no effect: Wiber has no tiered storage."
)

// settings has the topic settings of Kafka 4.4, sorted by name.
var settings = []Setting{
	{Name: cleanupPolicy, Broker: "log.cleanup.policy", values: policies, preset: "delete",
		Doc:         "How old records are removed. delete applies the retention limits, and compact keeps the newest record of each key.",
		unsupported: unsupportedPolicy},
	{Name: "compression.gzip.level", Broker: "compression.gzip.level", values: gzipLevels, preset: "-1", Doc: noCompression},
	{Name: "compression.lz4.level", Broker: "compression.lz4.level", values: integers(Int, 1, 17), preset: "9", Doc: noCompression},
	{Name: "compression.type", Broker: "compression.type", values: oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"), preset: "producer", Doc: noCompression},
	{Name: "compression.zstd.level", Broker: "compression.zstd.level", values: integers(Int, -131072, 22), preset: "3", Doc: noCompression},
	{Name: "delete.retention.ms", Broker: "log.cleaner.delete.retention.ms", values: longFrom(0), preset: "86400000", tuning: keepTombstones,
		Doc: "How long a compacted topic keeps a tombstone after it was first cleaned."},
	{Name: "errors.deadletterqueue.group.enable", values: booleans, preset: "false",
		Doc: "Has no effect: Wiber has no share groups."},
	{Name: "file.delete.delay.ms", Broker: "log.segment.delete.delay.ms", values: longFrom(0), preset: "60000", Doc: noSegments},
	{Name: "flush.messages", Broker: "log.flush.interval.messages", values: longFrom(1), preset: never, Doc: noFlush},
	{Name: "flush.ms", Broker: "log.flush.interval.ms", values: longFrom(0), preset: never, Doc: noFlush},
	{Name: "follower.replication.throttled.replicas", values: replicas, Doc: noQuotas},
	{Name: "index.interval.bytes", Broker: "log.index.interval.bytes", values: intFrom(0), preset: "4096", Doc: noSegments},
	{Name: "leader.replication.throttled.replicas", values: replicas, Doc: noQuotas},
	{Name: "local.retention.bytes", Broker: "log.local.retention.bytes", values: longFrom(-2), preset: "-2", Doc: noTiers},
	{Name: "local.retention.ms", Broker: "log.local.retention.ms", values: longFrom(-2), preset: "-2", Doc: noTiers},
	{Name: maxCompactionLag, Broker: "log.cleaner.max.compaction.lag.ms", values: longFrom(1), preset: never, tuning: maxLag,
		Doc: "The age of an uncleaned record at which its partition is cleaned, whatever the dirty ratio is."},
	{Name: "max.decompressed.message.bytes", Broker: "max.decompressed.message.bytes", values: intFrom(1), preset: "2147483639",
		Doc:         "The size limit for a record in a compressed batch. Wiber's own limit is 16 MiB, and lower ones are not supported.",
		unsupported: belowRecordLimit},
	{Name: "max.message.bytes", Broker: "message.max.bytes", values: intFrom(0),
		Doc:   "The size limit for a record, counting its key, value and headers. Values above 16 MiB act as 16 MiB.",
		field: &maxMessageBytes},
	{Name: timestampAfter, Broker: "log.message.timestamp.after.max.ms", values: longFrom(0), preset: never,
		Doc: "A record is refused if its timestamp is more than this far in the future."},
	{Name: timestampBefore, Broker: "log.message.timestamp.before.max.ms", values: longFrom(0), preset: never,
		Doc: "A record is refused if its timestamp is more than this far in the past."},
	{Name: "message.timestamp.type", Broker: "log.message.timestamp.type", values: oneOf("CreateTime", "LogAppendTime"), preset: "CreateTime",
		Doc:         "Who sets the timestamp of a record. Only CreateTime is supported, which means the producer.",
		unsupported: only("CreateTime", "records keep the timestamps of their producers")},
	{Name: "min.cleanable.dirty.ratio", Broker: "log.cleaner.min.cleanable.ratio", values: ratios, preset: "0.5", tuning: dirtyPercent,
		Doc: "The share of a partition that must be uncleaned before it is cleaned, rounded to a percentage from 1 to 100."},
	{Name: minCompactionLag, Broker: "log.cleaner.min.compaction.lag.ms", values: longFrom(0), preset: "0", tuning: minLag,
		Doc: "How long a compacted topic keeps a record even if it was replaced."},
	{Name: minInsyncReplicas, Broker: "min.insync.replicas", values: intFrom(1),
		Doc:         "How many nodes must have a record before it is acknowledged. Wiber always waits for a majority; more is not supported.",
		unsupported: aboveMajority},
	{Name: "preallocate", Broker: "log.preallocate", values: booleans, preset: "false", Doc: noSegments},
	{Name: "remote.copy.lag.bytes", Broker: "log.remote.copy.lag.bytes", values: longFrom(-1), preset: "-1", Doc: noTiers},
	{Name: "remote.copy.lag.ms", Broker: "log.remote.copy.lag.ms", values: longFrom(-1), preset: "0", Doc: noTiers},
	{Name: "remote.log.copy.disable", values: booleans, preset: "false", Doc: noTiers},
	{Name: "remote.log.delete.on.disable", values: booleans, preset: "false", Doc: noTiers},
	{Name: "remote.storage.enable", values: booleans, preset: "false",
		Doc:         "Whether old records move to remote storage. Only false is supported.",
		unsupported: only("false", "Wiber has no tiered storage")},
	{Name: "retention.bytes", Broker: "log.retention.bytes", values: longFrom(math.MinInt64),
		Doc:   "The size above which a partition loses its oldest records. A negative value means no limit.",
		field: &retentionBytes},
	{Name: "retention.ms", Broker: "log.retention.ms", values: longFrom(-1),
		Doc:   "How long records are kept after Wiber has stored them, at least one second. -1 means no limit.",
		field: &retentionMS},
	{Name: "segment.bytes", Broker: "log.segment.bytes", values: intFrom(1 << 20), preset: "1073741824", Doc: noSegments},
	{Name: "segment.index.bytes", Broker: "log.index.size.max.bytes", values: intFrom(4), preset: "10485760", Doc: noSegments},
	{Name: "segment.jitter.ms", Broker: "log.roll.jitter.ms", values: longFrom(0), preset: "0", Doc: noSegments},
	{Name: "segment.ms", Broker: "log.roll.ms", values: longFrom(1), preset: "604800000", tuning: interval,
		Doc: "In a compacted topic, how long less than 8 MiB of uncleaned records wait. It has no effect in other topics."},
	{Name: "unclean.leader.election.enable", Broker: "unclean.leader.election.enable", values: booleans, preset: "false",
		Doc: "Has no effect: a node that lacks acknowledged records is never elected."},
}

func only(supported, reason string) func(string, Cluster) string {
	return func(value string, _ Cluster) string {
		if value == supported {
			return ""
		}
		return reason
	}
}

func aboveMajority(value string, c Cluster) string {
	if number(value) <= c.majority() {
		return ""
	}
	return fmt.Sprintf("a record is acknowledged when a majority has it, which is %d of %d nodes", c.majority(), c.Nodes)
}

func belowRecordLimit(value string, _ Cluster) string {
	if number(value) >= v1alpha1.MaxMessageBytes {
		return ""
	}
	return fmt.Sprintf("it must be at least %d; use max.message.bytes for a lower limit", v1alpha1.MaxMessageBytes)
}

var maxMessageBytes = field{
	get: func(s *v1alpha1.TopicSpec) int64 {
		if s.MaxMessageBytes == v1alpha1.DefaultMaxMessageBytes {
			return 0
		}
		return int64(s.MaxMessageBytes)
	},
	set: func(s *v1alpha1.TopicSpec, n int64) {
		s.MaxMessageBytes = int(min(max(n, 1), v1alpha1.MaxMessageBytes))
	},
	unset:  func(s *v1alpha1.TopicSpec) { s.MaxMessageBytes = v1alpha1.DefaultMaxMessageBytes },
	preset: v1alpha1.DefaultMaxMessageBytes,
}

var retentionBytes = field{
	get:    func(s *v1alpha1.TopicSpec) int64 { return s.Retention.Bytes },
	set:    func(s *v1alpha1.TopicSpec, n int64) { s.Retention.Bytes = max(cmp.Or(n, 1), v1alpha1.NoLimit) },
	unset:  func(s *v1alpha1.TopicSpec) { s.Retention.Bytes = 0 },
	preset: v1alpha1.NoLimit,
}

var retentionMS = field{
	get: func(s *v1alpha1.TopicSpec) int64 {
		if s.Retention.Age == v1alpha1.Forever {
			return v1alpha1.NoLimit
		}
		return s.Retention.Age.Duration().Milliseconds()
	},
	set: func(s *v1alpha1.TopicSpec, ms int64) {
		if ms >= 0 && ms <= v1alpha1.MaxRetentionAge.Duration().Milliseconds() {
			s.Retention.Age = max(v1alpha1.Duration(time.Duration(ms)*time.Millisecond), v1alpha1.MinRetentionAge)
			return
		}
		// Kafka clients can neither see nor change the limit on the number of messages. The
		// cluster's default for it would remove records that they believe to be kept.
		s.Retention.Age, s.Retention.Messages = v1alpha1.Forever, cmp.Or(s.Retention.Messages, v1alpha1.NoLimit)
	},
	unset:  func(s *v1alpha1.TopicSpec) { s.Retention.Age = 0 },
	preset: v1alpha1.NoLimit,
}
