package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ListOffsets] = example{versions: "1-11", allowed: "reader", request: func(int16) kmsg.Request {
		return listOffsetsRequest("orders", 1500)
	}}
}
