package topics

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics/batch"
)

// Limits of consumer groups.
const (
	// MaxGroupNameBytes limits the name of a consumer group.
	MaxGroupNameBytes = v1alpha1.MaxGroupNameBytes
	// MaxMembershipBytes limits Membership.Data.
	MaxMembershipBytes = 3 << 20
	// MaxCommitMetadataBytes limits Committed.Metadata.
	MaxCommitMetadataBytes = 4096
	// GroupSilenceUS is how long a group without members is kept after its last change or commit,
	// in microseconds of the shard's elapsed time. Then the group and its offsets are deleted.
	GroupSilenceUS = 7 * 24 * 3600 * 1_000_000

	// maxGroupsBytes limits the memory of all consumer groups of a shard, as estimated by
	// consumerGroup.size and Committed.size.
	maxGroupsBytes = 32 << 20
	// committedBytes is the encoded size of a Committed without metadata.
	committedBytes = 26
)

// ConsumerGroup is the replicated state of a consumer group, without its offsets.
type ConsumerGroup struct {
	Name string
	Membership
}

// Membership is the result of a consumer group's last completed rebalance.
type Membership struct {
	Generation uint32
	Members    uint32 // the number of members
	// Data describes the members and their assignments. Only package kafka interprets these bytes.
	// They must not be modified.
	Data []byte
}

// Committed is the position of a consumer group in a partition.
type Committed struct {
	Stream
	// Offset is the offset of the next message to read. In a GroupChange, the value NoCommit
	// removes the group's offset for this partition. Values above math.MaxInt64 stand for negative
	// offsets; see Position.
	Offset uint64
	// LeaderEpoch and Metadata come from the Kafka client. The shard only stores them, so that the
	// client can read them back.
	LeaderEpoch uint32
	Metadata    string
}

// NoCommit is the value of Committed.Offset with which a GroupChange removes a committed offset.
const NoCommit = math.MaxUint64

// GroupChange is the body of a Group command, which changes a consumer group. The command creates
// the group if it does not exist yet, unless Delete is set.
type GroupChange struct {
	Name string // may be empty from KafkaLevel on
	// Term is the raft term in which the group's coordinator decided on the change. If the command
	// is written to the log in another term, it is refused with NotCoordinator. Term is 0 if an
	// operator makes the change. An operator's change is refused with GroupInUse if the group has
	// members.
	Term uint64
	// Delete deletes the group and its offsets. The deletion is refused with NoGroup if the group
	// does not exist, and with GroupInUse if the group has members.
	Delete bool
	// If Membership is not nil, it replaces the group's membership.
	Membership *Membership
	Offsets    []Committed
}

// NewGroupChange returns the request that changes a consumer group.
func NewGroupChange(c GroupChange) Request { return Request{Kind: KindGroup, Body: encode(&c)} }

// GroupShard returns the shard that stores a consumer group.
func GroupShard(name string, shards int) int { return batch.Partition([]byte(name), shards) }

func (c *GroupChange) fields(x *coder) {
	x.str(&c.Name, MaxGroupNameBytes)
	x.u64(&c.Term)
	x.bool(&c.Delete)
	has := c.Membership != nil
	if x.bool(&has); has {
		if x.decoding {
			c.Membership = new(Membership)
		}
		c.Membership.fields(x)
	}
	repeated(x, &c.Offsets, len(x.b)/committedBytes, func(o *Committed, x *coder) {
		x.stream(&o.Stream)
		o.value(x)
	})
}

func (m *Membership) fields(x *coder) {
	x.u32(&m.Generation, &m.Members)
	x.blob(&m.Data, MaxMembershipBytes)
}

func (o *Committed) value(x *coder) {
	x.u64(&o.Offset)
	x.u32(&o.LeaderEpoch)
	x.str(&o.Metadata, MaxCommitMetadataBytes)
}

func (o *Committed) size() int { return 128 + len(o.Metadata) }

