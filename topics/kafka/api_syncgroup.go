package kafka

import (
	"bytes"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/member/sim/planted"
)

func init() {
	apis[kmsg.SyncGroup] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout:        layout{str, i32, str, str.since(3), str.since(5), str.since(5), structs(str, blob)},
		handle:        coordinates((*conn).syncGroup),
		dropAbandoned: true,
	}
}

func (c *conn) syncGroup(ctx context.Context, req *kmsg.SyncGroupRequest) kmsg.Response {
	if !c.authorizeGroup(req.Group) {
		return &kmsg.SyncGroupResponse{Version: req.Version, ErrorCode: groupAuthorizationFailed}
	}
	return c.awaitRebalance(ctx, req)
}

func (c *Coordinator) syncLocked(req *kmsg.SyncGroupRequest, reply func(kmsg.Response)) {
	resp := req.ResponseKind().(*kmsg.SyncGroupResponse)
	finish := func(c code) {
		if resp.ErrorCode = c; c != none {
			resp.MemberAssignment = nil
		}
		reply(resp)
	}
	g, m, code := c.memberLocked(req.Group, req.MemberID, req.InstanceID, req.Generation)
	switch {
	case code != none:
		finish(code)
		return
	case req.ProtocolType != nil && *req.ProtocolType != g.protocolType, req.Protocol != nil && *req.Protocol != g.protocol:
		finish(inconsistentGroupProtocol)
		return
	case g.state == statePreparing:
		finish(rebalanceInProgress)
		return
	}
	g.answer(m, rebalanceInProgress)
	m.syncing = func(c int16) {
		if c != none {
			finish(c)
			return
		}
		resp.ProtocolType, resp.Protocol = new(g.protocolType), new(g.protocol)
		resp.MemberAssignment = m.assignment
		if planted.Bug == planted.AssignedBeforeSaved {
			finish(none)
			return
		}
		g.saved.then(finish)
	}
	switch {
	case g.state == stateStable:
		g.answer(m, none)
	case m.id == g.leader:
		g.assign(req.GroupAssignment)
	}
}

// assign ends a rebalance with the assignment that the group's leading member has computed.
func (g *group) assign(assignments []kmsg.SyncGroupRequestGroupAssignment) {
	byID := make(map[string][]byte, len(assignments))
	for _, a := range assignments {
		byID[a.MemberID] = a.MemberAssignment
	}
	for _, m := range g.members {
		m.assignment = bytes.Clone(byID[m.id])
	}
	g.state = stateStable
	g.save()
	for _, m := range g.members {
		g.answer(m, none)
	}
}
