package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ApiVersions] = example{versions: "0-3", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
	}}
}
