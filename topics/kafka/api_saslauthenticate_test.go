package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	examples[kmsg.SASLAuthenticate] = example{versions: "0-2", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.SASLAuthenticateRequest{SASLAuthBytes: plainToken(access.Admin, password)}
	}}
}
