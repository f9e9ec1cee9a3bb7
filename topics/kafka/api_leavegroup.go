package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
)

func init() {
	apis[kmsg.LeaveGroup] = api{
		oldest: 0, newest: 5, need: access.NeedAny,
		layout: layout{str, str.until(2), structs(str, str, str.since(5)).since(3)},
		handle: coordinates((*conn).leaveGroup),
		// No dropAbandoned: clients send this just before they close, and the member id makes it safe.
	}
}

// maxLeaving limits the number of members in a LeaveGroup request, because the group is searched
// once for each of them.
const maxLeaving = 1000

func (c *conn) leaveGroup(ctx context.Context, req *kmsg.LeaveGroupRequest) kmsg.Response {
	if !c.authorizeGroup(req.Group) {
		return &kmsg.LeaveGroupResponse{Version: req.Version, ErrorCode: groupAuthorizationFailed}
	}
	return c.coordinate(ctx, req)
}

func (c *Coordinator) leaveLocked(req *kmsg.LeaveGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	g, code := c.namedGroupLocked(req.Group)
	switch {
	case code != none:
		resp.ErrorCode = code
	case len(req.Members) > maxLeaving:
		resp.ErrorCode = invalidRequest
	case req.Version < 3:
		resp.ErrorCode = g.leave(req.MemberID, nil)
	default:
		for _, m := range req.Members {
			resp.Members = append(resp.Members, kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: g.leave(m.MemberID, m.InstanceID)})
		}
	}
	return resp
}

// leave removes a member. An administrator may name a static member by its instance id alone.
func (g *group) leave(id string, instanceID *string) code {
	if _, invited := g.invited[id]; invited {
		delete(g.invited, id)
		return none
	}
	if id == "" && instanceID != nil {
		if m := g.staticMember(*instanceID); m != nil {
			id = m.id
		}
	}
	leaving, c := g.identify(id, instanceID)
	g.remove(func(m *member) bool { return m == leaving })
	return c
}
