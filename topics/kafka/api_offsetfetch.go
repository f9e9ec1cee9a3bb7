package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.OffsetFetch] = api{
		oldest: 1, newest: 7, need: access.NeedRead,
		layout: layout{str, structs(str, array(i32)), i8.since(7)},
		handle: coordinates((*conn).offsetFetch),
	}
}

func (c *conn) offsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest) kmsg.Response {
	if req.Topics == nil && c.reserveForState(ctx) != nil {
		return nil
	}
	if shard := c.groupShard(req.Group); !c.confirmer.serves(shard) || !c.confirmAll(ctx, backend.Catalogue, shard) {
		return refuseOffsetFetch(req, notCoordinator)
	}
	if !c.authorizeGroup(req.Group) {
		return refuseOffsetFetch(req, groupAuthorizationFailed)
	}
	resp, ok := c.coordinate(ctx, req).(*kmsg.OffsetFetchResponse)
	if !ok {
		return nil
	}
	if req.Topics == nil {
		resp.Topics = slices.DeleteFunc(resp.Topics, func(t kmsg.OffsetFetchResponseTopic) bool { return !c.who.MayRead(t.Topic) })
	}
	for _, t := range resp.Topics {
		if c.authorize(t.Topic) != nil {
			for i, p := range t.Partitions {
				t.Partitions[i] = noOffset(p.Partition, topicAuthorizationFailed)
			}
		}
	}
	return resp
}

// fetchOffsetsLocked returns a group's committed offsets. It returns -1 for a partition in which
// the group has not committed an offset.
func (c *Coordinator) fetchOffsetsLocked(req *kmsg.OffsetFetchRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	var committed []topics.Committed
	if _, resp.ErrorCode = c.groupLocked(req.Group); resp.ErrorCode == none {
		committed = c.o.Backend.Committed(req.Group)
	}
	byPartition := make(map[partitionKey]topics.Committed, len(committed))
	for _, o := range committed {
		t, ok := c.o.Backend.TopicByUID(o.UID)
		switch {
		case ok:
			byPartition[partitionKey{t.Name, int32(o.Partition)}] = o
		case !c.o.Backend.Deleted(o.UID):
			// This node's copy of the catalogue does not have the topic yet. Make the client retry:
			// if the offset were just omitted, the client would lose its position in the partition.
			resp.ErrorCode = coordinatorLoadInProgress
		}
		if !ok || req.Topics != nil {
			continue
		}
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != t.Name {
			resp.Topics = append(resp.Topics, kmsg.OffsetFetchResponseTopic{Topic: t.Name})
		}
		last := &resp.Topics[len(resp.Topics)-1]
		last.Partitions = append(last.Partitions, newFetchedOffset(o))
	}
	answered := map[partitionKey]bool{}
	for _, want := range req.Topics {
		out := kmsg.OffsetFetchResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			key := partitionKey{want.Topic, p}
			switch o, ok := byPartition[key]; {
			case answered[key]:
			case ok && resp.ErrorCode == none:
				out.Partitions = append(out.Partitions, newFetchedOffset(o))
			default:
				out.Partitions = append(out.Partitions, noOffset(p, resp.ErrorCode))
			}
			answered[key] = true
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

type fetchedOffset = kmsg.OffsetFetchResponseTopicPartition

func newFetchedOffset(o topics.Committed) fetchedOffset {
	return fetchedOffset{Partition: int32(o.Partition), Offset: int64(o.Offset), LeaderEpoch: int32(o.LeaderEpoch), Metadata: &o.Metadata}
}

// refuseOffsetFetch returns an error response. It repeats the code for each partition, because
// version 1 of the response has no error code for the request as a whole.
func refuseOffsetFetch(req *kmsg.OffsetFetchRequest, c code) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	resp.ErrorCode = c
	for _, want := range req.Topics {
		out := kmsg.OffsetFetchResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out.Partitions = append(out.Partitions, noOffset(p, c))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func noOffset(partition int32, c code) fetchedOffset {
	return fetchedOffset{Partition: partition, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: c}
}
