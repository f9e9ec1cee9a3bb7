package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.Heartbeat] = example{versions: "0-4", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.HeartbeatRequest{Group: "g", MemberID: "m1", Generation: 1}
	}}
}
