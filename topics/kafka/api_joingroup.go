package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.JoinGroup] = api{
		oldest: 0, newest: 7, need: access.NeedAny,
		layout:        layout{str, i32, i32.since(1), str, str.since(5), str, structs(str, blob)},
		handle:        (*conn).askCoordinator,
		dropAbandoned: true,
	}
}
