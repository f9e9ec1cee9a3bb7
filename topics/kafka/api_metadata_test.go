package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.Metadata] = example{versions: "0-12", allowed: "reader", request: func(int16) kmsg.Request {
		return &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}, {Topic: new("bad name")}}}
	}}
}
