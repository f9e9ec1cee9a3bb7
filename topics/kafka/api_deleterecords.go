package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
)

func init() {
	apis[kmsg.DeleteRecords] = api{
		oldest: 0, newest: 2, need: access.NeedAdmin,
		layout:        layout{structs(str, structs(i32, i64)), i32},
		handle:        responds((*conn).deleteRecords),
		dropAbandoned: true,
	}
}

func (c *conn) deleteRecords(ctx context.Context, req *kmsg.DeleteRecordsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DeleteRecordsResponse)
	current := c.catchUp(ctx, backend.Catalogue)
	for _, want := range req.Topics {
		t, denied := c.purgeableTopic(want.Topic)
		topic := kmsg.DeleteRecordsResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			first, err := int64(-1), errNotLeader
			if current {
				first, err = c.deleteBelow(ctx, t, p.Partition, p.Offset)
			}
			topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsResponseTopicPartition{Partition: p.Partition, LowWatermark: first, ErrorCode: c.code(cmp.Or(denied, err))})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// purgeableTopic is like authorizedTopic, but also admits the topic's creator while it may write to
// the topic. Kafka Streams purges its repartition topics.
func (c *conn) purgeableTopic(name string) (*topics.Topic, error) {
	creator := topics.Annotation{Key: kafkaconfig.CreatorAnnotation, Value: c.who.Name()}
	if t, ok := c.backend.Topic(name); ok && slices.Contains(t.Annotations, creator) && c.who.May(access.NeedWrite, name) {
		return t, nil
	}
	return c.authorizedTopic(name)
}

// deleteBelow removes the messages below an offset, and returns the partition's first offset, or -1
// after an error. This node does not have to be the partition's leader.
func (s *Server) deleteBelow(ctx context.Context, t *topics.Topic, number int32, offset int64) (int64, error) {
	p, err := partition(t, number)
	switch {
	case err != nil:
		return -1, err
	case t == offsetsTopic:
		return -1, errorf(invalidTopic, "%s is an internal topic", t.Name)
	case t.Spec.Compaction.Policy == topics.Compact:
		return -1, errorf(policyViolation, "records cannot be deleted from topic %s, which has cleanup.policy=compact", t.Name)
	case !s.catchUp(ctx, s.raftGroup(p)):
		return -1, errNotLeader
	}
	_, next, err := s.backend.Bounds(p)
	if offset == latest {
		offset = int64(next)
	}
	if err == nil && (offset < 0 || offset > int64(next)) {
		err = errOutOfRange
	}
	if err == nil {
		err = s.backend.DeleteMessages(ctx, p, uint64(offset))
	}
	if err != nil {
		return -1, err
	}
	first, _, err := s.backend.Bounds(p)
	return int64(first), err
}
