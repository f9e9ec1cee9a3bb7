package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.Heartbeat] = api{
		oldest: 0, newest: 4, need: access.NeedAny,
		layout: layout{str, i32, str, str.since(3)},
		handle: (*conn).askCoordinator,
	}
}
