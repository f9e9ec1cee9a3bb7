package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.OffsetFetch] = api{
		oldest: 1, newest: 7, need: access.NeedRead,
		layout: layout{str, structs(str, array(i32)), i8.since(7)},
		handle: (*conn).askCoordinator,
	}
}
