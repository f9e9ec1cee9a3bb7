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
		handle:        timed((*conn).createPartitions),
		dropAbandoned: true,
	}
}

func (c *conn) createPartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreatePartitionsResponse)
	name := func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }
	withRepeats(req.Topics, name, func(want kmsg.CreatePartitionsRequestTopic, repeated bool) {
		err := errRepeatedTopic
		if !repeated {
			err = c.changeTopic(ctx, want.Topic, req.ValidateOnly, func(t *v1alpha1.Topic) error { return c.addPartitions(t, want) })
		}
		out := kmsg.CreatePartitionsResponseTopic{Topic: want.Topic}
		out.ErrorCode, out.ErrorMessage = c.adminProblem(err)
		resp.Topics = append(resp.Topics, out)
	})
	return resp
}

func (s *Server) addPartitions(t *v1alpha1.Topic, want kmsg.CreatePartitionsRequestTopic) error {
	added := int(want.Count) - t.Spec.Partitions
	if added <= 0 {
		return errorf(invalidPartitions, "topic %s already has %d partitions, and the number can only increase", t.Name, t.Spec.Partitions)
	}
	// Unlike Kafka, accept an empty list in place of null, as released versions do.
	if n := len(want.Assignment); n > 0 && n != added {
		return errorf(invalidReplicaAssignment, "the request adds %d partitions, but assigns %d", added, n)
	}
	partitions := make([][]int32, len(want.Assignment))
	for i, a := range want.Assignment {
		partitions[i] = a.Replicas
	}
	if err := s.checkAssignment(partitions); err != nil {
		return err
	}
	t.Spec.Partitions = int(want.Count)
	return checkPartitions(t.Spec.Partitions)
}
