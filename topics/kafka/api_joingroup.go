package kafka

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/topics"
)

func init() {
	apis[kmsg.JoinGroup] = api{
		oldest: 0, newest: 9, need: access.NeedAny,
		layout:        layout{str, i32, i32.since(1), str, str.since(5), str, structs(str, blob), str.since(8)},
		handle:        coordinates((*conn).joinGroup),
		dropAbandoned: true,
	}
}

// Limits on what a member may ask for in a join request.
const (
	minSessionTimeout   = time.Second
	maxSessionTimeout   = 30 * time.Minute
	maxRebalanceTimeout = 24 * time.Hour
	maxProtocols        = 32
)

func (c *conn) joinGroup(ctx context.Context, req *kmsg.JoinGroupRequest) kmsg.Response {
	if !c.authorizeGroup(req.Group) {
		return &kmsg.JoinGroupResponse{Version: req.Version, ErrorCode: groupAuthorizationFailed, Generation: -1}
	}
	return c.awaitRebalance(ctx, req)
}

func (c *Coordinator) joinLocked(req *kmsg.JoinGroupRequest, from Client, reply func(kmsg.Response)) {
	resp := req.ResponseKind().(*kmsg.JoinGroupResponse)
	resp.MemberID = req.MemberID
	joiner := newMember(req, from)
	g, code := c.namedGroupLocked(req.Group)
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
		if g.state == stateEmpty || g.isGathering() {
			g.gatherUntil = g.now() + c.o.InitialRebalanceDelay
		}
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
	// If the restarted member is the group's leader, it must not compute a new assignment. From version
	// 9 on, the response can tell it so (KIP-814). An older client must not find out that it leads, so
	// its response names the leader by its member id from before the restart. Such a client does not
	// watch the topics of the other members for new partitions.
	if resp.Version >= 9 {
		resp.SkipAssignment = joiner.id == g.leader
	} else {
		resp.LeaderID, resp.Members = leader, nil
	}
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
