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
		oldest: 0, newest: 3, need: access.NeedNothing,
		layout: layout{str.since(3), str.since(3)},
		handle: responds((*conn).apiVersions),
	}
}

func (*conn) apiVersions(_ context.Context, req *kmsg.ApiVersionsRequest) kmsg.Response {
	return versions(req.Version, none)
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
