package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	examples[kmsg.DeleteGroups] = example{versions: "0-2", allowed: "admin", request: func(int16) kmsg.Request {
		return &kmsg.DeleteGroupsRequest{Groups: []string{"idle", "g", "missing"}}
	}}
}
