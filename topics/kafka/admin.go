package kafka

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/wire"
)

// timed makes a handler of a method whose request has a timeout of its own. Kafka does nothing if
// that timeout is not positive, but clients that leave it unset expect the request to take effect.
func timed[R interface {
	kmsg.Request
	kmsg.TimeoutRequest
}](method func(*conn, context.Context, R) kmsg.Response) handler {
	return writes(func(c *conn, ctx context.Context, h header, req R) error {
		timeout := requestTimeout
		if ms := req.Timeout(); ms > 0 {
			timeout = min(max(time.Duration(ms)*time.Millisecond, time.Second), time.Minute)
		}
		limited, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.send(ctx, h, method(c, limited, req))
	})
}

// adminProblem is like Server.problem, for requests to the catalogue. Kafka has no other error than
// a timeout for a controller without a majority.
func (s *Server) adminProblem(err error) (code, *string) {
	c, text := s.problem(err)
	if c == notEnoughReplicas {
		c = requestTimedOut
	}
	return c, text
}

// withRepeats calls visit once for each key that the items have, with the first such item.
func withRepeats[T any, K comparable](items []T, key func(T) K, visit func(item T, repeated bool)) {
	counts := make(map[K]int, len(items))
	for _, item := range items {
		counts[key(item)]++
	}
	for _, item := range items {
		if n := counts[key(item)]; n > 0 {
			delete(counts, key(item))
			visit(item, n > 1)
		}
	}
}

var errRepeatedTopic = errorf(invalidRequest, "the request names this topic more than once")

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

// changeTopic calls change with a topic's current settings, and stores the result. Calls take turns,
// so that one does not store the settings from before another.
func (c *conn) changeTopic(ctx context.Context, name string, validateOnly bool, change func(*v1alpha1.Topic) error) error {
	if _, err := c.changing.Acquire(ctx, 1); err != nil {
		return errorf(requestTimedOut, "timed out waiting for other changes of topics")
	}
	defer c.changing.Release(1)
	t, err := c.currentTopic(ctx, name)
	if err != nil {
		return err
	}
	annotations := maps.Clone(t.Annotations)
	if err := change(t); err != nil || validateOnly {
		return err
	}
	if maps.Equal(annotations, t.Annotations) {
		t.Annotations = nil // nil tells PutTopic to keep the stored annotations
	}
	_, _, err = c.backend.PutTopic(ctx, t)
	return err
}

// checkAssignment returns an error unless each list names the same number of distinct nodes. Every
// node stores every partition, so any such assignment is satisfied.
func (s *Server) checkAssignment(partitions [][]int32) error {
	brokers := s.backend.Brokers()
	for _, replicas := range partitions {
		if len(replicas) == 0 || len(replicas) != len(partitions[0]) {
			return errorf(invalidReplicaAssignment, "all partitions of an assignment must have the same number of replicas, and at least one")
		}
		for i, id := range replicas {
			if !slices.ContainsFunc(brokers, func(b Broker) bool { return b.ID == int(id) && !b.Leaving }) {
				return errorf(invalidReplicaAssignment, "the assignment includes broker %d, which is not in the cluster or is leaving it", id)
			}
			if slices.Contains(replicas[:i], id) {
				return errorf(invalidReplicaAssignment, "the assignment of a partition includes broker %d more than once", id)
			}
		}
	}
	return nil
}

func checkPartitions(n int) error {
	if n < 1 || n > v1alpha1.MaxPartitions {
		return errorf(invalidPartitions, "the number of partitions is %d, but must be from 1 to %d", n, v1alpha1.MaxPartitions)
	}
	return nil
}
