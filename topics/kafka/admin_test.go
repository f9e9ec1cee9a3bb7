package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/wire"
)

// createRequest returns a request to create a topic. configs lists the topic's settings as
// alternating names and values.
func createRequest(name string, partitions int32, replicas int16, configs ...string) *kmsg.CreateTopicsRequest {
	t := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: replicas}
	for pair := range slices.Chunk(configs, 2) {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: pair[0], Value: &pair[1]})
	}
	return &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{t}}
}

func alterRequest(op kmsg.IncrementalAlterConfigOp, name, value string) *kmsg.IncrementalAlterConfigsRequest {
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
	}}}
}

func metadataRequest(create bool, names ...string) *kmsg.MetadataRequest {
	req := &kmsg.MetadataRequest{AllowAutoTopicCreation: create}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return req
}

// topicsOf describes each topic by its number of partitions or its error code.
func topicsOf(resp *kmsg.MetadataResponse) (all []string) {
	for _, t := range resp.Topics {
		if t.ErrorCode != none {
			all = append(all, fmt.Sprintf("%s:error %d", orEmpty(t.Topic), t.ErrorCode))
		} else {
			all = append(all, fmt.Sprintf("%s:%d", *t.Topic, len(t.Partitions)))
		}
	}
	return all
}

func (c *client) topics(req *kmsg.MetadataRequest) []string {
	c.t.Helper()
	return topicsOf(ask[*kmsg.MetadataResponse](c, req))
}

func TestMetadataOfTopics(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		r.equal("null", c.topics(metadataRequest(true)), "[orders:2 __consumer_offsets:1]")
		r.equal("empty", c.topics(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}), "[]")
		c.sent++
		c.outc <- frame(&kmsg.MetadataRequest{}, c.sent)
		r.equal("empty in version 0", topicsOf(receive[*kmsg.MetadataResponse](c, 0)), "[orders:2 __consumer_offsets:1]")
		r.equal("by name", c.topics(metadataRequest(false, "orders", "orders", "a", "a b")), "[orders:2 a:error 3 a b:error 17]")
		r.equal("created", c.topics(metadataRequest(true, "a")), "[a:1]")
		r.NoAutoCreate = true
		r.equal("not created", c.topics(metadataRequest(true, "b")), "[b:error 3]")
		r.OnBarrier(func(context.Context, wire.Consistency, []backend.MinIndex) error { return context.DeadlineExceeded })
		r.equal("without a quorum", c.topics(metadataRequest(false, "a", "b")), "[a:1 b:error 5]")
	})
}

func TestMetadataByTopicID(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		byID := func(id [16]byte) []string {
			return c.topics(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{TopicID: id}}})
		}
		all := ask[*kmsg.MetadataResponse](c, metadataRequest(false)).Topics
		r.equal("a topic", byID(all[0].TopicID), "[orders:2]")
		r.equal("the internal topic", byID(all[1].TopicID), "[__consumer_offsets:1]")
		r.equal("error", r.DeleteTopic(t.Context(), "orders", true), nil)
		r.create("orders", 2)
		r.equal("a topic that was created again", byID(all[0].TopicID), "[:error 100]")
	})
}

func TestMetadataFollowsTheLeader(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		for leader, want := range []string{
			"3 brokers, controller 1, coordinator -1 (15), {ErrorCode:5 Leader:-1 LeaderEpoch:1 Replicas:[1 2 3] ISR:[1 2] OfflineReplicas:[3]}",
			"2 brokers, controller 1, coordinator 1 (0), {Leader:1 LeaderEpoch:1 Replicas:[1 2 3] ISR:[1 2] OfflineReplicas:[3]}",
			"2 brokers, controller 2, coordinator 2 (0), {Leader:2 LeaderEpoch:1 Replicas:[2 3 1] ISR:[2 1] OfflineReplicas:[3]}",
			"3 brokers, controller 3, coordinator 3 (0), {Leader:3 LeaderEpoch:1 Replicas:[3 1 2] ISR:[3 1 2]}",
		} {
			r.set(func(s *nodeState) { s.leader = leader })
			m := ask[*kmsg.MetadataResponse](c, metadataRequest(false, "orders"))
			f := ask[*kmsg.FindCoordinatorResponse](c, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"})
			r.equal("metadata", fmt.Sprintf("%d brokers, controller %d, coordinator %d (%d), %s", len(m.Brokers), m.ControllerID, f.NodeID, f.ErrorCode, show(m.Topics[0].Partitions[0])), want)
		}
	})
}

