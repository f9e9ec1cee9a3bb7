package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.Heartbeat] = api{
		oldest: 0, newest: 4, need: access.NeedAny,
		layout: layout{str, i32, str, str.since(3)},
		handle: coordinates((*conn).heartbeat),
	}
}

func (c *conn) heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) kmsg.Response {
	if !c.authorizeGroup(req.Group) {
		return &kmsg.HeartbeatResponse{Version: req.Version, ErrorCode: groupAuthorizationFailed}
	}
	return c.coordinate(ctx, req)
}

func (c *Coordinator) heartbeatLocked(req *kmsg.HeartbeatRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	g, _, code := c.memberLocked(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if resp.ErrorCode = code; code == none && g.state == statePreparing {
		resp.ErrorCode = rebalanceInProgress
	}
	return resp
}
