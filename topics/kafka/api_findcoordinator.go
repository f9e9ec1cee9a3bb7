package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.FindCoordinator] = api{
		oldest: 0, newest: 6, need: access.NeedAny,
		layout: layout{str.until(3), i8.since(1), array(str).since(4)},
		handle: responds((*conn).findCoordinator),
	}
}

// The kinds of coordinators that a client can ask for.
const (
	groupCoordinator       = 0
	transactionCoordinator = 1
)

func (c *conn) findCoordinator(_ context.Context, req *kmsg.FindCoordinatorRequest) kmsg.Response {
	resp, brokers := req.ResponseKind().(*kmsg.FindCoordinatorResponse), c.brokers()
	var refusal error
	switch req.CoordinatorType {
	case groupCoordinator:
	case transactionCoordinator:
		// Many clients show only the error code and not the message, so log the reason too.
		c.log.Warn("refused a Kafka producer: transactions are not supported; remove transactional.id from its settings")
		refusal = errTransactions
	default:
		refusal = errorf(invalidRequest, "coordinators of type %d are not supported", req.CoordinatorType)
	}
	find := func(key string) kmsg.FindCoordinatorResponseCoordinator {
		out := kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1}
		leader := c.backend.Leadership(c.groupShard(key)).Node
		if i := slices.IndexFunc(brokers, func(b Broker) bool { return b.ID == leader }); i >= 0 && refusal == nil {
			out.NodeID, out.Host, out.Port = int32(leader), brokers[i].Host, int32(brokers[i].Port)
		} else {
			out.ErrorCode, out.ErrorMessage = c.problem(cmp.Or(refusal, errNoCoordinator))
		}
		return out
	}
	if req.Version < 4 {
		out := find(req.CoordinatorKey)
		resp.NodeID, resp.Host, resp.Port = out.NodeID, out.Host, out.Port
		resp.ErrorCode, resp.ErrorMessage = out.ErrorCode, out.ErrorMessage
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, find(key))
	}
	return resp
}

var errNoCoordinator = errorf(coordinatorNotAvailable, "the group's shard has no leader: try again")
