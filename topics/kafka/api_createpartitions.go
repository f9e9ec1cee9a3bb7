package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func init() {
	apis[kmsg.CreatePartitions] = api{
		oldest: 0, newest: 3, need: access.NeedAdmin,
		layout:        layout{structs(str, i32, structs(array(i32))), i32, i8},
		handle:        responds((*conn).createPartitions),
		dropAbandoned: true,
	}
}

func (c *conn) createPartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	for _, want := range req.Topics {
		err := c.changeTopic(ctx, want.Topic, req.ValidateOnly, func(t *v1alpha1.Topic) error {
			if len(want.Assignment) > 0 {
				return errAssignment
			}
			if int(want.Count) <= t.Spec.Partitions {
				return errorf(invalidPartitions, "topic %s already has %d partitions, and the number can only increase", t.Name, t.Spec.Partitions)
			}
			t.Spec.Partitions = int(want.Count)
			return checkPartitions(t.Spec.Partitions)
		})
		out := kmsg.CreatePartitionsResponseTopic{Topic: want.Topic}
		out.ErrorCode, out.ErrorMessage = c.problem(err)
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}
