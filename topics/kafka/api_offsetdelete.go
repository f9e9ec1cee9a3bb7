package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.OffsetDelete] = api{
		oldest: 0, newest: 0, need: access.NeedAdmin,
		layout:        layout{str, structs(str, structs(i32))},
		handle:        coordinates((*conn).offsetDelete),
		dropAbandoned: true,
	}
}

func (c *conn) offsetDelete(ctx context.Context, req *kmsg.OffsetDeleteRequest) kmsg.Response {
	switch shard := c.groupShard(req.Group); {
	case c.authorize("") != nil:
		return &kmsg.OffsetDeleteResponse{ErrorCode: groupAuthorizationFailed}
	case !c.confirmer.serves(shard) || !c.confirmAll(ctx, backend.Catalogue, shard):
		return &kmsg.OffsetDeleteResponse{ErrorCode: notCoordinator}
	}
	return c.coordinate(ctx, req)
}

// deleteOffsetsLocked removes a group's offsets in topics to which no member subscribes, and replies
// once that is in the log.
func (c *Coordinator) deleteOffsetsLocked(req *kmsg.OffsetDeleteRequest, reply func(kmsg.Response)) {
	resp := req.ResponseKind().(*kmsg.OffsetDeleteResponse)
	finish := func(c code) {
		if resp.ErrorCode = c; c != none {
			resp.Topics = nil
		}
		reply(resp)
	}
	g, refused := c.namedGroupLocked(req.Group)
	switch {
	case refused != none:
	case g.state == stateDead:
		refused = groupIDNotFound
	case len(g.members) > 0 && g.protocolType != consumerProtocol: // nothing tells which topics they read
		refused = nonEmptyGroup
	}
	if refused != none {
		finish(refused)
		return
	}
	change := topics.GroupChange{Name: req.Group, Term: g.term}
	subscribed, known := g.subscriptions()
	for _, want := range req.Topics {
		t, _ := c.o.Backend.Topic(want.Topic)
		topic := kmsg.OffsetDeleteResponseTopic{Topic: want.Topic}
		for _, p := range want.Partitions {
			out := kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition}
			switch stream, err := partition(t, p.Partition); {
			case err != nil:
				out.ErrorCode = unknownTopicOrPartition
			case subscribed[want.Topic] || !known:
				out.ErrorCode = groupSubscribedToTopic
			default:
				change.Offsets = append(change.Offsets, topics.Committed{Stream: stream, Offset: topics.NoCommit})
			}
			topic.Partitions = append(topic.Partitions, out)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	if len(change.Offsets) == 0 {
		finish(none)
		return
	}
	c.o.Backend.ChangeGroup(change, func(err error) { finish(c.changeCode(change.Name, err)) })
}

// subscriptions returns the topics to which the members of a group of consumers subscribe. known is
// false if a subscription is malformed.
func (g *group) subscriptions() (subscribed map[string]bool, known bool) {
	subscribed = map[string]bool{}
	for _, m := range g.members {
		for _, p := range m.protocols {
			names, ok := decodeSubscription(p.Metadata)
			if !ok {
				return nil, false
			}
			for _, name := range names {
				subscribed[name] = true
			}
		}
	}
	return subscribed, true
}
