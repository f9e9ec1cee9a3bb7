package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.LeaveGroup] = example{versions: "0-5", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.LeaveGroupRequest{Group: "g", MemberID: "m1", Members: []kmsg.LeaveGroupRequestMember{{MemberID: "m1"}}}
	}}
}
