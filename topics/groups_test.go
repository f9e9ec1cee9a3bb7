package topics

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/wiber/wiber/topics/batch"
)

// groupsOf returns a text that describes the consumer groups of a shard. For example, "a:2,0=7" is
// group a with 2 members and the committed offset 7 in partition 0.
func groupsOf(b *Broker) string {
	var all []string
	for _, c := range b.ConsumerGroups() {
		text := fmt.Sprintf("%s:%d", c.Name, c.Members)
		for _, o := range b.Committed(c.Name) {
			text += fmt.Sprintf(",%d=%d%s", o.Partition, o.Offset, o.Metadata)
		}
		all = append(all, text)
	}
	return strings.Join(all, " ")
}

func committed(partition uint32, offset uint64) []Committed {
	return []Committed{{Stream: stream(1, partition), Offset: offset}}
}

// kafkaRequest returns a random change of a consumer group, or a random batch of a Kafka producer.
func (g *group) kafkaRequest(rng *rand.Rand, s Stream) Request {
	if rng.IntN(2) == 0 {
		id := batch.Producer{ID: rng.Int64N(3), Epoch: int16(rng.IntN(8) / 7), Sequence: 2 * rng.Int32N(3)}
		return NewPublish(g.idempotent(s, id, 2), 0, 0)
	}
	c := GroupChange{Name: fmt.Sprint("g", rng.IntN(4)), Term: g.term * rng.Uint64N(3), Delete: rng.IntN(5) == 0}
	if rng.IntN(3) == 0 {
		c.Membership = &Membership{Generation: rng.Uint32(), Members: rng.Uint32N(2), Data: make([]byte, rng.IntN(9))}
	}
	c.Offsets = committed(rng.Uint32N(3), []uint64{1, 2, NoCommit}[rng.IntN(3)])
	return NewGroupChange(c)
}

// After each change, the groups must be the same in three brokers: the one that applied the change,
// one that was restarted from the checkpoints, and one that was restored from a snapshot.
func TestGroupChanges(t *testing.T) {
	const now, past = 1, 2 // placeholders for the current raft term and the previous one
	two, none := &Membership{Generation: 1, Members: 2, Data: []byte("data")}, &Membership{Generation: 2}
	g, disk := newGroup(t), files{}
	g.lead(2)
	for i, c := range []struct {
		name   string
		change GroupChange
		code   Code
		want   string
	}{
		{"delete an unknown group", GroupChange{Name: "a", Delete: true}, NoGroup, ""},
		{"an operator creates a group", GroupChange{Name: "a", Offsets: committed(1, 5)}, OK, "a:0,1=5"},
		{"members join", GroupChange{Name: "a", Term: now, Membership: two}, OK, "a:2,1=5"},
		{"a member commits", GroupChange{Name: "a", Term: now, Offsets: committed(0, 7)}, OK, "a:2,0=7,1=5"},
		{"a former coordinator", GroupChange{Name: "a", Term: past, Offsets: committed(0, 1)}, NotCoordinator, "a:2,0=7,1=5"},
		{"an operator commits", GroupChange{Name: "a", Offsets: committed(0, 1)}, GroupInUse, "a:2,0=7,1=5"},
		{"delete with members", GroupChange{Name: "a", Term: now, Delete: true}, GroupInUse, "a:2,0=7,1=5"},
		{"members leave", GroupChange{Name: "a", Term: now, Membership: none}, OK, "a:0,0=7,1=5"},
		{"remove an offset", GroupChange{Name: "a", Offsets: committed(0, NoCommit)}, OK, "a:0,1=5"},
		{"delete", GroupChange{Name: "a", Delete: true}, OK, ""},
		{"the same name again", GroupChange{Name: "a", Offsets: committed(2, 1)}, OK, "a:0,2=1"},
		{"no name", GroupChange{}, Malformed, "a:0,2=1"},
		{"a long name", GroupChange{Name: strings.Repeat("n", MaxGroupNameBytes+1)}, Malformed, "a:0,2=1"},
		{"long metadata", GroupChange{Name: "a", Offsets: []Committed{{Metadata: strings.Repeat("m", MaxCommitMetadataBytes+1)}}}, Malformed, "a:0,2=1"},
		{"a large membership", GroupChange{Name: "a", Membership: &Membership{Data: make([]byte, MaxMembershipBytes+1)}}, Malformed, "a:0,2=1"},
	} {
		if c.change.Term != 0 {
			c.change.Term = g.term + now - c.change.Term
		}
		if r := g.send1(NewGroupChange(c.change)); r.Code != c.code {
			t.Errorf("%s: code %d, want %d", c.name, r.Code, c.code)
		}
		applied := g.broker
		g.reload(t, disk, i%4 == 3)
		applied.ForgetCheckpoints()
		sent := NewBroker()
		if err := sent.Restore(SnapshotRecords(applied.Checkpoint().Snapshot())); err != nil {
			t.Fatal(err)
		}
		for how, b := range map[string]*Broker{"applied": applied, "restored": g.broker, "sent": sent} {
			if got := groupsOf(b); got != c.want || b.groups.bytes != applied.groups.bytes {
				t.Errorf("%s, %s: %q in %d bytes, want %q", c.name, how, got, b.groups.bytes, c.want)
			}
		}
	}
}

func TestFullGroupTableStillAcceptsCommitsThatDoNotGrow(t *testing.T) {
	table, large := newGroupTable(), &Membership{Data: make([]byte, MaxMembershipBytes)}
	want := func(code Code, c GroupChange) {
		t.Helper()
		if got := table.change(&c, 1, 0); got != code {
			t.Fatalf("group %s: code %d, want %d", c.Name, got, code)
		}
	}
	for i := range maxGroupsBytes / MaxMembershipBytes {
		want(OK, GroupChange{Name: fmt.Sprint(i), Membership: large, Offsets: committed(0, 1)})
	}
	want(GroupsFull, GroupChange{Name: "new", Membership: large})
	want(OK, GroupChange{Name: "rest", Membership: &Membership{Data: large.Data[:maxGroupsBytes-table.bytes-512]}})
	want(GroupsFull, GroupChange{Name: "0", Offsets: committed(1, 1)})
	want(OK, GroupChange{Name: "0", Offsets: committed(0, 2)})
	want(OK, GroupChange{Name: "0", Delete: true})
	want(OK, GroupChange{Name: "new", Membership: large})
}

// A group without members is deleted seven days after its last change. A group with members is
// kept. The shard is idle for most of the test, so only the leader's Clock commands advance the
// elapsed time.
func TestUnusedGroupsExpireAfterSevenDays(t *testing.T) {
	g, disk := newGroup(t), files{}
	g.send1(NewGroupChange(GroupChange{Name: "active", Term: g.term, Membership: &Membership{Members: 1}}))
	g.send1(NewGroupChange(GroupChange{Name: "idle", Offsets: committed(0, 1)}))
	g.send1(NewGroupChange(GroupChange{Name: "used", Offsets: committed(0, 1)}))
	g.pass(6 * day)
	g.send1(NewGroupChange(GroupChange{Name: "used", Offsets: committed(0, 2)}))
	for _, c := range []struct {
		us   int64
		want string
	}{{day / 2, "active:1 idle:0,0=1 used:0,0=2"}, {day, "active:1 used:0,0=2"}, {7 * day, "active:1"}} {
		g.pass(c.us)
		if g.reload(t, disk, false); groupsOf(g.broker) != c.want {
			t.Errorf("groups %q, want %q", groupsOf(g.broker), c.want)
		}
	}
}
