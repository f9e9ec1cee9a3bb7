package kafka

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
)

// GroupBackend is what a Coordinator needs of its node.
type GroupBackend interface {
	backend.Groups
	// Topic returns the topic with this name from the node's copy of the catalogue.
	Topic(name string) (*topics.Topic, bool)
	// Deleted reports whether a topic was deleted. It returns false for a topic that is so new that
	// the node's copy of the catalogue does not have it yet.
	Deleted(uid uint64) bool
	// Leadership returns what the node knows about the leader of a raft group.
	Leadership(group uint64) backend.Leadership
}

// CoordinatorOptions configure a Coordinator. All fields except InitialRebalanceDelay are required.
type CoordinatorOptions struct {
	Backend GroupBackend
	Shards  int
	Mono    func() time.Duration // the clock for timeouts
	Logger  *slog.Logger
	// InitialRebalanceDelay is described at the field of Options.
	InitialRebalanceDelay time.Duration
}

// Client identifies the sender of a request.
type Client struct{ ID, Host string }

// Coordinator runs Kafka's classic group protocol for the consumer groups in the shards that this
// node leads. It has no goroutine, so that the simulation can run it. Its methods may be called
// concurrently.
//
// A consumer group's members and timers are kept in memory. The result of each rebalance and all
// committed offsets are written to the shard's log, so the shard's next leader can take over the
// group without a rebalance. Each such write takes effect only in the raft term in which the
// coordinator made it. So a node that has lost the leadership without knowing it cannot change a
// group.
type Coordinator struct {
	o CoordinatorOptions

	// mu guards the fields below, and the contents of each group. The backend is called while mu is
	// held, so the backend's locks come after mu in the lock order.
	mu     sync.Mutex
	groups map[string]*group // the groups that have members, or had members a moment ago
	terms  []uint64          // for each shard, the raft term in which its groups were loaded, or 0
	bytes  int               // estimated memory of the groups
	issued uint32            // how many member ids this coordinator has issued
}

const (
	// TickEvery is how often Tick checks for timeouts while there are groups with members.
	TickEvery = 200 * time.Millisecond
	// idleTickEvery is how often a coordinator without groups checks whether it leads new shards.
	idleTickEvery = 5 * time.Second
	// maxCoordinatorBytes limits the memory of all groups of a coordinator.
	maxCoordinatorBytes = 32 << 20
)

// NewCoordinator returns a Coordinator without groups.
func NewCoordinator(o CoordinatorOptions) *Coordinator {
	return &Coordinator{o: o, groups: map[string]*group{}, terms: make([]uint64, o.Shards)}
}

// Handle answers a JoinGroup, SyncGroup, Heartbeat, LeaveGroup, OffsetCommit, OffsetFetch,
// OffsetDelete, ListGroups, DescribeGroups or DeleteGroups request. It does not keep req. It calls
// reply exactly once, from any goroutine, and possibly before it returns. reply must not block or
// call the Coordinator.
func (c *Coordinator) Handle(req kmsg.Request, from Client, reply func(kmsg.Response)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		c.joinLocked(req, from, reply)
	case *kmsg.SyncGroupRequest:
		c.syncLocked(req, reply)
	case *kmsg.HeartbeatRequest:
		reply(c.heartbeatLocked(req))
	case *kmsg.LeaveGroupRequest:
		reply(c.leaveLocked(req))
	case *kmsg.OffsetCommitRequest:
		c.commitLocked(req, reply)
	case *kmsg.OffsetFetchRequest:
		reply(c.fetchOffsetsLocked(req))
	case *kmsg.OffsetDeleteRequest:
		c.deleteOffsetsLocked(req, reply)
	case *kmsg.ListGroupsRequest:
		reply(c.listLocked(req))
	case *kmsg.DescribeGroupsRequest:
		reply(c.describeLocked(req))
	case *kmsg.DeleteGroupsRequest:
		c.deleteLocked(req, reply)
	default:
		panic(fmt.Sprintf("kafka: %s is not a request for the coordinator", kmsg.NameForKey(req.Key())))
	}
}

// Tick removes members that have timed out, and loads or drops groups when this node gains or loses
// the leadership of their shard. It returns how long the caller should wait before the next Tick.
// If that wait is longer than TickEvery, the caller must also call Tick after each call of Handle,
// because Handle may have added a group whose timeouts need checking.
func (c *Coordinator) Tick() (next time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for shard := range c.terms {
		c.followLocked(shard)
	}
	c.bytes = 0
	for _, name := range slices.Sorted(maps.Keys(c.groups)) {
		g := c.groups[name]
		if g.tick(); g.unused() {
			delete(c.groups, name)
		} else {
			c.bytes += g.size()
		}
	}
	if len(c.groups) == 0 {
		return idleTickEvery
	}
	return TickEvery
}

