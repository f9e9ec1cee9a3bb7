package kafka

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.ApiVersions] = api{
		oldest: 0, newest: 5, need: access.NeedNothing,
		layout: layout{str.since(3), str.since(3), str.since(5), i32.since(5)},
		handle: responds((*conn).apiVersions),
	}
}

const rebootstrapRequired code = 129

// apiVersions also tells a client that has reached another node than it expects to start again from
// its bootstrap servers. That happens when a node has taken over the address of a removed one.
func (c *conn) apiVersions(_ context.Context, req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	switch {
	case (req.ClusterID == nil) != (req.NodeID == -1): // kmsg sets -1 before version 5
		resp.ErrorCode = invalidRequest
	case req.ClusterID != nil && (*req.ClusterID != c.o.ClusterID || int(req.NodeID) != c.o.Node):
		resp.ErrorCode = rebootstrapRequired
	default:
		return versions(req.Version, none)
	}
	return resp
}

// versions returns the response to ApiVersions.
func versions(version int16, c code) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	resp.Version, resp.ErrorCode = version, c
	for _, key := range slices.Sorted(maps.Keys(apis)) {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: apis[key].oldest, MaxVersion: apis[key].newest})
	}
	return resp
}
