package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/wire"
)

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

// replicationFactor returns the number of copies of every partition, once all nodes have joined or
// left.
func (s *Server) replicationFactor() (copies int) {
	for _, b := range s.backend.Brokers() {
		if !b.Leaving {
			copies++
		}
	}
	return copies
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

var errAssignment = errorf(invalidReplicaAssignment, "replicas cannot be assigned: every partition is stored on all nodes")

func checkPartitions(n int) error {
	if n < 1 || n > v1alpha1.MaxPartitions {
		return errorf(invalidPartitions, "the number of partitions is %d, but must be from 1 to %d", n, v1alpha1.MaxPartitions)
	}
	return nil
}

// currentTopic returns an up-to-date copy of a topic. It returns an error if the client lacks the
// permission that its request needs for this topic.
func (c *conn) currentTopic(ctx context.Context, name string) (*v1alpha1.Topic, error) {
	if err := c.authorize(name); err != nil {
		return nil, err
	}
	if err := wire.CheckTopicName(name); err != nil {
		return nil, errorf(unknownTopicOrPartition, "%s", err.Text)
	}
	if _, err := c.backend.FindTopic(ctx, name); err != nil {
		return nil, err
	}
	t, ok := c.backend.TopicObject(name)
	if !ok {
		return nil, errorf(unknownTopicOrPartition, "topic %s does not exist", name)
	}
	return t.Clone(), nil
}

// changeTopic calls change with a topic's current settings, and stores the result.
func (c *conn) changeTopic(ctx context.Context, name string, validateOnly bool, change func(*v1alpha1.Topic) error) error {
	t, err := c.currentTopic(ctx, name)
	if err != nil {
		return err
	}
	marked := markedConfigs(t)
	if err := change(t); err != nil || validateOnly {
		return err
	}
	if slices.Equal(marked, markedConfigs(t)) {
		t.Annotations = nil // nil tells PutTopic to keep the stored annotations
	}
	_, _, err = c.backend.PutTopic(ctx, t)
	return err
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
