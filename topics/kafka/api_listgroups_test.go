package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.ListGroups] = example{versions: "0-4", allowed: "shop", request: func(int16) kmsg.Request {
		return &kmsg.ListGroupsRequest{StatesFilter: []string{"Stable"}}
	}}
}
