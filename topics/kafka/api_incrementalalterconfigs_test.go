package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.IncrementalAlterConfigs] = example{versions: "0-1", allowed: "admin", request: func(int16) kmsg.Request {
		return alterRequest(kmsg.IncrementalAlterConfigOpSet, "retention.bytes", "5000000")
	}}
}
