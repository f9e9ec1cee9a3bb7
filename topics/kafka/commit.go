package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
)

// commitLocked stores a consumer group's offsets, and replies once they are in the log.
func (c *Coordinator) commitLocked(req *kmsg.OffsetCommitRequest, reply func(kmsg.Response)) {
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	g, refused := c.groupLocked(req.Group)
	if refused == none {
		refused = g.mayCommit(req)
	}
	change := topics.GroupChange{Name: req.Group}
	var accepted []*kmsg.OffsetCommitResponseTopicPartition
	for _, want := range req.Topics {
		t, _ := c.o.Backend.Topic(want.Topic)
		outs := make([]kmsg.OffsetCommitResponseTopicPartition, len(want.Partitions))
		resp.Topics = append(resp.Topics, kmsg.OffsetCommitResponseTopic{Topic: want.Topic, Partitions: outs})
		for i, p := range want.Partitions {
			out := &outs[i]
			out.Partition = p.Partition
			switch stream, err := partition(t, p.Partition); {
			case refused != none:
				out.ErrorCode = refused
			case err != nil:
				out.ErrorCode = unknownTopicOrPartition
			case len(orEmpty(p.Metadata)) > topics.MaxCommitMetadataBytes:
				out.ErrorCode = offsetMetadataTooLarge
			default:
				o := topics.Committed{Stream: stream, Offset: topics.NoCommit, LeaderEpoch: uint32(p.LeaderEpoch), Metadata: orEmpty(p.Metadata)}
				if p.Offset >= 0 {
					o.Offset = uint64(p.Offset)
				}
				change.Offsets, accepted = append(change.Offsets, o), append(accepted, out)
			}
		}
	}
	if len(accepted) == 0 {
		reply(resp)
		return
	}
	change.Term = g.term
	if len(g.members) == 0 {
		// Offsets of deleted topics are normally removed by group.save after a rebalance. A group
		// without members never rebalances, so remove them with this commit.
		change.Offsets = append(change.Offsets, c.obsoleteOffsets(g.name)...)
	}
	c.o.Backend.ChangeGroup(change, func(err error) {
		code := c.changeCode(change.Name, err)
		for _, out := range accepted {
			out.ErrorCode = code
		}
		reply(resp)
	})
}

// mayCommit returns an error code unless the sender of the request may commit offsets. A client
// that is not a member may commit only while the group has no members. Members may still commit
// while a rebalance is being prepared, because that is when they record their progress in the
// partitions that they give up.
func (g *group) mayCommit(req *kmsg.OffsetCommitRequest) code {
	if req.Generation < 0 && len(g.members) == 0 {
		return none
	}
	_, c := g.current(req.MemberID, req.InstanceID, req.Generation)
	if c == none && g.state == stateCompleting {
		return rebalanceInProgress
	}
	return c
}

// obsoleteOffsets returns the changes that remove a group's offsets in deleted topics.
func (c *Coordinator) obsoleteOffsets(name string) (removals []topics.Committed) {
	for _, o := range c.o.Backend.Committed(name) {
		if c.o.Backend.Deleted(o.UID) {
			removals = append(removals, topics.Committed{Stream: o.Stream, Offset: topics.NoCommit})
		}
	}
	return removals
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
