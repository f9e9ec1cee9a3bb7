package kafka

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The states of a group, as Kafka names them.
const (
	stateDead       = "Dead" // the group does not exist
	stateEmpty      = "Empty"
	statePreparing  = "PreparingRebalance"  // waiting for all members to join again
	stateCompleting = "CompletingRebalance" // waiting for the assignment (see group.leader)
	stateStable     = "Stable"
)

// group is a consumer group on its coordinator. Coordinator.mu guards it.
type group struct {
	c    *Coordinator
	name string
	term uint64 // the raft term in which this node coordinates the group

	state        string
	generation   int32
	protocolType string
	protocol     string
	leader       string    // the id of the member that computes the assignment
	members      []*member // in the order in which they joined
	// A new client is first given a member id, and must then repeat its join request with that id
	// (KIP-394). invited has the ids that were given out but not used yet, each with the time at
	// which it expires.
	invited  map[string]time.Duration
	deadline time.Duration // when the current phase of a rebalance times out
	// gatherUntil is when the first rebalance of an empty group stops waiting for more members. It is 0
	// at other times.
	gatherUntil time.Duration
	saved       *outcome // the result of the last write of the membership to the log
}

// member is a member of a group.
type member struct {
	id         string
	instanceID *string // set for a static member, which keeps its place across restarts (KIP-345)
	client     Client
	protocols  []kmsg.JoinGroupRequestProtocol // in order of preference
	assignment []byte

	sessionTimeout, rebalanceTimeout time.Duration
	// expires is when the member's session times out. It is ignored while a join or sync request of
	// the member is waiting for its answer.
	expires time.Duration

	// joining is the function that answers the member's waiting JoinGroup request, and syncing is
	// the one for its waiting SyncGroup request. Each is nil if no such request is waiting.
	joining, syncing func(code)
}

func (g *group) now() time.Duration { return g.c.o.Mono() }

func (g *group) member(id string) *member {
	return g.find(func(m *member) bool { return m.id == id })
}

func (g *group) staticMember(instanceID string) *member {
	return g.find(func(m *member) bool { return m.instanceID != nil && *m.instanceID == instanceID })
}

func (g *group) find(match func(*member) bool) *member {
	if i := slices.IndexFunc(g.members, match); i >= 0 {
		return g.members[i]
	}
	return nil
}

// identify returns the member that has sent a request.
func (g *group) identify(id string, instanceID *string) (*member, code) {
	m := g.member(id)
	if instanceID != nil {
		if m = g.staticMember(*instanceID); m != nil && m.id != id {
			if isNewer(id, m.id) {
				// Fencing is only for a sender that a later start of the same static member has
				// replaced. This sender is itself the later start, because its member id is newer
				// than the one known here. An earlier coordinator issued that id, but could not
				// write it to the log.
				return nil, unknownMemberID
			}
			return nil, fencedInstanceID
		}
	}
	if m == nil {
		return nil, unknownMemberID
	}
	return m, none
}

// current is like identify, but also checks the generation and extends the member's session.
func (g *group) current(id string, instanceID *string, generation int32) (*member, code) {
	m, c := g.identify(id, instanceID)
	if c == none && generation != g.generation {
		return nil, illegalGeneration
	}
	if c == none {
		g.heard(m)
	}
	return m, c
}

func (g *group) heard(m *member) { m.expires = g.now() + m.sessionTimeout }

// answer answers a member's waiting requests.
func (g *group) answer(m *member, c code) {
	for _, waiting := range []*func(code){&m.joining, &m.syncing} {
		if reply := *waiting; reply != nil {
			*waiting = nil
			g.heard(m)
			reply(c)
		}
	}
}

// abandon answers all waiting requests with NOT_COORDINATOR, so that their clients look for the new
// coordinator.
func (g *group) abandon() {
	for _, m := range g.members {
		g.answer(m, notCoordinator)
	}
}

// remove removes the members that match, and starts a rebalance if there were any.
func (g *group) remove(match func(*member) bool) {
	n := len(g.members)
	g.members = slices.DeleteFunc(g.members, func(m *member) bool {
		if !match(m) {
			return false
		}
		g.answer(m, unknownMemberID)
		return true
	})
	if len(g.members) < n {
		g.rebalance()
	}
}

