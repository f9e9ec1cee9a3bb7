package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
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
	for _, want := range req.Resources {
		out := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: want.ResourceType, ResourceName: want.ResourceName}
		out.ErrorCode, out.ErrorMessage = c.configure(ctx, want.ResourceType, want.ResourceName, req.ValidateOnly, func(t *v1alpha1.Topic) error {
			for _, setting := range want.Configs {
				switch setting.Op {
				case kmsg.IncrementalAlterConfigOpSet:
				case kmsg.IncrementalAlterConfigOpDelete:
					setting.Value = nil
				default:
					return errorf(invalidConfig, "%.100s can only be set or deleted", setting.Name)
				}
				if err := c.setConfig(t, setting.Name, setting.Value); err != nil {
					return err
				}
			}
			return nil
		})
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}
