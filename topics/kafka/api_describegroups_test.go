package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeGroups] = example{versions: "0-5", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.DescribeGroupsRequest{Groups: []string{"g", "missing"}}
	}}
}
