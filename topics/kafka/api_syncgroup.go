package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.SyncGroup] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout:        layout{str, i32, str, str.since(3), str.since(5), str.since(5), structs(str, blob)},
		handle:        (*conn).askCoordinator,
		dropAbandoned: true,
	}
}
