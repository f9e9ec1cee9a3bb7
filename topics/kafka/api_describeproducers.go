package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.DescribeProducers] = api{
		oldest: 0, newest: 0, need: access.NeedRead,
		layout: layout{structs(str, array(i32))},
		handle: responds((*conn).describeProducers),
	}
}

// producerLister is an optional part of a Backend. Without it, partitions have no producers.
type producerLister interface {
	// KafkaProducers is topics.Broker.KafkaProducers for the shard with this raft group.
	KafkaProducers(group uint64, wanted func(topics.Stream) bool) []topics.KafkaProducer
}

// producerBytes is the memory of one producer in a response.
const producerBytes = 256

// describeProducers lists the idempotent producers of partitions. Like in Kafka, any replica answers,
// but only the leader is certain to be up to date.
func (c *conn) describeProducers(ctx context.Context, req *kmsg.DescribeProducersRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	wanted := map[topics.Stream]*kmsg.DescribeProducersResponseTopicPartition{}
	var groups []uint64
	for _, want := range req.Topics {
		t, refusal := c.authorizedTopic(want.Topic)
		if badName := wire.CheckTopicName(want.Topic); refusal == nil && badName != nil {
			refusal = badName
		}
		outs := make([]kmsg.DescribeProducersResponseTopicPartition, len(want.Partitions))
		for i, number := range want.Partitions {
			stream, err := partition(t, number)
			if err == nil && wanted[stream] != nil {
				err = errRepeated
			}
			outs[i].Partition = number
			if outs[i].ErrorCode, outs[i].ErrorMessage = c.problem(cmp.Or(refusal, err)); err == nil && t != offsetsTopic {
				wanted[stream], groups = &outs[i], append(groups, c.raftGroup(stream))
			}
		}
		resp.Topics = append(resp.Topics, kmsg.DescribeProducersResponseTopic{Topic: want.Topic, Partitions: outs})
	}
	lister, ok := c.backend.(producerLister)
	if !ok {
		return resp
	}
	slices.Sort(groups)
	count := len(wanted)
	for _, group := range slices.Compact(groups) {
		producers := lister.KafkaProducers(group, func(s topics.Stream) bool { return wanted[s] != nil })
		if count += len(producers); c.reserve(ctx, count*producerBytes) != nil {
			return nil
		}
		slices.SortFunc(producers, func(a, b topics.KafkaProducer) int { return cmp.Compare(a.ID, b.ID) })
		for _, p := range producers {
			out := wanted[p.Stream]
			out.ActiveProducers = append(out.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
				ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: p.LastSequence, LastTimestamp: int64(p.HeardTS / 1000),
				CoordinatorEpoch: -1, CurrentTxnStartOffset: -1,
			})
		}
	}
	return resp
}
