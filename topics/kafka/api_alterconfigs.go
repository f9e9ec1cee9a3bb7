package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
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
	for _, want := range req.Resources {
		out := kmsg.AlterConfigsResponseResource{ResourceType: want.ResourceType, ResourceName: want.ResourceName}
		out.ErrorCode, out.ErrorMessage = c.configure(ctx, want.ResourceType, want.ResourceName, req.ValidateOnly, func(t *v1alpha1.Topic) error {
			for _, x := range settings {
				x.set(&t.Spec, 0)
			}
			delete(t.Annotations, v1alpha1.AnnotationKafkaConfigs)
			for _, setting := range want.Configs {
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
