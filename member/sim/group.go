package sim

import (
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/kafka"
)

const (
	groupName       = "readers"
	groupTopic      = "wide"
	groupPartitions = 3
)

// consumerGroup holds the simulated members of a consumer group, and checks the responses that they
// get from the group's coordinators.
type consumerGroup struct {
	w         *world
	shard     raftnode.GroupID
	consumers []*consumer

	assignments, commits int64                   // counters that make each assignment and each commit unique
	generations          map[int32]*generation   // the generations in which a consumer has received an assignment
	terms                map[uint64]*coordinated // the consumer group's state in each raft term of its shard
	lastTerm             uint64                  // the highest key of terms

	told   progress // the highest generation and offsets that were confirmed to any consumer
	stored progress // the generation and offsets in the shard's log, as of the entry at g.index
	index  uint64   // the highest index of the shard that any node has applied
}

// progress holds the generation and the committed offsets of the consumer group. None of these
// numbers may ever decrease.
type progress struct {
	generation int32
	offsets    [groupPartitions]int64
}

// generation is the result of a rebalance.
type generation struct {
	assignment string // the unique number of the assignment that the consumer group's leader made
	owners     [groupPartitions]*consumer
}

// coordinated describes the consumer group during one raft term of its shard, in which it has a
// single coordinator.
type coordinated struct {
	since      time.Duration // when the coordinator took over
	generation int32         // the group's generation in the log when the coordinator took over
	disturbed  bool          // true if a consumer has asked this coordinator to join or leave
}

func newConsumerGroup(w *world) *consumerGroup {
	g := &consumerGroup{
		w: w, shard: raftnode.Shard(topics.GroupShard(groupName, w.o.Shards)),
		generations: map[int32]*generation{}, terms: map[uint64]*coordinated{},
	}
	for i := range 3 {
		c := &consumer{w: w, g: g, name: fmt.Sprintf("c%d", i)}
		if i == 0 {
			c.instanceID = new(c.name)
		}
		g.consumers = append(g.consumers, c)
		w.after(w.between(time.Second, 2*time.Second), c.join)
	}
	return g
}

// startCoordinator starts the coordinator of a node's process.
func (n *node) startCoordinator() {
	n.coordinator = kafka.NewCoordinator(kafka.CoordinatorOptions{
		Backend: n.engine, Shards: n.w.o.Shards, Mono: func() time.Duration { return n.w.now }, Logger: slog.New(slog.DiscardHandler),
	})
	n.after(kafka.TickEvery, n.tickCoordinator)
}

func (n *node) tickCoordinator() {
	n.w.consumers.term(n)
	n.coordinator.Tick()
	n.after(kafka.TickEvery, n.tickCoordinator)
}

// term returns the raft term in which node n is the consumer group's coordinator, or 0 if it is not
// the coordinator. The first call in each term also records the time and the generation at which
// the coordinator took over. For that reason, term must be called before every call to
// n.coordinator.
func (g *consumerGroup) term(n *node) uint64 {
	l := n.engine.Leadership(uint64(g.shard))
	if !l.Serving {
		return 0
	}
	if g.terms[l.Term] == nil {
		stored, _ := n.engine.ConsumerGroup(groupName)
		g.terms[l.Term] = &coordinated{since: g.w.now, generation: int32(stored.Generation)}
		g.lastTerm = max(g.lastTerm, l.Term)
	}
	return l.Term
}

// assign distributes the partitions among members. Each assignment has a unique number.
func (g *consumerGroup) assign(members []kmsg.JoinGroupResponseMember) (all []kmsg.SyncGroupRequestGroupAssignment) {
	g.assignments++
	for i, m := range members {
		topic := kmsg.ConsumerMemberAssignmentTopic{Topic: groupTopic}
		for p := range groupPartitions {
			if (p+int(g.assignments))%len(members) == i {
				topic.Partitions = append(topic.Partitions, int32(p))
			}
		}
		a := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{topic}, UserData: strconv.AppendInt(nil, g.assignments, 10)}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: a.AppendTo(nil)})
	}
	return all
}

// assigned checks the assignment that a consumer has received, and returns its partitions. The
// generation must be in the log, have only one assignment, and give each partition to one consumer.
func (g *consumerGroup) assigned(c *consumer, data []byte) []int32 {
	var a kmsg.ConsumerMemberAssignment
	if err := a.ReadFrom(data); err != nil || len(a.Topics) != 1 {
		g.w.checks.fail("%s has received a malformed assignment in generation %d: %q", c.name, c.generation, data)
		return nil
	}
	if c.generation > g.stored.generation {
		g.w.checks.fail("%s has received an assignment in generation %d, but the log has only generation %d", c.name, c.generation, g.stored.generation)
	}
	known := g.generations[c.generation]
	if known == nil {
		known = &generation{assignment: string(a.UserData)}
		g.generations[c.generation] = known
		g.w.count("rebalances")
	}
	if known.assignment != string(a.UserData) {
		g.w.checks.fail("generation %d is used twice: for the assignments %s and %s", c.generation, known.assignment, a.UserData)
	}
	for _, p := range a.Topics[0].Partitions {
		if owner := known.owners[p]; owner != nil && owner != c {
			g.w.checks.fail("partition %d belongs to %s and to %s in generation %d", p, owner.name, c.name, c.generation)
		}
		known.owners[p] = c
	}
	g.told.generation = max(g.told.generation, c.generation)
	return a.Topics[0].Partitions
}

