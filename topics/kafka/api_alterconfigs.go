package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.AlterConfigs] = api{
		oldest: 0, newest: 2, need: access.NeedAdmin,
		layout:        layout{structs(i8, str, structs(str, str)), i8},
		handle:        responds((*conn).alterConfigs),
		dropAbandoned: true,
	}
}

// alterConfigs replaces a topic's settings: those that the request omits get their defaults.
func (c *conn) alterConfigs(ctx context.Context, req *kmsg.AlterConfigsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	counts := map[resource]int{}
	for _, want := range req.Resources {
		counts[resource{want.ResourceType, want.ResourceName}]++
	}
	for _, want := range req.Resources {
		r := resource{want.ResourceType, want.ResourceName}
		a := alteration{resource: r, repeated: counts[r] > 1, validateOnly: req.ValidateOnly}
		a.replace = true
		for _, setting := range want.Configs {
			a.changes = append(a.changes, configChange{Name: setting.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: setting.Value})
		}
		out := kmsg.AlterConfigsResponseResource{ResourceType: r.kind, ResourceName: r.name}
		out.ErrorCode, out.ErrorMessage = c.adminProblem(c.alter(ctx, a))
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}
