package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics/backend"
)

func init() {
	apis[kmsg.OffsetFetch] = api{
		oldest: 1, newest: 9, need: access.NeedRead,
		layout: layout{str.until(7), structs(str, array(i32)).until(7),
			structs(str, str.since(9), i32.since(9), structs(str, array(i32))).since(8), i8.since(7)},
		handle: coordinates((*conn).offsetFetch),
	}
}

// From version 8 on, a request has a list of groups. Earlier versions are converted to that form.
type (
	askedGroup    = kmsg.OffsetFetchRequestGroup
	askedTopic    = kmsg.OffsetFetchRequestGroupTopic
	fetchedGroup  = kmsg.OffsetFetchResponseGroup
	fetchedTopic  = kmsg.OffsetFetchResponseGroupTopic
	fetchedOffset = kmsg.OffsetFetchResponseGroupTopicPartition
)

func (c *conn) offsetFetch(ctx context.Context, req *kmsg.OffsetFetchRequest) kmsg.Response {
	groups, raftGroups := askedGroups(req), []uint64{}
	if slices.ContainsFunc(groups, func(g askedGroup) bool { return g.Topics == nil }) && c.reserveForState(ctx) != nil {
		return nil
	}
	for _, g := range groups {
		if shard := c.groupShard(g.Group); c.confirmer.serves(shard) {
			raftGroups = append(raftGroups, backend.Catalogue, shard)
		}
	}
	confirmed := c.confirm(ctx, raftGroups...)
	defer signal(c.groupsc)
	return answerOffsetFetch(req, func(want askedGroup, seen *repeats) fetchedGroup {
		switch {
		case !slices.Contains(confirmed, backend.Catalogue) || !slices.Contains(confirmed, c.groupShard(want.Group)):
			return fetchedGroup{ErrorCode: notCoordinator}
		case !c.authorizeGroup(want.Group):
			seen.answered(want.Group, maxRepeatedBytes) // the check is expensive, too
			return fetchedGroup{ErrorCode: groupAuthorizationFailed}
		}
		out := c.coordinator.fetchGroup(want, seen)
		if want.Topics == nil {
			out.Topics = slices.DeleteFunc(out.Topics, func(t fetchedTopic) bool { return !c.who.MayRead(t.Topic) })
		}
		for _, t := range out.Topics {
			if failure := c.code(c.authorize(t.Topic)); failure != none {
				for i, p := range t.Partitions {
					t.Partitions[i] = noOffset(p.Partition, failure)
				}
			}
		}
		return out
	})
}

func askedGroups(req *kmsg.OffsetFetchRequest) []askedGroup {
	if req.Version >= 8 {
		return req.Groups
	}
	g := askedGroup{Group: req.Group}
	if req.Topics != nil { // null asks for all topics
		g.Topics = []askedTopic{}
	}
	for _, t := range req.Topics {
		g.Topics = append(g.Topics, askedTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	return []askedGroup{g}
}

// answerOffsetFetch calls fetch for each group of a request, and returns the response.
func answerOffsetFetch(req *kmsg.OffsetFetchRequest, fetch func(askedGroup, *repeats) fetchedGroup) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
	var seen repeats
	for _, want := range askedGroups(req) {
		out := fetchedGroup{ErrorCode: invalidRequest}
		if seen.admit(want.Group) {
			out = fetch(want, &seen)
		}
		out.Group = want.Group
		resp.Groups = append(resp.Groups, out)
	}
	if req.Version >= 8 {
		return resp
	}
	g := resp.Groups[0]
	resp.Groups, resp.ErrorCode = nil, g.ErrorCode
	if g.ErrorCode != none { // version 1 has no error code for the request as a whole
		for _, want := range req.Topics {
			out := fetchedTopic{Topic: want.Topic}
			for _, p := range want.Partitions {
				out.Partitions = append(out.Partitions, noOffset(p, g.ErrorCode))
			}
			g.Topics = append(g.Topics, out)
		}
	}
	for _, t := range g.Topics {
		out := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func (c *Coordinator) fetchOffsetsLocked(req *kmsg.OffsetFetchRequest) kmsg.Response {
	return answerOffsetFetch(req, func(want askedGroup, seen *repeats) fetchedGroup { return c.fetchGroupLocked(want, seen) })
}

func (c *Coordinator) fetchGroup(want askedGroup, seen *repeats) fetchedGroup {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fetchGroupLocked(want, seen)
}

// fetchGroupLocked returns a group's committed offsets, or an error code without topics.
func (c *Coordinator) fetchGroupLocked(want askedGroup, seen *repeats) fetchedGroup {
	if _, refused := c.groupLocked(want.Group); refused != none {
		return fetchedGroup{ErrorCode: refused}
	}
	var all []fetchedTopic
	committed, bytes := map[partitionKey]fetchedOffset{}, 0
	defer func() { seen.answered(want.Group, bytes) }()
	for _, o := range c.o.Backend.Committed(want.Group) {
		p := fetchedOffset{Partition: int32(o.Partition), Offset: o.ClientOffset(), LeaderEpoch: int32(o.LeaderEpoch), Metadata: &o.Metadata}
		bytes += offsetBytes(p)
		t, ok := c.o.Backend.TopicByUID(o.UID)
		switch {
		case !ok && c.o.Backend.Deleted(o.UID):
		case !ok:
			// This node's copy of the catalogue does not have the topic yet. Make the client retry:
			// if the offset were just omitted, the client would lose its position in the partition.
			return fetchedGroup{ErrorCode: coordinatorLoadInProgress}
		case want.Topics != nil:
			committed[partitionKey{t.Name, p.Partition}] = p
		case len(all) > 0 && all[len(all)-1].Topic == t.Name:
			all[len(all)-1].Partitions = append(all[len(all)-1].Partitions, p)
		default:
			all = append(all, fetchedTopic{Topic: t.Name, Partitions: []fetchedOffset{p}})
		}
	}
	for _, t := range want.Topics {
		all = append(all, pickOffsets(want.Group, t, committed, seen))
	}
	return fetchedGroup{Topics: all}
}

// pickOffsets returns the offsets in the requested partitions of a topic, and -1 where there is none.
func pickOffsets(group string, want askedTopic, committed map[partitionKey]fetchedOffset, seen *repeats) fetchedTopic {
	out := fetchedTopic{Topic: want.Topic}
	for _, number := range want.Partitions {
		key := groupPartition{group, partitionKey{out.Topic, number}}
		if p, ok := committed[key.partitionKey]; !ok {
			out.Partitions = append(out.Partitions, noOffset(number, none))
		} else if seen.admit(key) {
			out.Partitions = append(out.Partitions, p)
			seen.answered(key, offsetBytes(p))
		}
	}
	return out
}

type groupPartition struct {
	group string
	partitionKey
}

// offsetBytes estimates the memory of an offset in a response.
func offsetBytes(p fetchedOffset) int { return 64 + len(*p.Metadata) }

func noOffset(partition int32, c code) fetchedOffset {
	return fetchedOffset{Partition: partition, Offset: -1, LeaderEpoch: -1, Metadata: new(""), ErrorCode: c}
}
