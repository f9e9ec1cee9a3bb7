package kafka

import (
	"bytes"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
)

// This file has the requests of a group's members: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

// Limits on what a member may ask for in a join request.
const (
	minSessionTimeout   = time.Second
	maxSessionTimeout   = 30 * time.Minute
	maxRebalanceTimeout = 24 * time.Hour
	maxProtocols        = 32
)

// maxLeaving limits the number of members in a LeaveGroup request, because the group is searched
// once for each of them.
const maxLeaving = 1000

func (c *Coordinator) joinLocked(req *kmsg.JoinGroupRequest, from Client, reply func(kmsg.Response)) {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	resp.MemberID = req.MemberID
	joiner := newMember(req, from)
	g, code := c.groupLocked(req.Group)
	var old *member
	if code == none {
		old, code = g.admit(req, joiner)
	}
	if code == memberIDRequired {
		resp.MemberID = joiner.id
	}
	if resp.ErrorCode = code; code != none {
		reply(resp)
		return
	}
	resp.MemberID = joiner.id
	joiner.joining = func(c int16) {
		if resp.ErrorCode = c; c == none {
			g.describeGeneration(resp)
		}
		reply(resp)
	}
	g.protocolType = req.ProtocolType
	if old == nil {
		g.members = append(g.members, joiner)
		g.rebalance()
		return
	}
	g.members[slices.Index(g.members, old)], joiner.assignment = joiner, old.assignment
	if old.id != joiner.id {
		g.replace(old, joiner, resp, reply)
		return
	}
	g.answer(old, rebalanceInProgress)
	// A known member has joined again. If its protocols are unchanged and no rebalance is being
	// prepared, it has probably missed the response to its previous join, so send that response
	// again. The exception is the member that leads a stable group. It joins again when it wants to
	// compute a new assignment, for example because a topic has more partitions, so its join starts
	// a rebalance.
	if g.state != statePreparing && sameProtocols(old.protocols, joiner.protocols) && (g.state == stateCompleting || joiner.id != g.leader) {
		g.answer(joiner, none)
	} else {
		g.rebalance()
	}
}

func newMember(req *kmsg.JoinGroupRequest, from Client) *member {
	m := &member{
		id: req.MemberID, instanceID: req.InstanceID, client: from,
		sessionTimeout:   time.Duration(req.SessionTimeoutMillis) * time.Millisecond,
		rebalanceTimeout: min(time.Duration(req.RebalanceTimeoutMillis)*time.Millisecond, maxRebalanceTimeout),
	}
	if m.rebalanceTimeout <= 0 { // version 0 of the request has no rebalance timeout
		m.rebalanceTimeout = m.sessionTimeout
	}
	for _, p := range req.Protocols {
		m.protocols = append(m.protocols, kmsg.JoinGroupRequestProtocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	return m
}

// admit decides whether a client may join, and gives it a member id if it has none. It returns the
// member that the client replaces, or nil if the client is new to the group.
func (g *group) admit(req *kmsg.JoinGroupRequest, joiner *member) (old *member, c code) {
	_, invited := g.invited[req.MemberID]
	switch {
	case joiner.sessionTimeout < minSessionTimeout || joiner.sessionTimeout > maxSessionTimeout:
		return nil, invalidSessionTimeout
	case req.MemberID != "" && (!invited || req.InstanceID != nil):
		if old, c = g.identify(req.MemberID, req.InstanceID); c != none {
			return nil, c
		}
		joiner.instanceID = old.instanceID
	case req.InstanceID != nil:
		old, joiner.id = g.staticMember(*req.InstanceID), g.newMemberID(*req.InstanceID)
	case !invited:
		joiner.id = g.newMemberID(joiner.client.ID)
	}
	others := g.find(func(m *member) bool { return m != old }) != nil
	if req.ProtocolType == "" || others && req.ProtocolType != g.protocolType || len(req.Protocols) > maxProtocols ||
		!slices.ContainsFunc(req.Protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return g.allSupport(p.Name, old) }) {
		return nil, inconsistentGroupProtocol
	}
	growth := joiner.size()
	if old != nil {
		growth -= old.size()
	}
	switch {
	case growth <= 0:
	case g.size()+growth > topics.MaxMembershipBytes:
		return nil, groupMaxSizeReached
	case g.c.bytes+growth > maxCoordinatorBytes: // other groups use the memory, so let the client retry
		return nil, coordinatorNotAvailable
	}
	g.c.bytes += growth
	g.c.groups[g.name] = g
	if g.state == stateDead {
		g.state = stateEmpty
	}
	if req.MemberID == "" && req.InstanceID == nil && req.Version >= 4 {
		g.invited[joiner.id] = g.now() + joiner.sessionTimeout
		return nil, memberIDRequired
	}
	delete(g.invited, joiner.id)
	return old, none
}

// replace continues the join of a static member that has restarted. (A static member has an
// instance id, by which it is recognized after a restart.) If the member's subscription is the same
// as before, it keeps its assignment, and the other members notice nothing.
func (g *group) replace(old, joiner *member, resp *kmsg.JoinGroupResponse, reply func(kmsg.Response)) {
	g.answer(old, fencedInstanceID)
	leader := g.leader
	if leader == old.id {
		g.leader = joiner.id
	}
	before, _ := old.metadata(g.protocol)
	after, supported := joiner.metadata(g.protocol)
	if g.state != stateStable || !supported || g.chooseProtocol() != g.protocol ||
		g.protocolType == consumerProtocol && !slices.Equal(subscribedTopics(before), subscribedTopics(after)) {
		g.rebalance()
		return
	}
	joiner.joining = nil
	g.heard(joiner)
	g.describeGeneration(resp)
	// If the restarted member is the group's leader, it must not find out, because it would compute
	// a new assignment. So the response names the leader by its member id from before the restart.
	resp.LeaderID, resp.Members = leader, nil
	g.save()
	g.saved.then(func(c code) {
		resp.ErrorCode = c
		reply(resp)
	})
}

// describeGeneration fills in the response to a join. Only the member that leads the group gets the
// list of members, which it needs to compute the assignment.
func (g *group) describeGeneration(resp *kmsg.JoinGroupResponse) {
	resp.Generation, resp.LeaderID = g.generation, g.leader
	resp.ProtocolType, resp.Protocol = new(g.protocolType), new(g.protocol)
	if resp.MemberID != g.leader {
		return
	}
	for _, m := range g.members {
		metadata, _ := m.metadata(g.protocol)
		resp.Members = append(resp.Members, kmsg.JoinGroupResponseMember{MemberID: m.id, InstanceID: m.instanceID, ProtocolMetadata: metadata})
	}
}

// memberLocked returns the sender of a request, if it is a member of the current generation.
func (c *Coordinator) memberLocked(name, id string, instanceID *string, generation int32) (*group, *member, code) {
	g, code := c.groupLocked(name)
	if code != none {
		return nil, nil, code
	}
	m, code := g.current(id, instanceID, generation)
	return g, m, code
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

func (c *Coordinator) heartbeatLocked(req *kmsg.HeartbeatRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.HeartbeatResponse)
	g, _, code := c.memberLocked(req.Group, req.MemberID, req.InstanceID, req.Generation)
	if resp.ErrorCode = code; code == none && g.state == statePreparing {
		resp.ErrorCode = rebalanceInProgress
	}
	return resp
}

func (c *Coordinator) leaveLocked(req *kmsg.LeaveGroupRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.LeaveGroupResponse)
	g, code := c.groupLocked(req.Group)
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
