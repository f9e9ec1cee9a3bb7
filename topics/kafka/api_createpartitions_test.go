package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.CreatePartitions] = example{versions: "0-3", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 3}}}
	}}
}

func TestCreatePartitionsChecksTheRequest(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		grow := func(times int, replicas ...[]int32) (codes []code) {
			want, req := kmsg.CreatePartitionsRequestTopic{Topic: "orders", Count: 4}, &kmsg.CreatePartitionsRequest{}
			for _, ids := range replicas {
				want.Assignment = append(want.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: ids})
			}
			for range times {
				req.Topics = append(req.Topics, want)
			}
			for _, t := range ask[*kmsg.CreatePartitionsResponse](c, req).Topics {
				codes = append(codes, t.ErrorCode)
			}
			return codes
		}
		r.equal("one name twice", grow(2), "[42]")
		r.equal("too few assigned", grow(1, []int32{1}), "[39]")
		r.equal("an unknown broker", grow(1, []int32{1}, []int32{7}), "[39]")
		r.equal("assigned", grow(1, []int32{1, 2, 3}, []int32{2, 3, 1}), "[0]")
		r.equal("topics", c.topics(metadataRequest(false, "orders")), "[orders:4]")
	})
}
