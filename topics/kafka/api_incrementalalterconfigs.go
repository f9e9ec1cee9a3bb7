package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.IncrementalAlterConfigs] = api{
		oldest: 0, newest: 1, need: access.NeedAdmin,
		layout:        layout{structs(i8, str, structs(str, i8, str)), i8},
		handle:        responds((*conn).incrementalAlterConfigs),
		dropAbandoned: true,
	}
}

func (c *conn) incrementalAlterConfigs(ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	counts := map[resource]int{}
	for _, want := range req.Resources {
		counts[resource{want.ResourceType, want.ResourceName}]++
	}
	for _, want := range req.Resources {
		r := resource{want.ResourceType, want.ResourceName}
		a := alteration{resource: r, repeated: counts[r] > 1, validateOnly: req.ValidateOnly}
		a.changes = want.Configs
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: r.kind, ResourceName: r.name}
		out.ErrorCode, out.ErrorMessage = c.adminProblem(c.alter(ctx, a))
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}