// rebalance starts a rebalance, unless the group is already waiting for its members to join again.
// If all members have joined, and it is not gathering more, it proceeds to the next generation.
func (g *group) rebalance() {
	if g.state != statePreparing {
		g.state, g.deadline = statePreparing, g.now()+g.rebalanceTimeout()
		for _, m := range g.members {
			if m.syncing != nil {
				g.answer(m, rebalanceInProgress)
			}
		}
	}
	if !g.isGathering() && g.find(func(m *member) bool { return m.joining == nil }) == nil {
		g.nextGeneration()
	}
}

// isGathering reports whether the rebalance waits for members that the group does not know yet; see
// Options.InitialRebalanceDelay.
func (g *group) isGathering() bool {
	return len(g.members) > 0 && g.now() < min(g.gatherUntil, g.deadline)
}

func (g *group) rebalanceTimeout() (longest time.Duration) {
	for _, m := range g.members {
		longest = max(longest, m.rebalanceTimeout)
	}
	return longest
}

// nextGeneration ends the phase of a rebalance in which the members join again, and answers their
// waiting join requests. If the group has members, at least one of them must have joined.
func (g *group) nextGeneration() {
	g.generation++
	g.gatherUntil = 0
	if len(g.members) == 0 {
		g.state = stateEmpty
		g.protocol, g.leader = "", ""
		g.save()
		return
	}
	if leader := g.member(g.leader); leader == nil || leader.joining == nil {
		g.leader = g.find(func(m *member) bool { return m.joining != nil }).id
	}
	g.protocol = g.chooseProtocol()
	g.state, g.deadline = stateCompleting, g.now()+g.rebalanceTimeout()
	for _, m := range g.members {
		m.assignment = nil
		g.answer(m, none)
	}
}

// chooseProtocol returns the protocol that most members prefer, among those that all support.
func (g *group) chooseProtocol() (best string) {
	common := map[string]bool{}
	for _, p := range g.members[0].protocols {
		common[p.Name] = g.allSupport(p.Name, nil)
	}
	votes := map[string]int{}
	for _, m := range g.members {
		if i := slices.IndexFunc(m.protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return common[p.Name] }); i >= 0 {
			name := m.protocols[i].Name
			if votes[name]++; votes[name] > votes[best] {
				best = name
			}
		}
	}
	return best
}

// allSupport reports whether all members other than "except" support a protocol. except may be nil.
func (g *group) allSupport(protocol string, except *member) bool {
	return g.find(func(m *member) bool {
		_, ok := m.metadata(protocol)
		return !ok && m != except
	}) == nil
}

// metadata returns the metadata that the member has sent for a protocol. The second result is false
// if the member does not support the protocol.
func (m *member) metadata(protocol string) ([]byte, bool) {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

func sameProtocols(a, b []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(a, b, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

// tick removes the members whose session has expired, and those that hold up a rebalance for too
// long. But a static member that does not join a rebalance in time is kept until its session
// expires.
func (g *group) tick() {
	g.repair()
	now := g.now()
	maps.DeleteFunc(g.invited, func(_ string, expires time.Duration) bool { return now >= expires })
	g.remove(func(m *member) bool { return m.joining == nil && m.syncing == nil && now >= m.expires })
	if g.gatherUntil != 0 {
		g.rebalance()
	}
	if now < g.deadline {
		return
	}
	switch g.state {
	case stateCompleting:
		g.remove(func(m *member) bool { return m.syncing == nil })
	case statePreparing:
		g.remove(func(m *member) bool { return m.joining == nil && m.instanceID == nil })
		if g.state == statePreparing && g.find(func(m *member) bool { return m.joining != nil }) != nil {
			g.nextGeneration()
		}
	}
}

// unused reports whether the group can be dropped from memory: it has no members in memory or in
// the log, no invited clients, and no write of its membership in progress.
func (g *group) unused() bool {
	_, done := g.saved.result()
	return done && len(g.members) == 0 && len(g.invited) == 0 && !g.hasStoredMembers()
}

// memberBytes estimates the memory of a member or of an entry in group.invited, not counting the
// fields of variable length.
const memberBytes = 512

// size estimates the memory of the group.
func (g *group) size() int {
	n := (1 + len(g.invited)) * memberBytes
	for _, m := range g.members {
		n += m.size()
	}
	return n
}

func (m *member) size() int {
	n := memberBytes + len(m.client.ID) + len(m.assignment)
	if m.instanceID != nil {
		n += len(*m.instanceID)
	}
	for _, p := range m.protocols {
		n += len(p.Name) + len(p.Metadata)
	}
	return n
}
