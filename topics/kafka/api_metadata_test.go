package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	examples[kmsg.Metadata] = example{versions: "0-13", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}, {Topic: new("bad name")}}}
	}}
}

func TestTheLeaderIsTheFirstReplica(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for leader, want := range []string{"[[1 2 3] [1 2]]", "[[1 2 3] [1 2]]", "[[2 3 1] [2 1]]", "[[3 1 2] [3 1 2]]"} {
			r.set(func(s *nodeState) { s.leader = leader })
			p := ask[*kmsg.MetadataResponse](c, metadataRequest(false, "orders")).Topics[0].Partitions[0]
			r.equal("Metadata", [][]int32{p.Replicas, p.ISR}, want)
			q := ask[*kmsg.DescribeTopicPartitionsResponse](c, sample(kmsg.DescribeTopicPartitions, 0)).Topics[0].Partitions[0]
			r.equal("DescribeTopicPartitions", [][]int32{q.Replicas, q.ISR}, want)
		}
	})
}

// The values for admin are those of Apache Kafka without an authorizer.
func TestMetadataListsAuthorizedOperations(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		for name, want := range map[string]string{
			access.Admin: "[8096 3576 3576]", "billing": "[5376 1336 1336]", "reader": "[5376 1288 1288]", "shop": "[5376 -2147483648 1336]",
		} {
			resp := ask[*kmsg.MetadataResponse](r.logIn(name), &kmsg.MetadataRequest{Version: 10, Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}, {Topic: new("shop")}},
				IncludeClusterAuthorizedOperations: true, IncludeTopicAuthorizedOperations: true})
			r.equal(name, []int32{resp.AuthorizedOperations, resp.Topics[0].AuthorizedOperations, resp.Topics[1].AuthorizedOperations}, want)
		}
	})
}

func TestMetadataListsEachUnknownTopicOnce(t *testing.T) {
	serve(t, func(r *rig) {
		req := &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true, Topics: []kmsg.MetadataRequestTopic{
			{Topic: new("missing")}, {Topic: new("missing")}, {TopicID: [16]byte{9}}, {TopicID: [16]byte{9}, Topic: new("")},
		}}
		r.equal("topics", show(ask[*kmsg.MetadataResponse](r.dial(), req).Topics),
			"[{ErrorCode:3 Topic:missing AuthorizedOperations:3576} {ErrorCode:100 TopicID:09000000000000000000000000000000 AuthorizedOperations:-2147483648}]")
	})
}
