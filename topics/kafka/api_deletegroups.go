package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DeleteGroups] = api{
		oldest: 0, newest: 2, need: access.NeedAdmin,
		layout:        layout{array(str)},
		handle:        (*conn).askCoordinator,
		dropAbandoned: true,
	}
}