func TestConsumerOffsetsTopicIsInternalAndEmpty(t *testing.T) {
	serve(t, func(r *rig) {
		const name = "__consumer_offsets"
		c, req := r.dial(), fetchRequest(0, 0)
		req.Topics[0].Topic = name
		r.equal("internal", ask[*kmsg.MetadataResponse](c, metadataRequest(true, name)).Topics[0].IsInternal, true)
		r.equal("end", c.listOffset(name, latest), "0 at -1")
		r.equal("fetch", c.fetch(req), "[] after 5s")
		r.equal("stored topics", len(r.Topics("", 10)), 1)
	})
}

func TestCreateTopics(t *testing.T) {
	validate := func(req *kmsg.CreateTopicsRequest) *kmsg.CreateTopicsRequest {
		req.ValidateOnly = true
		return req
	}
	assigned := createRequest("x", -1, -1)
	assigned.Topics[0].ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1}}}
	serve(t, func(r *rig) {
		c := r.dial()
		for _, x := range []struct {
			req  *kmsg.CreateTopicsRequest
			want code
		}{
			{createRequest("a", -1, -1), 0},
			{createRequest("b", 3, 1, "cleanup.policy", "delete", "min.insync.replicas", "2"), 0},
			{validate(createRequest("x", 1, 3)), 0},
			{createRequest("x y", 1, 3), 17},
			{createRequest("a", 1, 3), 36},
			{validate(createRequest("a", 1, 3)), 36},
			{createRequest("__consumer_offsets", 1, 3), 36},
			{createRequest("x", 0, 3), 37},
			{createRequest("x", v1alpha1.MaxPartitions+1, 3), 37},
			{createRequest("x", 1, 4), 38},
			{validate(assigned), 0},
			{createRequest("x", 1, 3, "cleanup.policy", ""), 40},
		} {
			r.equal(show(x.req), ask[*kmsg.CreateTopicsResponse](c, x.req).Topics[0].ErrorCode, x.want)
		}
		r.equal("topics", c.topics(metadataRequest(false)), "[a:1 b:3 orders:2 __consumer_offsets:1]")
	})
}

func TestCreatePartitions(t *testing.T) {
	serve(t, func(r *rig) {
		c := r.dial()
		grow := func(topic string, count int32, validate bool) code {
			req := &kmsg.CreatePartitionsRequest{ValidateOnly: validate, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}}
			return ask[*kmsg.CreatePartitionsResponse](c, req).Topics[0].ErrorCode
		}
		r.equal("codes", []code{grow("orders", 4, false), grow("orders", 9, true), grow("orders", 4, false), grow("orders", 1<<30, false), grow("missing", 4, false)}, "[0 0 37 37 3]")
		r.equal("topics", c.topics(metadataRequest(false, "orders")), "[orders:4]")
	})
}

func TestDeleteTopicsRespectsTheDeletionPolicy(t *testing.T) {
	serve(t, func(r *rig) {
		c, kept := r.dial(), v1alpha1.NewTopic()
		kept.Name = "kept"
		_, _, err := r.PutTopic(t.Context(), kept)
		r.equal("error", err, nil)
		c.topics(metadataRequest(true, "implicit"))
		ask[*kmsg.CreateTopicsResponse](c, createRequest("created", 1, 1))
		var codes []code
		for _, topic := range ask[*kmsg.DeleteTopicsResponse](c, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"created", "implicit", "kept", "missing"}}).Topics {
			codes = append(codes, topic.ErrorCode)
		}
		r.equal("codes", codes, "[0 0 44 3]")
		r.equal("topics", c.topics(metadataRequest(false)), "[kept:1 orders:2 __consumer_offsets:1]")
	})
}

