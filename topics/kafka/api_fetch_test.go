package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.Fetch] = example{versions: "4-12", allowed: "reader", request: func(int16) kmsg.Request {
		return fetchRequest(0, 0, 1)
	}}
}
