package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ConsumerGroupHeartbeat] = example{versions: "0-1", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "m1", SubscribedTopicNames: []string{"orders"}}
	}}
}
