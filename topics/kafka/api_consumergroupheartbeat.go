package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.ConsumerGroupHeartbeat] = api{
		// The request is always refused. It is listed because librdkafka would otherwise wait forever,
		// without an error. Kafka does the same where this protocol is turned off.
		oldest: 0, newest: 1, need: access.NeedAny,
		layout: layout{str, str, i32, str, str, i32, array(str), str.since(1), str, structs(uuid, array(i32))},
		handle: responds((*conn).consumerGroupHeartbeat),
	}
}

func (c *conn) consumerGroupHeartbeat(_ context.Context, req *kmsg.ConsumerGroupHeartbeatRequest) kmsg.Response {
	missing := unsupportedf(c.api, "group.protocol=consumer is not supported; set group.protocol=classic")
	c.logMissing(missing)
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	resp.ErrorCode, resp.ErrorMessage = unsupportedVersion, &missing.reason
	return resp
}