// nextOffset returns the offset for a new commit. The offset is higher than those of all earlier
// generations, and than earlier offsets of the same generation. So if a partition's committed
// offset ever decreases, an old commit has replaced a newer one.
func (g *consumerGroup) nextOffset(generation int32) int64 {
	g.commits++
	return int64(generation)*1_000_000 + g.commits
}

// committed checks that an acknowledged commit is in the log.
func (g *consumerGroup) committed(partitions []int32, offset int64) {
	g.w.count("commits of offsets")
	for _, p := range partitions {
		if g.stored.offsets[p] < offset {
			g.w.checks.fail("offset %d of partition %d is acknowledged, but the log has %d", offset, p, g.stored.offsets[p])
		}
		g.told.offsets[p] = max(g.told.offsets[p], offset)
	}
}

// received is called before a node handles a request. It returns a function that checks the node's
// response.
func (g *consumerGroup) received(n *node, req kmsg.Request) (check func(kmsg.Response)) {
	term := g.term(n)
	if term == 0 {
		return func(resp kmsg.Response) {
			if code := errorCode(resp); code != codeNotCoordinator {
				g.w.checks.fail("%s is not the coordinator, but answers %s with code %d", n.name, kmsg.NameForKey(req.Key()), code)
			}
		}
	}
	t, told := g.terms[term], g.told
	if term < g.lastTerm {
		// The node is no longer the coordinator but does not know it yet, so its answers may be
		// outdated.
		told = progress{}
	}
	switch req := req.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.LeaveGroupRequest:
		t.disturbed = true
	case *kmsg.SyncGroupRequest:
		return func(resp kmsg.Response) {
			if errorCode(resp) == 0 && req.Generation < told.generation {
				g.w.checks.fail("%s returns an assignment of generation %d after one of generation %d", n.name, req.Generation, told.generation)
			}
		}
	case *kmsg.OffsetFetchRequest:
		return func(resp kmsg.Response) { g.fetched(n, resp.(*kmsg.OffsetFetchResponse), told) }
	case *kmsg.HeartbeatRequest:
		if req.Generation == t.generation && !t.disturbed && g.w.now < t.since+sessionTimeout {
			return func(resp kmsg.Response) {
				if code := errorCode(resp); code != 0 {
					g.w.checks.fail("%s has taken over a stable group in generation %d, but answers a heartbeat with code %d", n.name, req.Generation, code)
				}
				g.w.count("heartbeats after a failover without a rebalance")
			}
		}
	}
	return func(kmsg.Response) {}
}

// fetched checks that the offsets in a coordinator's response include every commit that was
// acknowledged before the request arrived.
func (g *consumerGroup) fetched(n *node, resp *kmsg.OffsetFetchResponse, told progress) {
	if resp.ErrorCode != 0 {
		return
	}
	var offsets [groupPartitions]int64
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			offsets[p.Partition] = p.Offset
		}
	}
	for p, offset := range offsets {
		if offset < told.offsets[p] {
			g.w.checks.fail("%s returns offset %d of partition %d, after %d was acknowledged", n.name, offset, p, told.offsets[p])
		}
	}
}

// applied checks that no committed offset has decreased, and records the offsets in g.stored. It
// does nothing if node n has not applied the log up to g.index, because n may still have older
// offsets.
func (g *consumerGroup) applied(n *node) {
	_, index := n.engine.Chain(g.shard)
	if index < g.index {
		return
	}
	group, _ := n.engine.ConsumerGroup(groupName)
	now := progress{generation: max(g.stored.generation, int32(group.Generation))}
	for _, o := range n.engine.Committed(groupName) {
		now.offsets[o.Partition] = int64(o.Offset)
	}
	for p, offset := range now.offsets {
		if offset < g.stored.offsets[p] {
			g.w.checks.fail("%s: the committed offset of partition %d went back from %d to %d at index %d", n.name, p, g.stored.offsets[p], offset, index)
		}
	}
	g.stored, g.index = now, index
}

// stable reports whether all consumers send successful heartbeats in the latest generation, and
// together own all partitions.
func (g *consumerGroup) stable() bool {
	owned := 0
	for _, c := range g.consumers {
		if !c.steady || c.generation != g.told.generation {
			return false
		}
		owned += len(c.partitions)
	}
	return owned == groupPartitions
}
