package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
	"github.com/wiber/wiber/topics/wire"
)

// resource is something that has settings.
type resource struct {
	kind kmsg.ConfigResourceType
	name string
}

// configChange is a change of one setting.
type configChange = kmsg.IncrementalAlterConfigsRequestResourceConfig

func (s *Server) configCluster() kafkaconfig.Cluster {
	return kafkaconfig.Cluster{Nodes: s.replicationFactor(), Retention: s.o.Retention, Level: levelOf(s.backend)}
}

// applyChange changes a setting of t. Only a deletion may have no value.
func applyChange(t *v1alpha1.Topic, change configChange, cluster kafkaconfig.Cluster) error {
	setting, err := kafkaconfig.Find(change.Name)
	switch {
	case change.Op == kmsg.IncrementalAlterConfigOpDelete:
		if err == nil {
			setting.Unset(t)
		}
		return nil
	case err != nil:
		return err
	case change.Op == kmsg.IncrementalAlterConfigOpSet:
		return setting.Set(t, *change.Value, cluster)
	}
	return setting.Change(t, *change.Value, change.Op == kmsg.IncrementalAlterConfigOpAppend, cluster)
}

// alteration is the part of an AlterConfigs or IncrementalAlterConfigs request for one resource.
type alteration struct {
	resource
	changes      []configChange
	replace      bool // settings without a change get their defaults
	repeated     bool // the request names the resource more than once
	validateOnly bool
}

func (a *alteration) check() error {
	switch {
	case a.repeated:
		return errorf(invalidRequest, "the request names this resource more than once")
	case a.kind != kmsg.ConfigResourceTypeTopic:
		return errorf(invalidRequest, "Kafka clients can change only the settings of topics; use wiberctl apply for the cluster")
	case a.name == "":
		return errorf(invalidRequest, "the name of the topic is empty")
	case wire.CheckTopicName(a.name) != nil:
		return errorf(invalidTopic, "%s", wire.CheckTopicName(a.name).Text)
	}
	seen := map[string]bool{}
	for _, change := range a.changes {
		switch {
		case seen[change.Name]:
			return errorf(invalidRequest, "the request names the setting %.100s more than once", change.Name)
		case change.Op < kmsg.IncrementalAlterConfigOpSet || change.Op > kmsg.IncrementalAlterConfigOpSubtract:
			return errorf(invalidRequest, "unknown operation %d for the setting %.100s", change.Op, change.Name)
		case change.Value == nil && change.Op != kmsg.IncrementalAlterConfigOpDelete:
			return errorf(invalidRequest, "null value not supported for %.100s", change.Name)
		}
		seen[change.Name] = true
	}
	return nil
}

// alter makes all changes of a resource, or none.
func (c *conn) alter(ctx context.Context, a alteration) error {
	if err := a.check(); err != nil {
		return err
	}
	cluster := c.configCluster()
	return c.changeTopic(ctx, a.name, a.validateOnly, func(t *v1alpha1.Topic) error {
		if a.replace {
			for _, setting := range kafkaconfig.All() {
				setting.Unset(t)
			}
		}
		for _, change := range a.changes {
			if err := applyChange(t, change, cluster); err != nil {
				return errorf(invalidConfig, "%v", err)
			}
		}
		if err := kafkaconfig.CheckConflicts(t); err != nil {
			return errorf(invalidConfig, "%v", err)
		}
		return nil
	})
}
