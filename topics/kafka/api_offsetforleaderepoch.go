package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.OffsetForLeaderEpoch] = api{
		oldest: 2, newest: 4, need: access.NeedRead,
		layout: layout{i32.since(3), structs(str, structs(i32, i32, i32))},
		handle: responds((*conn).offsetForLeaderEpoch),
	}
}

// offsetForLeaderEpoch answers a consumer that asks, after a change of leader, whether the records
// that it has read still exist. It concludes that they do not if its epoch ends below its position,
// or is unknown.
//
// Consumers read only committed records, which are never truncated. So every epoch ends at the
// partition's end, even one that the consumer has brought along from another cluster.
func (c *conn) offsetForLeaderEpoch(ctx context.Context, req *kmsg.OffsetForLeaderEpochRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	confirmed := c.confirmPartitions(ctx, func(yield func(string, int32)) {
		for _, want := range req.Topics {
			for _, p := range want.Partitions {
				yield(want.Topic, p.Partition)
			}
		}
	})
	for _, want := range req.Topics {
		t, denied := c.authorizedTopic(want.Topic)
		topic := kmsg.OffsetForLeaderEpochResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out := kmsg.OffsetForLeaderEpochResponseTopicPartition{Partition: p.Partition, LeaderEpoch: noEpoch, EndOffset: -1}
			led, err := c.confirmedPartition(t, p.Partition, p.CurrentLeaderEpoch, confirmed)
			if out.ErrorCode = c.code(cmp.Or(denied, err)); err == nil && p.LeaderEpoch != noEpoch {
				out.LeaderEpoch, out.EndOffset = min(p.LeaderEpoch, led.epoch), int64(led.Next)
			}
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}
