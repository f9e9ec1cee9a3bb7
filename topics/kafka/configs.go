package kafka

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// setting is a setting of Wiber's topics that has an equivalent in Kafka, so that Kafka clients can
// read and change it.
type setting struct {
	name        string
	kind        kmsg.ConfigType
	least, most int64
	unlimited   bool // noLimit is valid too
	// The functions that read and write the setting:
	//   - own returns the value that is set on the topic itself, or 0 if the topic uses the default.
	//   - effective returns the value that applies, which may be the default. 0 means noLimit.
	//   - set stores a value in the topic's spec; 0 selects the default.
	own, effective func(*v1alpha1.Topic) int64
	set            func(*v1alpha1.TopicSpec, int64)
}

var settings = []setting{{
	name: "max.message.bytes", kind: kmsg.ConfigTypeInt, least: 1, most: v1alpha1.MaxMessageBytes,
	own: func(t *v1alpha1.Topic) int64 {
		if t.Spec.MaxMessageBytes == v1alpha1.DefaultMaxMessageBytes {
			return 0
		}
		return int64(t.Spec.MaxMessageBytes)
	},
	effective: func(t *v1alpha1.Topic) int64 { return int64(t.Spec.MaxMessageBytes) },
	set: func(s *v1alpha1.TopicSpec, n int64) {
		s.MaxMessageBytes = cmp.Or(int(n), v1alpha1.DefaultMaxMessageBytes)
	},
}, {
	name: "retention.bytes", kind: kmsg.ConfigTypeLong, least: 1, most: math.MaxInt64, unlimited: true,
	own:       func(t *v1alpha1.Topic) int64 { return t.Spec.Retention.Bytes },
	effective: func(t *v1alpha1.Topic) int64 { return t.Spec.Retention.Or(t.Status.Retention).Finite().Bytes },
	set:       func(s *v1alpha1.TopicSpec, n int64) { s.Retention.Bytes = n },
}, {
	name: "retention.ms", kind: kmsg.ConfigTypeLong, least: millis(v1alpha1.MinRetentionAge), most: millis(v1alpha1.MaxRetentionAge), unlimited: true,
	own:       func(t *v1alpha1.Topic) int64 { return millis(t.Spec.Retention.Age) },
	effective: func(t *v1alpha1.Topic) int64 { return millis(t.Spec.Retention.Or(t.Status.Retention).Finite().Age) },
	set: func(s *v1alpha1.TopicSpec, ms int64) {
		s.Retention.Age = v1alpha1.Duration(time.Duration(ms) * time.Millisecond)
		if ms == noLimit {
			// Kafka clients can neither see nor change the limit on the number of messages. The
			// cluster's default for it would remove records that they believe to be kept.
			s.Retention.Age, s.Retention.Messages = v1alpha1.Forever, cmp.Or(s.Retention.Messages, noLimit)
		}
	},
}}

func millis(d v1alpha1.Duration) int64 { return d.Duration().Milliseconds() }

// noLimit is the value that means "no limit" in Kafka's retention settings.
const noLimit = v1alpha1.NoLimit

type config = kmsg.DescribeConfigsResponseResourceConfig

// fixedConfigs returns those of Kafka's topic settings that have only one possible value in Wiber.
func (s *Server) fixedConfigs() []config {
	fixed := func(name, value string, kind kmsg.ConfigType) config {
		return config{Name: name, Value: &value, ConfigType: kind, ReadOnly: true, Source: kmsg.ConfigSourceDefaultConfig}
	}
	return []config{
		fixed("cleanup.policy", "delete", kmsg.ConfigTypeList),
		fixed("compression.type", "producer", kmsg.ConfigTypeString),
		fixed("message.timestamp.type", "CreateTime", kmsg.ConfigTypeString),
		fixed("min.insync.replicas", strconv.Itoa(s.replicationFactor()/2+1), kmsg.ConfigTypeInt),
	}
}

// topicConfigs returns all settings of a topic that Kafka clients can see, under their Kafka names.
func (s *Server) topicConfigs(t *v1alpha1.Topic) []config {
	all := s.fixedConfigs()
	for _, x := range settings {
		c := config{Name: x.name, Value: new(strconv.FormatInt(cmp.Or(x.effective(t), noLimit), 10)), ConfigType: x.kind, Source: kmsg.ConfigSourceDefaultConfig}
		if x.own(t) != 0 {
			c.Source = kmsg.ConfigSourceDynamicTopicConfig
		}
		all = append(all, c)
	}
	marked := markedConfigs(t)
	for i := range all {
		if slices.Contains(marked, all[i].Name) {
			all[i].Source = kmsg.ConfigSourceDynamicTopicConfig
		}
	}
	return all
}

// markedConfigs returns the settings that are the topic's own although its spec does not show that.
func markedConfigs(t *v1alpha1.Topic) []string {
	return strings.FieldsFunc(t.Annotations[v1alpha1.AnnotationKafkaConfigs], func(c rune) bool { return c == ',' })
}

// markConfig adds a setting to markedConfigs, or removes it.
func markConfig(t *v1alpha1.Topic, name string, own bool) {
	names := slices.DeleteFunc(markedConfigs(t), func(other string) bool { return other == name })
	if own {
		names = append(names, name)
	}
	if len(names) == 0 {
		delete(t.Annotations, v1alpha1.AnnotationKafkaConfigs)
		return
	}
	if t.Annotations == nil {
		t.Annotations = map[string]string{}
	}
	slices.Sort(names)
	t.Annotations[v1alpha1.AnnotationKafkaConfigs] = strings.Join(names, ",")
}

// setConfig changes a setting of the topic. A nil value selects the default.
func (s *Server) setConfig(t *v1alpha1.Topic, name string, value *string) error {
	for _, c := range s.fixedConfigs() {
		if c.Name == name && value != nil && *value != *c.Value {
			return errorf(invalidConfig, "%s=%.100s is not supported: it is always %s", name, *value, *c.Value)
		}
		if c.Name == name {
			markConfig(t, name, value != nil)
			return nil
		}
	}
	i := slices.IndexFunc(settings, func(x setting) bool { return x.name == name })
	if i < 0 {
		var names []string
		for _, c := range s.topicConfigs(t) {
			names = append(names, c.Name)
		}
		return errorf(invalidConfig, "the setting %.100s is not supported; topics have only %s", name, strings.Join(names, ", "))
	}
	x := settings[i]
	var n int64
	if value != nil {
		var err error
		if n, err = x.parse(*value); err != nil {
			return err
		}
	}
	x.set(&t.Spec, n)
	markConfig(t, name, value != nil && x.own(t) == 0)
	return nil
}

func (x *setting) parse(value string) (int64, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
	if err == nil && (n >= x.least && n <= x.most || n == noLimit && x.unlimited) {
		return n, nil
	}
	or := ""
	if x.unlimited {
		or = ", or -1 for no limit"
	}
	return 0, errorf(invalidConfig, "%s=%.100s is not valid: it must be a number from %d to %d%s", x.name, value, x.least, x.most, or)
}

// configure changes the settings of the resource that a request names, which must be a topic.
func (c *conn) configure(ctx context.Context, kind kmsg.ConfigResourceType, name string, validateOnly bool, change func(*v1alpha1.Topic) error) (code, *string) {
	if kind != kmsg.ConfigResourceTypeTopic {
		return invalidRequest, new("Kafka clients can change only the settings of topics; use wiberctl apply for the cluster")
	}
	return c.problem(c.changeTopic(ctx, name, validateOnly, change))
}
