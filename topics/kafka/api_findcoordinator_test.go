package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.FindCoordinator] = example{versions: "0-3", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}
	}}
}
