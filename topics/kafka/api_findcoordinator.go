package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
)

func init() {
	apis[kmsg.FindCoordinator] = api{
		oldest: 0, newest: 3, need: access.NeedAny,
		layout: layout{str, i8.since(1)},
		handle: responds((*conn).findCoordinator),
	}
}

func (c *conn) findCoordinator(_ context.Context, req *kmsg.FindCoordinatorRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.FindCoordinatorResponse)
	resp.NodeID, resp.Port = -1, -1
	if req.CoordinatorType != 0 {
		// The client asks for a transaction coordinator. Many clients show only the error code and
		// not the message, so log the reason too.
		c.log.Warn("refused a Kafka producer: transactions are not supported; remove transactional.id from its settings")
		resp.ErrorCode, resp.ErrorMessage = c.problem(errTransactions)
		return resp
	}
	leader := c.backend.Leadership(shardGroup(topics.GroupShard(req.CoordinatorKey, c.o.Shards)))
	for _, b := range c.brokers() {
		if b.ID == leader.Node {
			resp.NodeID = int32(b.ID)
			resp.Host, resp.Port = b.Host, int32(b.Port)
			return resp
		}
	}
	resp.ErrorCode, resp.ErrorMessage = coordinatorNotAvailable, new("the group's shard has no leader: try again")
	return resp
}
