package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeCluster] = api{
		oldest: 0, newest: 2, need: access.NeedAny,
		layout: layout{i8, i8.since(1), i8.since(2)},
		handle: responds((*conn).describeCluster),
	}
}

const (
	brokerEndpoints     = 1
	controllerEndpoints = 2

	mismatchedEndpointType  code = 114
	unsupportedEndpointType code = 115
)

// describeCluster lists the brokers that Metadata lists. The other nodes count as fenced.
func (c *conn) describeCluster(_ context.Context, req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	switch req.EndpointType { // kmsg sets brokerEndpoints in version 0
	case brokerEndpoints:
	case controllerEndpoints:
		resp.ErrorCode, resp.ErrorMessage = mismatchedEndpointType, new("this is a broker's endpoint, not a controller's; use bootstrap.servers")
		return resp
	default:
		resp.ErrorCode, resp.ErrorMessage = unsupportedEndpointType, new("unknown endpoint type")
		return resp
	}
	v := c.view()
	resp.ClusterID, resp.ControllerID = c.o.ClusterID, v.controller
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = clusterOperations(c.who)
	}
	for _, b := range c.brokers() {
		fenced := !slices.ContainsFunc(v.up, func(up Broker) bool { return up.ID == b.ID })
		if !fenced || req.IncludeFencedBrokers {
			resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: int32(b.ID), Host: b.Host, Port: int32(b.Port), IsFenced: fenced})
		}
	}
	return resp
}
