package kafka

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
)

func init() {
	examples[kmsg.DescribeProducers] = example{versions: "0-0", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: "orders", Partitions: []int32{0}}}}
	}}
}

// KafkaProducers pretends that partition 0 of "orders" has two producers.
func (n *node) KafkaProducers(group uint64, wanted func(topics.Stream) bool) []topics.KafkaProducer {
	s := topics.Stream{UID: 1}
	return slices.DeleteFunc([]topics.KafkaProducer{{Stream: s, ID: 9, Epoch: 2, LastSequence: 40, HeardTS: 5000}, {Stream: s, ID: 7}},
		func(topics.KafkaProducer) bool { return n.Group(s) != group || !wanted(s) })
}

func TestDescribeProducers(t *testing.T) {
	serve(t, func(r *rig) {
		resp := ask[*kmsg.DescribeProducersResponse](r.dial(), &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
			{Topic: "orders", Partitions: []int32{0, 1, 2, 0}}, {Topic: "missing", Partitions: []int32{0}},
			{Topic: "a b", Partitions: []int32{0}}, {Topic: offsetsTopic.Name, Partitions: []int32{0}},
		}})
		var got []any
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				got = append(got, []int{int(p.ErrorCode), len(p.ActiveProducers)})
			}
		}
		r.equal("codes and producers", got, "[[0 2] [0 0] [3 0] [42 0] [3 0] [17 0] [0 0]]")
		r.equal("the second producer", show(resp.Topics[0].Partitions[0].ActiveProducers[1]),
			"{ProducerID:9 ProducerEpoch:2 LastSequence:40 LastTimestamp:5 CoordinatorEpoch:-1 CurrentTxnStartOffset:-1}")
	})
}
