package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

func TestValuesThatEqualTheDefaultAreTheTopicsOwn(t *testing.T) {
	configs := []string{"cleanup.policy", "delete", "max.message.bytes", "1048576", "retention.bytes", "-1", "retention.ms", "-1"}
	const own = "[cleanup.policy=delete max.message.bytes=1048576 retention.bytes=-1 retention.ms=-1]"
	replace := func(c *client, configs []string) {
		resource := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders"}
		for i := 0; i < len(configs); i += 2 {
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: configs[i], Value: &configs[i+1]})
		}
		ask[*kmsg.AlterConfigsResponse](c, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{resource}})
	}
	alterEach := func(c *client, op kmsg.IncrementalAlterConfigOp) {
		for i := 0; i < len(configs); i += 2 {
			ask[*kmsg.IncrementalAlterConfigsResponse](c, alterRequest(op, configs[i], configs[i+1]))
		}
	}
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("deleted", r.DeleteTopic(t.Context(), "orders", true), nil)
		ask[*kmsg.CreateTopicsResponse](c, createRequest("orders", 1, 1, configs...))
		r.equal("CreateTopics", c.ownConfigs(), own)
		topic, _ := r.TopicObject("orders")
		r.equal("limits under a later default", topic.Spec.Retention.Or(v1alpha1.Retention{Age: v1alpha1.MinRetentionAge, Bytes: 1, Messages: 1}).Limits(), "[]")

		ask[*kmsg.CreatePartitionsResponse](c, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 2}}})
		r.equal("CreatePartitions", c.ownConfigs(), own)
		alterEach(c, kmsg.IncrementalAlterConfigOpDelete)
		r.equal("removed one by one", c.ownConfigs(), "[]")
		alterEach(c, kmsg.IncrementalAlterConfigOpSet)
		r.equal("IncrementalAlterConfigs", c.ownConfigs(), own)
		replace(c, nil)
		r.equal("all removed", c.ownConfigs(), "[]")
		replace(c, configs)
		r.equal("AlterConfigs", c.ownConfigs(), own)
	})
}