// groupTable has the consumer groups of a shard.
type groupTable struct {
	known map[string]*consumerGroup
	bytes int    // estimated memory of all groups and their offsets
	due   uint64 // no group expires before this elapsed time

	// The groups and the offsets that were changed or removed since the last checkpoint.
	changed        map[string]bool
	changedOffsets map[offsetKey]bool
}

type consumerGroup struct {
	ConsumerGroup
	used    uint64 // the shard's elapsed time when the group was last changed
	offsets map[Stream]Committed
}

type offsetKey struct {
	group string
	Stream
}

func newGroupTable() groupTable {
	return groupTable{known: map[string]*consumerGroup{}, changed: map[string]bool{}, changedOffsets: map[offsetKey]bool{}}
}

// size estimates the memory of a group without its offsets.
func (g *consumerGroup) size() int { return 512 + len(g.Data) }

func (b *Broker) changeGroup(e *Entry, c *Command, r *Result) {
	var f GroupChange
	switch {
	case !c.read(&f, r):
	case f.Name == "" && EntryLevel(e.Data) < KafkaLevel:
		r.Code = Malformed
	default:
		r.Code = b.groups.change(&f, e.Term, b.elapsed)
	}
}

// change applies a Group command. term is the raft term of the entry that contains the command, and
// now is the shard's elapsed time.
func (t *groupTable) change(c *GroupChange, term, now uint64) Code {
	g := t.known[c.Name]
	switch {
	case c.Term != 0 && c.Term != term && planted.Bug != planted.GroupTermIgnored:
		return NotCoordinator
	case g == nil && c.Delete:
		return NoGroup
	case g != nil && g.Members > 0 && (c.Delete || c.Term == 0):
		return GroupInUse
	case c.Delete:
		t.remove(g)
		return OK
	case g == nil:
		g = &consumerGroup{ConsumerGroup: ConsumerGroup{Name: c.Name}, offsets: map[Stream]Committed{}}
	}
	if n := t.growth(g, c); n > 0 && t.bytes+n > maxGroupsBytes {
		return GroupsFull
	}
	if t.known[c.Name] != nil {
		t.bytes -= g.size()
	}
	if c.Membership != nil {
		g.Membership = *c.Membership
	}
	t.bytes += g.size()
	t.known[c.Name], t.changed[c.Name] = g, true
	g.used, t.due = now, min(t.due, now+GroupSilenceUS)
	for _, o := range c.Offsets {
		t.commit(g, o)
	}
	return OK
}

// growth returns an upper bound for how much the change c would increase t.bytes.
func (t *groupTable) growth(g *consumerGroup, c *GroupChange) (bytes int) {
	if t.known[g.Name] == nil {
		bytes = g.size()
	}
	if c.Membership != nil {
		bytes += len(c.Membership.Data) - len(g.Data)
	}
	for _, o := range c.Offsets {
		if old, ok := g.offsets[o.Stream]; ok {
			bytes += max(o.size()-old.size(), 0)
		} else if o.Offset != NoCommit {
			bytes += o.size()
		}
	}
	return bytes
}

func (t *groupTable) commit(g *consumerGroup, o Committed) {
	if old, ok := g.offsets[o.Stream]; ok {
		t.bytes -= old.size()
	}
	if o.Offset == NoCommit {
		delete(g.offsets, o.Stream)
	} else {
		g.offsets[o.Stream] = o
		t.bytes += o.size()
	}
	t.changedOffsets[offsetKey{g.Name, o.Stream}] = true
}

func (t *groupTable) remove(g *consumerGroup) {
	for s := range g.offsets {
		t.commit(g, Committed{Stream: s, Offset: NoCommit})
	}
	t.bytes -= g.size()
	delete(t.known, g.Name)
	t.changed[g.Name] = true
}

