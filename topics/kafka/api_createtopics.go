package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.CreateTopics] = api{
		oldest: 0, newest: 7, need: access.NeedWrite,
		layout:        layout{structs(str, i32, i16, structs(i32, array(i32)), structs(str, str)), i32, i8.since(1)},
		handle:        responds((*conn).createTopics),
		dropAbandoned: true,
		elementBytes:  configuredBytes,
	}
}

// useDefault is what a client sends as the number of partitions or replicas to get the default.
const useDefault = -1

func (c *conn) createTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	for _, want := range req.Topics {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = want.Topic
		t, err := c.createTopic(ctx, want, req.ValidateOnly)
		if out.ErrorCode, out.ErrorMessage = c.problem(err); err == nil {
			out.NumPartitions, out.ReplicationFactor = int32(t.Spec.Partitions), int16(c.replicationFactor())
			if stored, ok := c.backend.Topic(t.Name); ok {
				out.TopicID = topicID(stored)
			}
			for _, setting := range c.topicConfigs(t) {
				out.Configs = append(out.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: setting.Name, Value: setting.Value, ReadOnly: setting.ReadOnly, Source: int8(setting.Source)})
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// createTopic creates a topic. It sets the topic's deletionPolicy to Delete, so that Kafka clients
// can also delete the topic (see deleteTopic).
func (c *conn) createTopic(ctx context.Context, want kmsg.CreateTopicsRequestTopic, validateOnly bool) (*v1alpha1.Topic, error) {
	if err := c.authorize(want.Topic); err != nil {
		return nil, err
	}
	t := v1alpha1.NewTopic()
	t.Name, t.Spec.DeletionPolicy = want.Topic, v1alpha1.DeletionDelete
	t.Status.Retention = c.o.Retention
	if want.NumPartitions != useDefault {
		t.Spec.Partitions = int(want.NumPartitions)
	}
	exists := errorf(topicAlreadyExists, "topic %s already exists", t.Name)
	// Every topic is stored on all nodes, so any replication factor up to the number of nodes is
	// satisfied, and is accepted.
	switch replicas, nodes := int(want.ReplicationFactor), c.replicationFactor(); {
	case wire.CheckNewTopicName(t.Name) != nil:
		return nil, errorf(invalidTopic, "%s", wire.CheckNewTopicName(t.Name).Text)
	case t.Name == offsetsTopic.Name:
		return nil, exists
	case len(want.ReplicaAssignment) > 0:
		return nil, errAssignment
	case replicas != useDefault && (replicas < 1 || replicas > nodes):
		return nil, errorf(invalidReplicationFactor, "the replication factor is %d, but must be from 1 to %d, the number of nodes", replicas, nodes)
	}
	if err := checkPartitions(t.Spec.Partitions); err != nil {
		return nil, err
	}
	for _, setting := range want.Configs {
		if err := c.setConfig(t, setting.Name, setting.Value); err != nil {
			return nil, err
		}
	}
	if validateOnly {
		if _, err := c.currentTopic(ctx, t.Name); c.code(err) != unknownTopicOrPartition {
			return nil, cmp.Or(err, exists)
		}
		return t, nil
	}
	t, effect, err := c.backend.CreateTopic(ctx, t)
	if err == nil && effect != topics.Created {
		err = exists
	}
	return t, err
}
