package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeGroups] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout: layout{array(str), i8.since(3)},
		handle: (*conn).askCoordinator,
	}
}