// advance removes the groups that have no members and have not changed for GroupSilenceUS.
func (t *groupTable) advance(now uint64) {
	if now < t.due {
		return
	}
	t.due = math.MaxUint64
	for _, g := range t.known {
		switch expiry := g.used + GroupSilenceUS; {
		case g.Members > 0:
		case now >= expiry:
			t.remove(g)
		default:
			t.due = min(t.due, expiry)
		}
	}
}

func (t *groupTable) expires(uint64) bool { return len(t.known) > 0 }

// ConsumerGroup returns the consumer group with this name.
func (b *Broker) ConsumerGroup(name string) (ConsumerGroup, bool) {
	if g := b.groups.known[name]; g != nil {
		return g.ConsumerGroup, true
	}
	return ConsumerGroup{}, false
}

// ConsumerGroups returns the shard's consumer groups, sorted by name.
func (b *Broker) ConsumerGroups() []ConsumerGroup {
	all := make([]ConsumerGroup, 0, len(b.groups.known))
	for _, g := range b.groups.known {
		all = append(all, g.ConsumerGroup)
	}
	slices.SortFunc(all, func(a, b ConsumerGroup) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// Committed returns the offsets of a consumer group, sorted by stream. They may include offsets of
// deleted topics, because deleting a topic does not remove the offsets that groups have committed
// for it.
func (b *Broker) Committed(name string) []Committed {
	g := b.groups.known[name]
	if g == nil {
		return nil
	}
	return slices.SortedFunc(maps.Values(g.offsets), func(a, b Committed) int {
		return cmp.Or(cmp.Compare(a.UID, b.UID), cmp.Compare(a.Partition, b.Partition))
	})
}

func (g *consumerGroup) key(x *coder) { x.str(&g.Name, MaxGroupNameBytes) }

func (g *consumerGroup) value(x *coder) {
	x.u64(&g.used)
	g.Membership.fields(x)
}

// offsetRecord is the form in which a committed offset is saved in a checkpoint.
type offsetRecord struct {
	group string
	Committed
}

func (r *offsetRecord) key(x *coder) {
	x.str(&r.group, MaxGroupNameBytes)
	x.stream(&r.Stream)
}

func (t *groupTable) checkpoint(c *Checkpoint) {
	for name := range t.changed {
		if g := t.known[name]; g != nil {
			c.add(stateGroup, g)
		} else {
			c.delete(stateGroup, &consumerGroup{ConsumerGroup: ConsumerGroup{Name: name}})
		}
	}
	for k := range t.changedOffsets {
		r, exists := offsetRecord{group: k.group}, false
		if g := t.known[k.group]; g != nil {
			r.Committed, exists = g.offsets[k.Stream]
		}
		if r.Stream = k.Stream; exists {
			c.add(stateCommitted, &r)
		} else {
			c.delete(stateCommitted, &r)
		}
	}
	t.changed, t.changedOffsets = map[string]bool{}, map[offsetKey]bool{}
}

func (t *groupTable) forgetCheckpoints() {
	for name, g := range t.known {
		t.changed[name] = true
		for s := range g.offsets {
			t.changedOffsets[offsetKey{name, s}] = true
		}
	}
}

func (t *groupTable) restore(r *restoring) bool {
	switch r.kind {
	case stateGroup:
		t.restoreGroup(r)
	case stateCommitted:
		t.restoreOffset(r)
	default:
		return false
	}
	return true
}

func (t *groupTable) restoreGroup(r *restoring) {
	if g := (&consumerGroup{offsets: map[Stream]Committed{}}); r.read(g) {
		t.known[g.Name] = g
		t.bytes += g.size()
	}
}

func (t *groupTable) restoreOffset(r *restoring) {
	var o offsetRecord
	if !r.read(&o) {
		return
	}
	g := t.known[o.group]
	if g == nil {
		r.key.fail()
		return
	}
	g.offsets[o.Stream] = o.Committed
	t.bytes += o.size()
}
