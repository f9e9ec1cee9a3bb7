package kafka

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ElectLeaders] = example{versions: "0-2", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "orders", Partitions: []int32{1, 7}}}}
	}}
}

func TestElectLeaders(t *testing.T) {
	serve(t, func(r *rig) {
		c, named := r.dial(), sample(kmsg.ElectLeaders, 2).(*kmsg.ElectLeadersRequest).Topics
		for _, x := range []struct {
			leader int
			kind   int8
			topics []kmsg.ElectLeadersRequestTopic
			want   string
		}{
			{2, preferredElection, named, "0 orders 1:84 7:3"},
			{2, uncleanElection, named, "0 orders 1:84 7:3"},
			{2, 5, named, "42 orders 1:42 7:42"},
			{2, preferredElection, nil, "0 orders __consumer_offsets"},
			{0, preferredElection, nil, "0 orders 0:80 1:80 __consumer_offsets 0:80"},
			{0, uncleanElection, named, "0 orders 1:83 7:3"},
		} {
			r.set(func(s *nodeState) { s.leader = x.leader })
			resp := ask[*kmsg.ElectLeadersResponse](c, &kmsg.ElectLeadersRequest{ElectionType: x.kind, Topics: x.topics})
			got := fmt.Sprint(resp.ErrorCode)
			for _, t := range resp.Topics {
				got += " " + t.Topic
				for _, p := range t.Partitions {
					got += fmt.Sprintf(" %d:%d", p.Partition, p.ErrorCode)
				}
			}
			r.equal("codes", got, x.want)
		}
	})
}
