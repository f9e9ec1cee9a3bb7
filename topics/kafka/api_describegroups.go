package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/manifests/v1alpha1"
)

func init() {
	apis[kmsg.DescribeGroups] = api{
		oldest: 0, newest: 6, need: access.NeedAny,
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
	allowed := map[string]bool{}
	for _, name := range distinct(req.Groups) {
		allowed[name] = c.authorizeGroup(name)
	}
	for i := range resp.Groups {
		switch g := &resp.Groups[i]; {
		case !allowed[g.Group]:
			*g = kmsg.DescribeGroupsResponseGroup{Group: g.Group, ErrorCode: groupAuthorizationFailed, AuthorizedOperations: noOperations}
		case req.IncludeAuthorizedOperations && g.ErrorCode == none:
			g.AuthorizedOperations = c.groupOperations()
		}
	}
	return resp
}

// groupOperations returns the operations that the client may do on a group that it may use, as a
// set of bits.
func (c *conn) groupOperations() int32 {
	const (
		use    = 1<<kmsg.ACLOperationRead | 1<<kmsg.ACLOperationDescribe | 1<<kmsg.ACLOperationDescribeConfigs
		manage = 1<<kmsg.ACLOperationDelete | 1<<kmsg.ACLOperationAlterConfigs
	)
	if c.who.IsAdmin() {
		return use | manage
	}
	return use
}

func (c *Coordinator) describeLocked(req *kmsg.DescribeGroupsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeGroupsResponse)
	var seen repeats
	for _, name := range req.Groups {
		if !seen.admit(name) {
			continue
		}
		out := kmsg.NewDescribeGroupsResponseGroup()
		out.Group = name
		g, code := c.groupLocked(name)
		if out.ErrorCode = code; code == none {
			g.describe(&out)
			seen.answered(name, g.size())
			if g.state == stateDead && req.Version >= 6 {
				out.ErrorCode, out.ErrorMessage = groupIDNotFound, new(fmt.Sprintf("group %s does not exist", v1alpha1.EscapeGroupName(name)))
			}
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
