package member

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Spring Kafka continues when CreateTopics fails, and then uses the topic.
func TestRefusedTopicIsNotCreatedByItsFirstUse(t *testing.T) {
	parallel(t)
	c := testCluster(t, 1)
	c.Spec.Shards, c.Spec.AutoCreatePartitions = 1, 3
	spec := c.Spec.Nodes[0]
	defer startNode(t, c, spec.ID).end(t)
	use := func(name string) string {
		req := &kmsg.MetadataRequest{Version: 4, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}}}
		topic := askKafka[*kmsg.MetadataResponse](t, spec, req).Topics[0]
		return fmt.Sprintf("error %d, %d partitions", topic.ErrorCode, len(topic.Partitions))
	}
	eventually(t, 20*time.Second, func() bool { return use("other") == "error 0, 3 partitions" })
	for _, step := range []struct{ policy, want string }{{"", "40; error 3, 0 partitions"}, {"delete", "0; error 0, 2 partitions"}} {
		req := &kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 2, ReplicationFactor: 1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "cleanup.policy", Value: &step.policy}}}}}
		code := askKafka[*kmsg.CreateTopicsResponse](t, spec, req).Topics[0].ErrorCode
		if got := fmt.Sprintf("%d; %s", code, use("orders")); got != step.want {
			t.Errorf("cleanup.policy=%s: got %s, want %s", step.policy, got, step.want)
		}
	}
}
