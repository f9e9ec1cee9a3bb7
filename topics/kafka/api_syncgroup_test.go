package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.SyncGroup] = example{versions: "0-5", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.SyncGroupRequest{Group: "g", MemberID: "m1", Generation: 1, ProtocolType: new(consumerProtocol), Protocol: new("range"),
			GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: "m1", MemberAssignment: []byte("assignment")}}}
	}}
}
