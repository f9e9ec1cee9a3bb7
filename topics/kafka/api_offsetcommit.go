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
	apis[kmsg.OffsetCommit] = api{
		oldest: 2, newest: 8, need: access.NeedRead,
		layout:        layout{str, i32, str, str.since(7), i64.until(4), structs(str, structs(i32, i64, i32.since(6), str))},
		handle:        coordinates((*conn).offsetCommit),
		dropAbandoned: true,
	}
}

func (c *conn) offsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) kmsg.Response {
	// The shard needs no confirmation, because a commit is bound to its term.
	if !c.confirmer.serves(c.groupShard(req.Group)) || !c.confirmAll(ctx, backend.Catalogue) {
		return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(req.Topics, notCoordinator)}
	}
	if !c.authorizeGroup(req.Group) {
		return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(req.Topics, groupAuthorizationFailed)}
	}
	var denied []kmsg.OffsetCommitRequestTopic
	req.Topics = slices.DeleteFunc(req.Topics, func(want kmsg.OffsetCommitRequestTopic) bool {
		err := c.authorize(want.Topic)
		if err != nil {
			denied = append(denied, want)
		}
		return err != nil
	})
	resp, ok := c.coordinate(ctx, req).(*kmsg.OffsetCommitResponse)
	if !ok {
		return nil
	}
	resp.Topics = append(resp.Topics, refuseCommits(denied, topicAuthorizationFailed)...)
	return resp
}

func refuseCommits(wanted []kmsg.OffsetCommitRequestTopic, c code) (refused []kmsg.OffsetCommitResponseTopic) {
	for _, want := range wanted {
		out := kmsg.OffsetCommitResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: c})
		}
		refused = append(refused, out)
	}
	return refused
}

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
