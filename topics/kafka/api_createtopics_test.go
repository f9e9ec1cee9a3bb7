package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.CreateTopics] = example{versions: "0-7", allowed: "billing", request: func(int16) kmsg.Request {
		return createRequest("new", 2, 3, "retention.ms", "3600000")
	}}
}
