package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.SASLHandshake] = example{versions: "0-1", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.SASLHandshakeRequest{Mechanism: plainMechanism}
	}}
}
