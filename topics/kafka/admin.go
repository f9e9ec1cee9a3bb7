package kafka

import (
	"context"
	"slices"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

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

var errAssignment = errorf(invalidReplicaAssignment, "replicas cannot be assigned: every partition is stored on all nodes")

func checkPartitions(n int) error {
	if n < 1 || n > v1alpha1.MaxPartitions {
		return errorf(invalidPartitions, "the number of partitions is %d, but must be from 1 to %d", n, v1alpha1.MaxPartitions)
	}
	return nil
}
