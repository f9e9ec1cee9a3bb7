package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/internal/kafkaconfig"
	"github.com/wiber/wiber/topics/wire"
)

func init() {
	apis[kmsg.DescribeConfigs] = api{
		oldest: 1, newest: 4, need: access.NeedRead,
		layout: layout{structs(i8, str, array(str)), i8, i8.since(3)},
		handle: responds((*conn).describeConfigs),
	}
}

type (
	config  = kmsg.DescribeConfigsResponseResourceConfig
	synonym = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
)

func (c *conn) describeConfigs(ctx context.Context, req *kmsg.DescribeConfigsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	if c.reserveConfigs(ctx, len(req.Resources)) != nil {
		return nil
	}
	// Describe each resource only once, so that a small request that repeats a resource cannot
	// cause a huge response.
	key := func(r kmsg.DescribeConfigsRequestResource) resource { return resource{r.ResourceType, r.ResourceName} }
	withRepeats(req.Resources, key, func(want kmsg.DescribeConfigsRequestResource, _ bool) {
		out := kmsg.DescribeConfigsResponseResource{ResourceType: want.ResourceType, ResourceName: want.ResourceName}
		all, err := c.resourceConfigs(ctx, key(want))
		out.ErrorCode, out.ErrorMessage = c.adminProblem(err)
		out.Configs = slices.DeleteFunc(all, func(x config) bool { return len(want.ConfigNames) > 0 && !slices.Contains(want.ConfigNames, x.Name) })
		for i := range out.Configs {
			if !req.IncludeSynonyms {
				out.Configs[i].ConfigSynonyms = nil
			}
			if !req.IncludeDocumentation {
				out.Configs[i].Documentation = nil
			}
		}
		resp.Resources = append(resp.Resources, out)
	})
	return resp
}

func (c *conn) resourceConfigs(ctx context.Context, r resource) ([]config, error) {
	switch r.kind {
	case kmsg.ConfigResourceTypeTopic:
		if err := wire.CheckTopicName(r.name); err != nil {
			return nil, errorf(invalidTopic, "%s", err.Text)
		}
		if t, _ := c.topic(r.name); t == offsetsTopic {
			return c.topicConfigs(v1alpha1.NewTopic()), nil
		}
		t, err := c.currentTopic(ctx, r.name)
		if err != nil {
			return nil, err
		}
		return c.topicConfigs(t), nil
	case kmsg.ConfigResourceTypeBroker:
		if r.name == "" { // the defaults that clients have set for all brokers
			return nil, nil
		}
		if !slices.ContainsFunc(c.backend.Brokers(), func(b Broker) bool { return strconv.Itoa(b.ID) == r.name }) {
			return nil, errorf(invalidRequest, "unknown broker id %.100s", r.name)
		}
		return c.brokerConfigs(r.name), nil
	case kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics, kmsg.ConfigResourceTypeGroupConfig:
		return nil, nil
	}
	return nil, errorf(invalidRequest, "unknown resource type %d", r.kind)
}

// topicConfigs returns all settings of a topic. The synonyms of each are the values that could
// apply, in the order of their precedence.
func (s *Server) topicConfigs(t *v1alpha1.Topic) []config {
	cluster, settings := s.configCluster(), kafkaconfig.All()
	all := make([]config, len(settings))
	for i := range settings {
		setting := &settings[i]
		x := defaultConfig(setting, t, cluster)
		if value, ok := setting.Own(t, cluster); ok {
			x.Value, x.Source = new(value), kmsg.ConfigSourceDynamicTopicConfig
			x.ConfigSynonyms = slices.Insert(x.ConfigSynonyms, 0, synonym{Name: x.Name, Value: x.Value, Source: x.Source})
		}
		all[i] = x
	}
	return all
}

func defaultConfig(setting *kafkaconfig.Setting, t *v1alpha1.Topic, cluster kafkaconfig.Cluster) config {
	value, configured := setting.DefaultFor(t, cluster)
	x := config{Name: setting.Name, Value: &value, Source: brokerSource(configured), ConfigType: kmsg.ConfigType(setting.Type), Documentation: &setting.Doc}
	if setting.Broker != "" {
		x.ConfigSynonyms = []synonym{{Name: setting.Broker, Value: x.Value, Source: x.Source}}
	}
	return x
}

func brokerSource(configured bool) kmsg.ConfigSource {
	if configured {
		return kmsg.ConfigSourceStaticBrokerConfig
	}
	return kmsg.ConfigSourceDefaultConfig
}

// brokerConfigs returns the defaults for topics, and those other settings of Kafka's brokers that
// have an equivalent. All nodes have the same, except for the id.
func (s *Server) brokerConfigs(id string) (all []config) {
	cluster, settings, plain := s.configCluster(), kafkaconfig.All(), v1alpha1.NewTopic()
	for i := range settings {
		if x := defaultConfig(&settings[i], plain, cluster); settings[i].Broker != "" {
			x.Name, x.ReadOnly = settings[i].Broker, true
			all = append(all, x)
		}
	}
	add := func(name string, kind kmsg.ConfigType, value any, configured bool, doc string) {
		v := synonym{Name: name, Value: new(fmt.Sprint(value)), Source: brokerSource(configured)}
		all = append(all, config{Name: name, Value: v.Value, Source: v.Source, ReadOnly: true, ConfigType: kind, Documentation: &doc, ConfigSynonyms: []synonym{v}})
	}
	const boolean, integer, long = kmsg.ConfigTypeBoolean, kmsg.ConfigTypeInt, kmsg.ConfigTypeLong
	partitions, delay := s.defaultPartitions(), s.o.InitialRebalanceDelay
	add("auto.create.topics.enable", boolean, !s.o.NoAutoCreate, s.o.NoAutoCreate, "The cluster's autoCreateTopics.")
	add("broker.id", integer, id, true, "The number of the node.")
	add("connections.max.idle.ms", long, idleTimeout.Milliseconds(), false, "A connection is closed after this time without a request.")
	add("default.replication.factor", integer, cluster.Nodes, false, "The number of nodes, because each stores every partition.")
	add("delete.topic.enable", boolean, true, false, "Clients may delete the topics whose deletionPolicy allows it.")
	add("group.initial.rebalance.delay.ms", integer, delay.Milliseconds(), delay != 0, "The cluster's initialRebalanceDelay.")
	add("group.max.session.timeout.ms", integer, maxSessionTimeout.Milliseconds(), false, "The longest session timeout of a consumer.")
	add("group.min.session.timeout.ms", integer, minSessionTimeout.Milliseconds(), false, "The shortest session timeout of a consumer.")
	add("node.id", integer, id, true, "The number of the node.")
	add("num.partitions", integer, partitions, partitions != 1, "The cluster's autoCreatePartitions.")
	add("offset.metadata.max.bytes", integer, topics.MaxCommitMetadataBytes, false, "The size limit for the metadata of a commit.")
	add("offsets.retention.minutes", integer, topics.GroupSilenceUS/time.Minute.Microseconds(), false, "How long an unused group keeps its offsets.")
	add("socket.request.max.bytes", integer, maxProduceBytes, false, "The size limit for a produce request.")
	slices.SortFunc(all, func(a, b config) int { return cmp.Compare(a.Name, b.Name) })
	return all
}
