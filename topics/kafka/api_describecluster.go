package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeCluster] = api{
		oldest: 0, newest: 0, need: access.NeedAny,
		layout: layout{i8},
		handle: responds((*conn).describeCluster),
	}
}

func (c *conn) describeCluster(_ context.Context, req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp, v := req.ResponseKind().(*kmsg.DescribeClusterResponse), c.view()
	resp.ClusterID, resp.ControllerID = c.o.ClusterID, v.controller
	for _, b := range v.up {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: int32(b.ID), Host: b.Host, Port: int32(b.Port)})
	}
	return resp
}
