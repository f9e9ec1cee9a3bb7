package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DeleteTopics] = example{versions: "0-5", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.DeleteTopicsRequest{TopicNames: []string{"orders", "missing"}}
	}}
}