func describeRequest(topic string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}}
}

// ownConfigs returns the settings of "orders" that are not defaults.
func (c *client) ownConfigs() (own []string) {
	c.t.Helper()
	for _, x := range ask[*kmsg.DescribeConfigsResponse](c, describeRequest("orders")).Resources[0].Configs {
		if x.Source != kmsg.ConfigSourceDefaultConfig {
			own = append(own, x.Name+"="+*x.Value)
		}
	}
	return own
}

func TestConfigs(t *testing.T) {
	const set, remove, add = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpDelete, kmsg.IncrementalAlterConfigOpAppend
	serve(t, func(r *rig) {
		c := r.dial()
		alter := func(op kmsg.IncrementalAlterConfigOp, name, value string) code {
			return ask[*kmsg.IncrementalAlterConfigsResponse](c, alterRequest(op, name, value)).Resources[0].ErrorCode
		}
		r.equal("accepted", []code{alter(set, "retention.ms", "3600000"), alter(set, "retention.bytes", "9000000"), alter(set, "max.message.bytes", "100")}, "[0 0 0]")
		r.equal("refused", []code{
			alter(set, "segment.days", "1"), alter(set, "retention.ms", "soon"), alter(set, "retention.ms", "-2"),
			alter(set, "max.message.bytes", "-1"), alter(set, "message.timestamp.type", "LogAppendTime"), alter(add, "cleanup.policy", "shrink"),
		}, "[40 40 40 40 40 40]")
		r.equal("set", c.ownConfigs(), "[max.message.bytes=100 retention.bytes=9000000 retention.ms=3600000]")
		c.send(produceRequest("orders", 0, records(101, 1)))
		r.equal("a message above the limit", c.produced().ErrorCode, messageTooLarge)
		r.equal("removed", []any{alter(remove, "max.message.bytes", ""), alter(set, "retention.bytes", "-1"), c.ownConfigs()}, "[0 0 [retention.bytes=-1 retention.ms=3600000]]")
		ask[*kmsg.AlterConfigsResponse](c, sample(kmsg.AlterConfigs, 2))
		r.equal("replaced", c.ownConfigs(), "[retention.bytes=5000000]")
		r.equal("an unknown topic", ask[*kmsg.DescribeConfigsResponse](c, describeRequest("missing")).Resources[0].ErrorCode, unknownTopicOrPartition)
	})
}

func TestRepeatedResourcesAreDescribedOnce(t *testing.T) {
	serve(t, func(r *rig) {
		req := describeRequest("orders")
		req.Resources = slices.Repeat(req.Resources, 100)
		r.equal("resources", len(ask[*kmsg.DescribeConfigsResponse](r.dial(), req).Resources), 1)
	})
}

// In old versions of the protocol, a string has at most 32,767 bytes. An error message that quotes
// a name or a value of that length must shorten it, or the response would be malformed.
func TestErrorMessagesFitIntoAResponse(t *testing.T) {
	serve(t, func(r *rig) {
		c, long := r.dial(), strings.Repeat("x", 32_767)
		for _, config := range [][]string{{long, "1"}, {"cleanup.policy", long}, {"retention.ms", long}} {
			req := createRequest("a", 1, 1, config...)
			req.Version = 4
			r.equal("code", ask[*kmsg.CreateTopicsResponse](c, req).Topics[0].ErrorCode, invalidConfig)
		}
		req := describeRequest(long)
		req.Version = 1
		r.equal("code", ask[*kmsg.DescribeConfigsResponse](c, req).Resources[0].ErrorCode, invalidTopic)
	})
}
