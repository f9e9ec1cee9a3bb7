package kafka

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
)

// This file converts between a group and the topics.Membership that stores it in the log.
// Membership.Data has the same format as the value that Kafka writes to __consumer_offsets for a
// group. membershipVersion is the version of that format.
const membershipVersion = 3

// loadGroup builds a group from its stored state. The session timeouts of its members start now.
func loadGroup(c *Coordinator, stored topics.ConsumerGroup, term uint64) *group {
	v := decodeMembership(stored.Data)
	g := &group{
		c: c, name: stored.Name, term: term, state: stateEmpty, generation: int32(stored.Generation), protocolType: v.ProtocolType,
		invited: map[string]time.Duration{}, saved: &outcome{done: true},
	}
	if len(v.Members) == 0 || v.Protocol == nil || v.Leader == nil || planted.Bug == planted.MembersNotLoaded {
		return g
	}
	g.state = stateStable
	g.protocol, g.leader = *v.Protocol, *v.Leader
	for _, s := range v.Members {
		m := &member{
			id: s.MemberID, instanceID: s.InstanceID, client: Client{s.ClientID, s.ClientHost}, assignment: s.Assignment,
			protocols:        []kmsg.JoinGroupRequestProtocol{{Name: g.protocol, Metadata: s.Subscription}},
			sessionTimeout:   time.Duration(s.SessionTimeoutMillis) * time.Millisecond,
			rebalanceTimeout: time.Duration(s.RebalanceTimeoutMillis) * time.Millisecond,
		}
		g.heard(m)
		g.members = append(g.members, m)
	}
	return g
}

// decodeMembership decodes what group.save has written. The data is empty for a group that was only
// used to commit offsets.
func decodeMembership(data []byte) (v kmsg.GroupMetadataValue) {
	if v.ReadFrom(data) != nil {
		return kmsg.GroupMetadataValue{}
	}
	return v
}

// save starts to write the membership to the log. g.saved gets the result of that write. The same
// write removes the group's offsets in topics that were deleted.
func (g *group) save() {
	v := kmsg.GroupMetadataValue{Version: membershipVersion, ProtocolType: g.protocolType, Generation: g.generation, Protocol: &g.protocol, Leader: &g.leader}
	for _, m := range g.members {
		metadata, _ := m.metadata(g.protocol)
		v.Members = append(v.Members, kmsg.GroupMetadataValueMember{
			MemberID: m.id, InstanceID: m.instanceID, ClientID: m.client.ID, ClientHost: m.client.Host,
			SessionTimeoutMillis: int32(m.sessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(m.rebalanceTimeout.Milliseconds()),
			Subscription: metadata, Assignment: m.assignment,
		})
	}
	membership := &topics.Membership{Generation: uint32(g.generation), Members: uint32(len(g.members)), Data: v.AppendTo(nil)}
	c, name, saved := g.c, g.name, new(outcome)
	g.saved = saved
	if len(membership.Data) > topics.MaxMembershipBytes {
		saved.set(groupMaxSizeReached)
		return
	}
	change := topics.GroupChange{Name: name, Term: g.term, Membership: membership, Offsets: c.obsoleteOffsets(name)}
	c.o.Backend.ChangeGroup(change, func(err error) { saved.set(c.changeCode(name, err)) })
}

// repair recovers from a failed write of the membership to the log. If the group is stable, its
// assignment was not stored, so repair discards the assignment and starts a rebalance. If the group
// is empty but the log still lists members, repair writes the membership again.
func (g *group) repair() {
	switch c, done := g.saved.result(); {
	case c != none && g.state == stateStable:
		for _, m := range g.members {
			m.assignment = nil
		}
		g.rebalance()
	case done && g.state == stateEmpty && g.hasStoredMembers():
		g.save()
	}
}

func (g *group) hasStoredMembers() bool {
	stored, _ := g.c.o.Backend.ConsumerGroup(g.name)
	return stored.Members > 0
}

// outcome is the result of a write to the log, which may not be known yet. It has its own lock,
// because the backend may report the result while Coordinator.mu is held.
type outcome struct {
	mu      sync.Mutex
	done    bool
	code    code
	waiting []func(code)
}

func (o *outcome) set(c code) {
	o.mu.Lock()
	o.done, o.code = true, c
	waiting := o.waiting
	o.waiting = nil
	o.mu.Unlock()
	for _, f := range waiting {
		f(c)
	}
}

// then calls f with the result as soon as it is known.
func (o *outcome) then(f func(code)) {
	o.mu.Lock()
	if !o.done {
		o.waiting = append(o.waiting, f)
		o.mu.Unlock()
		return
	}
	o.mu.Unlock()
	f(o.code)
}

func (o *outcome) result() (c code, done bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.code, o.done
}

// consumerProtocol is the protocol type that consumers send when they join a group. Other kinds of
// clients may use groups too, but their metadata and assignments are never decoded.
const consumerProtocol = "consumer"

// subscribedTopics returns the sorted topics in a consumer's metadata.
func subscribedTopics(metadata []byte) []string {
	names, _ := decodeSubscription(metadata)
	slices.Sort(names)
	return names
}

func decodeSubscription(metadata []byte) (names []string, ok bool) {
	s := scanner{rest: metadata}
	s.take(2) // skip the version of the format
	for n := s.count(s.length(4)); n > 0 && !s.failed; n-- {
		names = append(names, string(s.string()))
	}
	return names, !s.failed
}

// assignedPartitions returns the partitions in a consumer's assignment, by topic. It returns nil if
// the assignment is malformed.
func assignedPartitions(assignment []byte) map[string][]int {
	s := scanner{rest: assignment}
	s.take(2) // skip the version of the format
	assigned := map[string][]int{}
	for n := s.count(s.length(4)); n > 0 && !s.failed; n-- {
		topic := string(s.string())
		for p := range slices.Chunk(s.take(4*s.count(s.length(4))), 4) {
			assigned[topic] = append(assigned[topic], int(int32(binary.BigEndian.Uint32(p))))
		}
		slices.Sort(assigned[topic])
	}
	if s.failed {
		return nil
	}
	return assigned
}

// Member is a member of a consumer group after a rebalance.
type Member struct {
	ID         string
	InstanceID string // empty unless the member is static
	Client     Client
	// Partitions has the sorted partitions of each topic that are assigned to the member. It is nil
	// if the member is not a consumer.
	Partitions map[string][]int
	// Topics are the sorted topics to which a consumer subscribes.
	Topics []string
}

// Members returns the members that a group had after its last completed rebalance, and the protocol
// that they agreed on. For consumers, the protocol is the name of the assignment strategy.
func Members(m topics.Membership) (protocol string, members []Member) {
	v := decodeMembership(m.Data)
	for _, s := range v.Members {
		member := Member{ID: s.MemberID, InstanceID: orEmpty(s.InstanceID), Client: Client{s.ClientID, s.ClientHost}}
		if v.ProtocolType == consumerProtocol {
			member.Partitions, member.Topics = assignedPartitions(s.Assignment), subscribedTopics(s.Subscription)
		}
		members = append(members, member)
	}
	return orEmpty(v.Protocol), members
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
