package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.Produce] = example{versions: "0-12", allowed: "billing", request: func(int16) kmsg.Request {
		return produceRequest("orders", 0, records(3, 3000))
	}}
}
