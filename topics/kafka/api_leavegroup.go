package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.LeaveGroup] = api{
		oldest: 0, newest: 4, need: access.NeedAny,
		layout: layout{str, str.until(2), structs(str, str).since(3)},
		handle: (*conn).askCoordinator,
		// No dropAbandoned: clients send this just before they close, and the member id makes it safe.
	}
}
