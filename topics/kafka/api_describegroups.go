package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.DescribeGroups] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout: layout{array(str), i8.since(3)},
		handle: coordinates((*conn).describeGroups),
	}
}

func (c *conn) describeGroups(ctx context.Context, req *kmsg.DescribeGroupsRequest) kmsg.Response {
	if c.reserveForState(ctx) != nil {
		return nil
	}
	var shards []uint64
	for _, name := range req.Groups {
		shards = append(shards, c.groupShard(name))
	}
	c.confirm(ctx, shards...)
	resp, ok := c.coordinate(ctx, req).(*kmsg.DescribeGroupsResponse)
	if !ok {
		return nil
	}
	for i, g := range resp.Groups {
		if !c.authorizeGroup(g.Group) {
			resp.Groups[i] = kmsg.NewDescribeGroupsResponseGroup()
			resp.Groups[i].Group, resp.Groups[i].ErrorCode = g.Group, groupAuthorizationFailed
		}
	}
	return resp
}

func (c *Coordinator) describeLocked(req *kmsg.DescribeGroupsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	for _, name := range distinct(req.Groups) {
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		g, code := c.groupLocked(name)
		if out.ErrorCode = code; code == none {
			g.describe(&out)
		}
		resp.Groups = append(resp.Groups, out)
	}
	return resp
}

// describe fills in a DescribeGroups response. Like Kafka, it includes the protocol and the
// members' metadata and assignments only while the group is stable, because a rebalance may change
// them.
func (g *group) describe(out *kmsg.DescribeGroupsResponseGroup) {
	out.State, out.ProtocolType = g.state, g.protocolType
	for _, m := range g.members {
		described := kmsg.DescribeGroupsResponseGroupMember{MemberID: m.id, InstanceID: m.instanceID, ClientID: m.client.ID, ClientHost: "/" + m.client.Host}
		if g.state == stateStable {
			out.Protocol, described.MemberAssignment = g.protocol, m.assignment
			described.ProtocolMetadata, _ = m.metadata(g.protocol)
		}
		out.Members = append(out.Members, described)
	}
}
