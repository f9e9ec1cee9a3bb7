package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.OffsetCommit] = example{versions: "2-8", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.OffsetCommitRequest{Group: "g", MemberID: "m1", Generation: 1, RetentionTimeMillis: -1,
			Topics: []kmsg.OffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 2, LeaderEpoch: 1, Metadata: new("note")}}}}}
	}}
}
