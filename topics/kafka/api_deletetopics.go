package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func init() {
	apis[kmsg.DeleteTopics] = api{
		oldest: 0, newest: 5, need: access.NeedAdmin,
		layout:        layout{array(str), i32},
		handle:        responds((*conn).deleteTopics),
		dropAbandoned: true,
	}
}

func (c *conn) deleteTopics(ctx context.Context, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteTopicsResponse)
	for _, name := range req.TopicNames {
		out := kmsg.DeleteTopicsResponseTopic{Topic: &name}
		out.ErrorCode, out.ErrorMessage = c.problem(c.deleteTopic(ctx, name))
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// deleteTopic deletes a topic, unless its deletionPolicy is Retain. A topic that was created
// automatically on first use is deleted even with Retain, because there the policy is only a
// default and not a user's choice.
func (c *conn) deleteTopic(ctx context.Context, name string) error {
	t, err := c.currentTopic(ctx, name)
	if err != nil {
		return err
	}
	implicit := t.Annotations[v1alpha1.AnnotationCreatedBy] == v1alpha1.CreatedByPublish
	if t.Spec.DeletionPolicy == v1alpha1.DeletionRetain && !implicit {
		return errorf(policyViolation, "topic %s has deletionPolicy Retain: set deletionPolicy: Delete, or delete it with wiberctl", name)
	}
	return c.backend.DeleteTopic(ctx, name, implicit)
}
