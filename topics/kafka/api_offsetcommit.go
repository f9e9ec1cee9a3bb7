package kafka

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.OffsetCommit] = api{
		oldest: 1, newest: 9, need: access.NeedRead,
		layout: layout{str, i32, str, str.since(7), i64.since(2).until(4),
			structs(str, structs(i32, i64, i64.until(1), i32.since(6), str))},
		handle:        coordinates((*conn).offsetCommit),
		dropAbandoned: true,
	}
}

func (c *conn) offsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest) kmsg.Response {
	// The shard needs no confirmation, because a commit is bound to its term.
	if !c.confirmer.serves(c.groupShard(req.Group)) || !c.confirmAll(ctx, backend.Catalogue) {
		return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(notCoordinator, req.Topics...)}
	}
	if !c.authorizeGroup(req.Group) {
		return &kmsg.OffsetCommitResponse{Version: req.Version, Topics: refuseCommits(groupAuthorizationFailed, req.Topics...)}
	}
	var allowed []kmsg.OffsetCommitRequestTopic
	var refused []kmsg.OffsetCommitResponseTopic
	refusal := c.faults.refusal(req)
	for _, want := range req.Topics {
		if failure := c.code(cmp.Or(c.authorize(want.Topic), refusal.of(want.Topic))); failure != none {
			refused = append(refused, refuseCommits(failure, want)...)
		} else {
			allowed = append(allowed, want)
		}
	}
	req.Topics = allowed
	resp, ok := c.coordinate(ctx, req).(*kmsg.OffsetCommitResponse)
	if !ok || c.holdResponse(ctx, resp) != nil {
		return nil
	}
	resp.Topics = append(resp.Topics, refused...)
	return resp
}

func refuseCommits(c code, wanted ...kmsg.OffsetCommitRequestTopic) (refused []kmsg.OffsetCommitResponseTopic) {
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
	kafkaRules := levelOf(c.o.Backend) >= topics.KafkaLevel
	if req.Group == "" && !kafkaRules {
		c.o.Logger.Warn(`refused a commit without a group id; set group.id in the client, or run "wiberctl rollout finish"`)
		refused = invalidGroupID
	}
	var fenced code
	if refused == none {
		fenced = g.mayCommit(req)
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
			case fenced != none:
				out.ErrorCode = fenced
			case len(orEmpty(p.Metadata)) > topics.MaxCommitMetadataBytes:
				out.ErrorCode = offsetMetadataTooLarge
			default:
				o := topics.Committed{Stream: stream, Offset: topics.NoCommit, LeaderEpoch: uint32(p.LeaderEpoch), Metadata: orEmpty(p.Metadata)}
				if p.Offset >= 0 || kafkaRules { // older programs would report a negative offset as a huge one
					o.Offset = topics.StoredOffset(p.Offset)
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
	if planted.Bug == planted.CommitBeforeSaved {
		c.o.Backend.ChangeGroup(change, func(error) {})
		reply(resp)
		return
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
	switch {
	case req.Generation < 0 && len(g.members) == 0:
		return none
	case g.state == stateDead && req.Version >= 9:
		return groupIDNotFound
	case g.state == stateDead:
		return illegalGeneration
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
