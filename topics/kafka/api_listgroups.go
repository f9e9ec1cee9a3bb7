package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.ListGroups] = api{
		oldest: 0, newest: 4, need: access.NeedAny,
		layout: layout{array(str).since(4)},
		handle: (*conn).askCoordinator,
	}
}
