package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ListPartitionReassignments] = example{versions: "0-0", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ListPartitionReassignmentsRequest{Topics: []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: "orders", Partitions: []int32{1}}}}
	}}
}

func TestScalingIsAReassignment(t *testing.T) {
	scaling := func(o *Options) {
		o.Backend = brokerList{o.Backend, []Broker{{ID: 1, Up: true}, {ID: 2, Leaving: true}, {ID: 4, Joining: true}}}
	}
	serveWith(t, scaling, func(r *rig) {
		r.allow(testRules)
		req := sample(kmsg.ListPartitionReassignments, 0)
		r.equal("reader", r.logIn("reader").answer(req), "{Topics:[{Topic:orders Partitions:[{Partition:1 Replicas:[1 2 4] AddingReplicas:[4] RemovingReplicas:[2]}]}]}")
		r.equal("without permission", r.logIn("shop").answer(req), "{}")
	})
}
