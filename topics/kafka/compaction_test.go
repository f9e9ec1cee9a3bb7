package kafka

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

func (c *client) alterOrders(op kmsg.IncrementalAlterConfigOp, name, value string) code {
	return ask[*kmsg.IncrementalAlterConfigsResponse](c, alterRequest(op, name, value)).Resources[0].ErrorCode
}

func (r *rig) compactionOfOrders() string {
	t, _ := r.TopicObject("orders")
	return fmt.Sprint(t.Spec.Compaction)
}

func TestCleanupPolicyChangesTheSpec(t *testing.T) {
	const (
		set, remove   = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete
		add, subtract = kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract
		policy, ratio = "cleanup.policy", "min.cleanable.dirty.ratio"
		noPolicy      = "{ 0s 0s 0s 0 0s}"
	)
	serve(t, func(r *rig) {
		c := r.dial()
		for _, step := range []struct {
			op                     kmsg.IncrementalAlterConfigOp
			name, value, spec, own string
		}{
			{set, "segment.ms", "5000", noPolicy, "segment.ms=5000"},
			{add, policy, "compact", "{CompactAndExpire 0s 0s 24h 50 5s}", "cleanup.policy=delete,compact segment.ms=5000"},
			{subtract, policy, "delete", "{Compact 0s 0s 24h 50 5s}", "cleanup.policy=compact segment.ms=5000"},
			{remove, "segment.ms", "", "{Compact 0s 0s 24h 50 1h}", "cleanup.policy=compact"},
			{set, ratio, "0", "{Compact 0s 0s 24h 1 1h}", "cleanup.policy=compact " + ratio + "=0.0"},
			{remove, policy, "", noPolicy, ratio + "=0.0"},
			{set, policy, "compact,delete", "{CompactAndExpire 0s 0s 24h 1 1h}", "cleanup.policy=compact,delete " + ratio + "=0.0"},
			{subtract, policy, "compact", noPolicy, "cleanup.policy=delete " + ratio + "=0.0"},
		} {
			what := fmt.Sprint(step.op, " ", step.name, "=", step.value)
			r.equal(what, c.alterOrders(step.op, step.name, step.value), none)
			r.equal(what, r.compactionOfOrders(), step.spec)
			r.equal(what, c.ownConfigs(), "["+step.own+"]")
		}
		c.alterOrders(set, policy, "compact")
		ask[*kmsg.AlterConfigsResponse](c, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders"}}})
		r.equal("AlterConfigs without settings", fmt.Sprint(r.compactionOfOrders(), c.ownConfigs()), noPolicy+"[]")
	})
}

func TestSettingsOfAManifestOutlastThePolicy(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		orders, _ := r.TopicObject("orders")
		orders.Spec.Compaction = v1alpha1.Compaction{Policy: v1alpha1.Compact, MinLag: 2e9, MaxLag: 3e9, KeepTombstones: 4e9, DirtyPercent: 10, Interval: 5e9}
		_, _, err := r.PutTopic(t.Context(), orders)
		r.equal("put", err, nil)
		r.equal("shown", c.ownConfigs(), "[cleanup.policy=compact delete.retention.ms=4000 max.compaction.lag.ms=3000 min.cleanable.dirty.ratio=0.1 min.compaction.lag.ms=2000 segment.ms=5000]")
		c.alterOrders(kmsg.IncrementalAlterConfigOpSet, "cleanup.policy", "delete")
		c.alterOrders(kmsg.IncrementalAlterConfigOpSet, "cleanup.policy", "compact")
		r.equal("compacted again", r.compactionOfOrders(), "{Compact 2s 3s 4s 10 5s}")
	})
}

