package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.OffsetCommit] = api{
		oldest: 2, newest: 8, need: access.NeedRead,
		layout:        layout{str, i32, str, str.since(7), i64.until(4), structs(str, structs(i32, i64, i32.since(6), str))},
		handle:        (*conn).askCoordinator,
		dropAbandoned: true,
	}
}
