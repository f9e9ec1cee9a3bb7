package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DescribeCluster] = example{versions: "0-0", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.DescribeClusterRequest{}
	}}
}