func TestConflictingSettingsAreRefused(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("CreateTopics", c.createAll(
			createRequest("lags", 1, 1, "min.compaction.lag.ms", "2", "max.compaction.lag.ms", "1"),
			createRequest("changelog", 1, 1, "cleanup.policy", "compact,delete", "retention.ms", "-1", "min.compaction.lag.ms", "9223372036854775807"),
		), "[lags:40 changelog:0]")
		orders, _ := r.TopicObject("orders")
		orders.Spec.Retention.Messages = 5
		_, _, err := r.PutTopic(t.Context(), orders)
		r.equal("put", err, nil)
		r.equal("with retention.messages", c.alterOrders(kmsg.IncrementalAlterConfigOpSet, "cleanup.policy", "compact"), invalidConfig)
	})
}

func TestPolicyNeedsCompactionLevel(t *testing.T) {
	serve(t, func(r *rig) {
		r.set(func(s *nodeState) { s.level = topics.CompactionLevel - 1 })
		got := ask[*kmsg.CreateTopicsResponse](r.dial(), createRequest("state", 1, 1, "cleanup.policy", "compact")).Topics[0]
		if got.ErrorCode != invalidConfig || !strings.Contains(*got.ErrorMessage, "wiberctl rollout finish") {
			t.Error(show(got))
		}
	})
}

func TestCompactedTopicShowsNoDefaultRetention(t *testing.T) {
	serveWith(t, func(o *Options) { o.Retention.Age = 7e9 }, func(r *rig) {
		for policy, want := range map[string]string{"delete": "[7000 604800000]", "compact,delete": "[-1 3600000]"} {
			var got []string
			for _, x := range ask[*kmsg.CreateTopicsResponse](r.dial(), createRequest(policy[:6], 1, 1, "cleanup.policy", policy)).Topics[0].Configs {
				if x.Name == "retention.ms" || x.Name == "segment.ms" {
					got = append(got, *x.Value)
				}
			}
			r.equal(policy, got, want)
		}
	})
}

func TestCompactedTopicRefusesRecordsWithoutAKey(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		c.createAll(createRequest("state", 1, 1, "cleanup.policy", "compact"))
		produce := func(compress bool, keys ...[]byte) string {
			var all []batch.Record
			for _, key := range keys {
				all = append(all, batch.Record{Key: key})
			}
			records, err := batch.Build(nil, all)
			r.equal("build", err, nil)
			if compress {
				records = batch.Compress(records)
			}
			c.send(produceRequest("state", 0, records))
			p := c.produced()
			return fmt.Sprint(p.ErrorCode, " ", p.BaseOffset, " ", show(p.ErrorRecords))
		}
		long := []byte(strings.Repeat("k", 1000))
		for _, compress := range []bool{false, true} {
			r.equal("two without a key", produce(compress, long, nil, long, nil), "87 -1 [{RelativeOffset:1} {RelativeOffset:3}]")
		}
		r.equal("an empty key is a key", produce(false, long, []byte{}), "0 0 []")
		r.equal("errors for a small request", strings.Count(produce(false, make([][]byte, 40)...), "{"), 16)
	})
}

func TestDeleteRecordsNeedsThePolicyDelete(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for policy, want := range map[string]code{"compact": policyViolation, "compact,delete": none} {
			c.alterOrders(kmsg.IncrementalAlterConfigOpSet, "cleanup.policy", policy)
			r.equal(policy, ask[*kmsg.DeleteRecordsResponse](c, deleteRecordsRequest("orders", 0)).Topics[0].Partitions[0].ErrorCode, want)
		}
	})
}

func TestCreatorMayPurgeItsTopic(t *testing.T) {
	serve(t, func(r *rig) {
		r.allow(testRules)
		purge := func(name, topic string) code {
			return ask[*kmsg.DeleteRecordsResponse](r.logIn(name), deleteRecordsRequest(topic, 0)).Topics[0].Partitions[0].ErrorCode
		}
		r.equal("created", r.logIn("shop").createAll(createRequest("shop", 1, 1)), "[shop:0]")
		r.equal("the creator, another writer, another topic", []code{purge("shop", "shop"), purge("billing", "shop"), purge("billing", "orders")}, "[0 29 29]")
		r.allow(access.Rules{"shop": {Read: []string{"shop"}}})
		r.equal("a creator that may only read", purge("shop", "shop"), topicAuthorizationFailed)
	})
}
