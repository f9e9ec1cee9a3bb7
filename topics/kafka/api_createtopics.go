package kafka

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.CreateTopics] = api{
		oldest: 0, newest: 7, need: access.NeedWrite,
		layout:        layout{structs(str, i32, i16, structs(i32, array(i32)), structs(str, str)), i32, i8.since(1)},
		handle:        timed((*conn).createTopics),
		dropAbandoned: true,
	}
}

// AutoCreator is an optional interface of a Backend, about the topics that EnsureTopic creates.
type AutoCreator interface {
	// AutoCreatePartitions returns their number of partitions.
	AutoCreatePartitions() int
	// WithholdTopic keeps all nodes from creating this topic automatically; see topics.Withhold.
	WithholdTopic(ctx context.Context, name, reason string) error
}

// useDefault is what a client sends as the number of partitions or replicas to get the default.
const useDefault = -1

func (s *Server) defaultPartitions() int {
	if b, ok := s.backend.(AutoCreator); ok {
		return b.AutoCreatePartitions()
	}
	return v1alpha1.DefaultPartitions
}

func (c *conn) createTopics(ctx context.Context, req *kmsg.CreateTopicsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
	if c.reserveConfigs(ctx, len(req.Topics)) != nil {
		return nil
	}
	name := func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }
	withRepeats(req.Topics, name, func(want kmsg.CreateTopicsRequestTopic, repeated bool) {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = want.Topic
		var t *v1alpha1.Topic
		err := errRepeatedTopic
		if !repeated {
			t, err = c.createTopic(ctx, want, req.ValidateOnly)
		}
		if out.ErrorCode, out.ErrorMessage = c.adminProblem(err); err == nil {
			c.describeCreated(&out, t)
		}
		resp.Topics = append(resp.Topics, out)
	})
	return resp
}

func (s *Server) describeCreated(out *kmsg.CreateTopicsResponseTopic, t *v1alpha1.Topic) {
	out.NumPartitions, out.ReplicationFactor = int32(t.Spec.Partitions), int16(s.replicationFactor())
	if stored, ok := s.backend.Topic(t.Name); ok {
		out.TopicID = topicID(stored)
	}
	all := s.topicConfigs(t)
	out.Configs = make([]kmsg.CreateTopicsResponseTopicConfig, len(all))
	for i, x := range all {
		out.Configs[i] = kmsg.CreateTopicsResponseTopicConfig{Name: x.Name, Value: x.Value, Source: int8(x.Source)}
	}
}

// createTopic creates a topic. It sets the topic's deletionPolicy to Delete, so that Kafka clients
// can also delete the topic (see deleteTopic).
func (c *conn) createTopic(ctx context.Context, want kmsg.CreateTopicsRequestTopic, validateOnly bool) (*v1alpha1.Topic, error) {
	if err := c.authorize(want.Topic); err != nil {
		return nil, err
	}
	if err := wire.CheckNewTopicName(want.Topic); err != nil {
		return nil, errorf(invalidTopic, "%s", err.Text)
	}
	exists := errorf(topicAlreadyExists, "topic %s already exists", want.Topic)
	if want.Topic == offsetsTopic.Name {
		return nil, exists
	}
	t := v1alpha1.NewTopic()
	t.Name, t.Spec.DeletionPolicy = want.Topic, v1alpha1.DeletionDelete
	if !c.who.IsAdmin() && levelOf(c.backend) >= topics.CompactionLevel {
		t.Annotations = map[string]string{kafkaconfig.CreatorAnnotation: c.who.Name()}
	}
	badConfig := c.setInitialConfigs(t, want.Configs)
	refusal := c.setPartitions(t, want)
	if badConfig != nil {
		refusal = errorf(invalidConfig, "%v", badConfig)
	}
	if refusal == nil && !validateOnly {
		created, effect, err := c.backend.CreateTopic(ctx, t)
		if err == nil && effect != topics.Created {
			err = exists
		}
		return created, err
	}
	// Applications create their topics at each start, and ignore only this error.
	if _, err := c.currentTopic(ctx, t.Name); c.code(err) != unknownTopicOrPartition {
		return nil, cmp.Or(err, exists)
	}
	if _, unsupported := errors.AsType[*kafkaconfig.UnsupportedError](badConfig); unsupported && !validateOnly {
		c.withhold(ctx, t.Name, badConfig)
	}
	return t, refusal
}

// withhold keeps a topic from being created without the setting that a client has asked for.
func (s *Server) withhold(ctx context.Context, name string, reason error) {
	b, ok := s.backend.(AutoCreator)
	if !ok {
		return
	}
	if err := b.WithholdTopic(ctx, name, reason.Error()); err != nil {
		s.log.Warn("refused to create a topic; its first use may create it with default settings", "topic", name, "reason", reason, "err", err)
	} else {
		s.log.Warn("refused to create a topic; it will not be created automatically", "topic", name, "reason", reason)
	}
}

// setInitialConfigs gives a new topic its settings. If a name is repeated, the last value applies.
func (s *Server) setInitialConfigs(t *v1alpha1.Topic, configs []kmsg.CreateTopicsRequestTopicConfig) error {
	cluster, last := s.configCluster(), map[string]int{}
	for i, x := range configs {
		last[x.Name] = i
	}
	for i, x := range configs {
		if x.Value == nil {
			return errorf(invalidConfig, "null value not supported for %.100s", x.Name)
		}
		if last[x.Name] != i {
			continue
		}
		if err := applyChange(t, configChange{Name: x.Name, Op: kmsg.IncrementalAlterConfigOpSet, Value: x.Value}, cluster); err != nil {
			return err
		}
	}
	return kafkaconfig.CheckConflicts(t)
}

// setPartitions gives a new topic its number of partitions, and checks the replicas. Every topic is
// stored on all nodes, so any replication factor up to the number of nodes is satisfied.
func (s *Server) setPartitions(t *v1alpha1.Topic, want kmsg.CreateTopicsRequestTopic) error {
	switch replicas, nodes := int(want.ReplicationFactor), s.replicationFactor(); {
	case len(want.ReplicaAssignment) > 0:
		t.Spec.Partitions = len(want.ReplicaAssignment)
		return cmp.Or(s.checkNewAssignment(want), checkPartitions(t.Spec.Partitions))
	case replicas != useDefault && (replicas < 1 || replicas > nodes):
		return errorf(invalidReplicationFactor, "the replication factor is %d, but must be from 1 to %d, the number of nodes", replicas, nodes)
	case want.NumPartitions == useDefault:
		t.Spec.Partitions = s.defaultPartitions()
	default:
		t.Spec.Partitions = int(want.NumPartitions)
	}
	return checkPartitions(t.Spec.Partitions)
}

func (s *Server) checkNewAssignment(want kmsg.CreateTopicsRequestTopic) error {
	if want.NumPartitions != useDefault || want.ReplicationFactor != useDefault {
		return errorf(invalidRequest, "with a replica assignment, the number of partitions and the replication factor must be -1")
	}
	partitions := make([][]int32, len(want.ReplicaAssignment))
	for _, a := range want.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= len(partitions) || partitions[a.Partition] != nil {
			return errorf(invalidReplicaAssignment, "the assignment must have each partition from 0 to %d once", len(partitions)-1)
		}
		partitions[a.Partition] = a.Replicas
	}
	return s.checkAssignment(partitions)
}
