package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeTopicPartitions] = api{
		oldest: 0, newest: 0, need: access.NeedRead,
		layout: layout{structs(str), i32, optional(str, i32)},
		handle: responds((*conn).describeTopicPartitions),
	}
}

// maxDescribedPartitions limits the partitions in one response, like Kafka's
// max.request.partition.size.limit. The client gets a cursor for the rest.
const maxDescribedPartitions = 2000

func (c *conn) describeTopicPartitions(ctx context.Context, req *kmsg.DescribeTopicPartitionsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	var from kmsg.DescribeTopicPartitionsRequestCursor
	var names []string
	for _, want := range req.Topics {
		names = append(names, want.Topic)
	}
	if req.Cursor != nil {
		if from = *req.Cursor; from.Partition < 0 || names != nil && !slices.Contains(names, from.Topic) {
			for i := range names {
				resp.Topics = append(resp.Topics, kmsg.DescribeTopicPartitionsResponseTopic{Topic: &names[i], ErrorCode: invalidRequest, AuthorizedOperations: noOperations})
			}
			return resp
		}
	}
	room := min(max(req.ResponsePartitionLimit, 1), maxDescribedPartitions)
	listed, err := c.topicsFrom(ctx, names, from.Topic)
	if err != nil || c.reserve(ctx, (len(names)+int(room))*elementBytes) != nil {
		return nil
	}
	v := c.view()
	placements := v.placements()
	for _, t := range listed {
		name, number := t.name(), int32(0)
		if *name == from.Topic {
			number = from.Partition
		}
		if room > 0 {
			topic := kmsg.DescribeTopicPartitionsResponseTopic{Topic: name, ErrorCode: t.failure, TopicID: t.id(),
				IsInternal: t.topic == offsetsTopic, AuthorizedOperations: t.operations(c.who)}
			for ; number < int32(t.partitions()) && room > 0; number, room = number+1, room-1 {
				p := placements[c.raftGroup(t.topic.Stream(uint32(number)))]
				topic.Partitions = append(topic.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
					Partition: number, LeaderID: p.leader, LeaderEpoch: p.epoch, Replicas: p.replicas, ISR: p.inSync,
					OfflineReplicas: v.offline, EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{},
				})
			}
			if resp.Topics = append(resp.Topics, topic); number >= int32(t.partitions()) {
				continue
			}
		}
		resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: *name, Partition: number}
		break
	}
	return resp
}

// topicsFrom returns the named topics, or all if names is nil. They are sorted by name, and begin
// with first or the next one after it.
func (c *conn) topicsFrom(ctx context.Context, names []string, first string) (listed []listedTopic, err error) {
	if names == nil {
		listed, err = c.allTopics(ctx)
	} else {
		req := &kmsg.MetadataRequest{Version: apis[kmsg.Metadata].newest}
		for i := range names {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &names[i]})
		}
		listed = c.requestedTopics(ctx, req)
	}
	listed = slices.DeleteFunc(listed, func(t listedTopic) bool { return *t.name() < first })
	slices.SortFunc(listed, func(a, b listedTopic) int { return strings.Compare(*a.name(), *b.name()) })
	return listed, err
}
