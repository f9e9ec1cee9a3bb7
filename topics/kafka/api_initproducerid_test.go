package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.InitProducerID] = example{versions: "0-5", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1}
	}}
}