// followLocked returns the term in which this node leads a shard, or 0 if it does not lead the
// shard. If the result differs from that of the last call, it drops the shard's consumer groups
// from memory. If this node leads the shard, it then reloads them from their stored state, except
// for groups without members.
func (c *Coordinator) followLocked(shard int) (term uint64) {
	if l := c.o.Backend.Leadership(shardGroup(shard)); l.Serving {
		term = l.Term
	}
	if term == c.terms[shard] {
		return term
	}
	c.terms[shard] = term
	for _, name := range slices.Sorted(maps.Keys(c.groups)) {
		if topics.GroupShard(name, c.o.Shards) == shard {
			c.groups[name].abandon()
			delete(c.groups, name)
		}
	}
	if term == 0 {
		return 0
	}
	for _, stored := range c.o.Backend.ConsumerGroups(shard) {
		if stored.Members > 0 {
			c.groups[stored.Name] = loadGroup(c, stored, term)
		}
	}
	return term
}

// groupLocked returns the named group, or an error code if the name is invalid or this node is not
// the group's coordinator. If the group is not in c.groups or is unused (see group.unused), it is
// loaded from its stored state. A loaded group is added to c.groups only if it has members. If it
// has none, the caller must add it when a member joins.
func (c *Coordinator) groupLocked(name string) (*group, code) {
	if len(name) > topics.MaxGroupNameBytes {
		return nil, invalidGroupID
	}
	term := c.followLocked(topics.GroupShard(name, c.o.Shards))
	if term == 0 {
		return nil, notCoordinator
	}
	if g := c.groups[name]; g != nil && !g.unused() {
		g.repair()
		return g, none
	}
	delete(c.groups, name)
	stored, exists := c.o.Backend.ConsumerGroup(name)
	stored.Name = name
	g := loadGroup(c, stored, term)
	if !exists {
		g.state = stateDead
	}
	if len(g.members) > 0 { // possible if a write of the members timed out, but was applied later
		c.groups[name] = g
	}
	return g, none
}

// namedGroupLocked is groupLocked for requests that concern members. As in Kafka, the group with
// the empty name can only have offsets.
func (c *Coordinator) namedGroupLocked(name string) (*group, code) {
	if name == "" {
		return nil, invalidGroupID
	}
	return c.groupLocked(name)
}

// changeCode returns the code that a client gets for the outcome of a change to a group.
func (c *Coordinator) changeCode(name string, err error) code {
	switch {
	case err == nil:
		return none
	case errors.Is(err, backend.ErrNotCoordinator):
		return notCoordinator
	case errors.Is(err, backend.ErrNoGroup):
		return groupIDNotFound
	case errors.Is(err, backend.ErrGroupInUse):
		return nonEmptyGroup
	}
	c.o.Logger.Warn("cannot store a change of a consumer group; its clients will retry", "consumer_group", name, "err", err)
	return coordinatorNotAvailable
}

// idSuffixBytes is the length of the part of a member id that newMemberID generates.
const idSuffixBytes = 24

// newMemberID returns a unique id that starts with the client's name. The id ends with the raft
// term, a counter and random digits. The term and the counter let isNewer tell which of two ids was
// issued later, even if different coordinators issued them.
func (g *group) newMemberID(name string) string {
	var random [4]byte
	_, _ = rand.Read(random[:])
	g.c.issued++
	return fmt.Sprintf("%s-%08x%08x%x", strings.ToValidUTF8(name[:min(len(name), 100)], ""), uint32(g.term), g.c.issued, random)
}

// isNewer reports whether the first of two member ids was issued after the second.
func isNewer(id, other string) bool {
	return len(id) > idSuffixBytes && len(other) > idSuffixBytes && id[len(id)-idSuffixBytes:] > other[len(other)-idSuffixBytes:]
}

// memberLocked returns the sender of a request, if it is a member of the current generation.
func (c *Coordinator) memberLocked(name, id string, instanceID *string, generation int32) (*group, *member, code) {
	g, code := c.namedGroupLocked(name)
	if code != none {
		return nil, nil, code
	}
	m, code := g.current(id, instanceID, generation)
	return g, m, code
}
