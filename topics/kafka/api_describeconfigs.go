package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func init() {
	apis[kmsg.DescribeConfigs] = api{
		oldest: 1, newest: 4, need: access.NeedRead,
		layout:       layout{structs(i8, str, array(str)), i8, i8.since(3)},
		handle:       responds((*conn).describeConfigs),
		elementBytes: configuredBytes,
	}
}

func (c *conn) describeConfigs(ctx context.Context, req *kmsg.DescribeConfigsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	type resource struct {
		kind kmsg.ConfigResourceType
		name string
	}
	// Describe each resource only once, so that a small request that repeats a resource cannot
	// cause a huge response.
	seen := map[resource]bool{}
	for _, want := range req.Resources {
		key := resource{want.ResourceType, want.ResourceName}
		if seen[key] {
			continue
		}
		seen[key] = true
		out := kmsg.DescribeConfigsResponseResource{ResourceType: want.ResourceType, ResourceName: want.ResourceName}
		var err error
		switch t, _ := c.topic(want.ResourceName); {
		case want.ResourceType != kmsg.ConfigResourceTypeTopic: // only topics have settings; others get an empty list
		case t == offsetsTopic:
			out.Configs = c.fixedConfigs()
		default:
			var object *v1alpha1.Topic
			if object, err = c.currentTopic(ctx, want.ResourceName); err == nil {
				out.Configs = c.topicConfigs(object)
			}
		}
		if len(want.ConfigNames) > 0 {
			out.Configs = slices.DeleteFunc(out.Configs, func(setting config) bool { return !slices.Contains(want.ConfigNames, setting.Name) })
		}
		out.ErrorCode, out.ErrorMessage = c.problem(err)
		resp.Resources = append(resp.Resources, out)
	}
	return resp
}
