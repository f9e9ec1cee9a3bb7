package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.JoinGroup] = example{versions: "0-7", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.JoinGroupRequest{Group: "g", MemberID: "m1", SessionTimeoutMillis: 10_000, RebalanceTimeoutMillis: 10_000, ProtocolType: consumerProtocol,
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: []byte("subscription")}}}
	}}
}
