package raftnode

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/wal"
	"go.etcd.io/raft/v3/raftpb"
)

// founding returns the function to use as Config.Conf for a cluster whose configuration has never
// changed.
func founding(voters ...uint64) func(GroupID) *ConfState {
	return func(GroupID) *ConfState { return &ConfState{Voters: voters} }
}

// id returns the raft id that a node has after its folder was replaced the given number of times.
func id(node, replaced uint64) uint64 {
	for range replaced {
		node = Replacement(node)
	}
	return node
}

func TestReplicaIDs(t *testing.T) {
	if Replacement(3) != 65539 || Replacement(65539) != 131075 || NodeOf(131075) != 3 || NodeOf(3) != 3 {
		t.Error(Replacement(3), Replacement(65539), NodeOf(131075), NodeOf(3))
	}
}

func TestNextChange(t *testing.T) {
	b, c, d := id(2, 1), id(3, 1), id(3, 2)
	for _, x := range []struct {
		name             string
		voters, learners []uint64
		wanted, caughtUp []uint64
		want             string
	}{
		{"nothing to do", []uint64{1, 2, 3}, nil, []uint64{1, 2, 3}, nil, ""},
		{"a replaced node is added as a learner", []uint64{1, 2, 3}, nil, []uint64{1, 2, c}, nil, "l65539"},
		{"it is behind", []uint64{1, 2, 3}, []uint64{c}, []uint64{1, 2, c}, nil, ""},
		{"it has caught up", []uint64{1, 2, 3}, []uint64{c}, []uint64{1, 2, c}, []uint64{c}, "v65539 r3"},
		{"it was replaced again", []uint64{1, 2, 3}, []uint64{c}, []uint64{1, 2, d}, []uint64{c}, "r65539"},
		{"… and the first learner is removed", []uint64{1, 2, 3}, nil, []uint64{1, 2, d}, nil, "l131075"},
		{"… after it became a voter", []uint64{1, 2, c}, []uint64{d}, []uint64{1, 2, d}, []uint64{d}, "v131075 r65539"},
		{"two nodes are replaced", []uint64{1, 2, 3, 4, 5}, []uint64{b}, []uint64{1, b, c, 4, 5}, nil, "l65539"},
		{"the second one has caught up first", []uint64{1, 2, 3, 4, 5}, []uint64{b, c}, []uint64{1, b, c, 4, 5}, []uint64{c}, "v65539 r3"},
		{"a node is added", []uint64{1, 2, 3}, []uint64{4}, []uint64{1, 2, 3, 4}, []uint64{4}, "v4"},
		{"the list of wanted voters is old", []uint64{1, 2, c}, nil, []uint64{1, 2, 3}, []uint64{3}, ""},
		{"… and the new one is a learner", []uint64{1, 2, 3}, []uint64{d}, []uint64{1, 2, c}, nil, ""},
		{"the list of wanted voters is empty", []uint64{1, 2, 3}, nil, nil, nil, ""},
	} {
		got := nextChange(&ConfState{Voters: x.voters, Learners: x.learners}, x.wanted, func(id uint64) bool { return slices.Contains(x.caughtUp, id) })
		if s := raftpb.ConfChangesToString(got); s != x.want {
			t.Errorf("%s: %q, want %q", x.name, s, x.want)
		}
	}
}

// Replacing a node's folder changes the node's raft id, but not the order in which a group prefers
// the nodes as its leader.
func TestOrderOfPreference(t *testing.T) {
	for g, want := range map[GroupID]string{0: "1 2 3", 1: "2 3 1", 2: "3 1 2", 3: "1 2 3"} {
		for _, conf := range []*ConfState{
			{Voters: []uint64{1, 2, 3}},
			{Voters: []uint64{1, 3, id(2, 1)}},
			{Voters: []uint64{1, 3, id(2, 1)}, VotersOutgoing: []uint64{1, 2, 3}, AutoLeave: new(true)},
			{Voters: []uint64{id(3, 1), id(2, 2), id(1, 3)}, Learners: []uint64{id(1, 4)}},
		} {
			var order []string
			for _, v := range newPeers(g, conf, nil).voters() {
				order = append(order, fmt.Sprint(NodeOf(v.id)))
			}
			if got := strings.Join(order, " "); got != want {
				t.Errorf("group %s with %v: %s, want %s", g, conf, got, want)
			}
		}
	}
}

func TestEncodedConfigurations(t *testing.T) {
	for _, conf := range []*ConfState{
		{Voters: []uint64{3, 1, 2}},
		{Voters: []uint64{1, 2, id(3, 1)}, VotersOutgoing: []uint64{1, 2, 3}, Learners: []uint64{7}, AutoLeave: new(true)},
	} {
		b, err := EncodeConf(conf)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := DecodeConf(b); err != nil || got.Equivalent(conf) != nil {
			t.Errorf("%v became %v: %v", conf, got, err)
		}
	}
	for want, conf := range map[string]*ConfState{
		"no voters":    {Learners: []uint64{1}},
		"with id 0":    {Voters: []uint64{0, 1}},
		"listed twice": {Voters: []uint64{1, 2}, Learners: []uint64{2}},
		"this version": {Voters: []uint64{1, 2}, AutoLeave: new(true)},
	} {
		b, err := EncodeConf(conf)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := DecodeConf(b); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", conf, err)
		}
	}
}

// Raft must accept every configuration that DecodeConf accepts.
func FuzzDecodeConf(f *testing.F) {
	for _, conf := range []*ConfState{
		{Voters: []uint64{1, 2, 3}},
		{Voters: []uint64{1, 2, id(3, 1)}, VotersOutgoing: []uint64{1, 2, 3}, Learners: []uint64{7}, AutoLeave: new(true)},
	} {
		b, err := EncodeConf(conf)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		conf, err := DecodeConf(b)
		if err != nil {
			return
		}
		cfg, err := Config{ID: 1, Conf: func(GroupID) *ConfState { return conf }, Groups: []GroupID{0}, Incarnation: 1}.withDefaults()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := newHost(cfg, func(GroupID) storage { return &memLog{} }); err != nil {
			t.Error(err)
		}
	})
}

// replace erases a node's disk, and starts the node with its next raft id.
func (c *cluster) replace(id uint64) *node {
	if n := c.node(id); n.up {
		n.crash()
	}
	return c.add(Replacement(c.node(id).id))
}

// wanted returns the newest ids of all nodes.
func (c *cluster) wanted() []uint64 {
	var ids []uint64
	for _, n := range c.nodes {
		ids = append(ids, n.id)
	}
	return ids
}

// reportConf calls the hook cluster.conf once for each configuration change in the records of an
// append.
func (n *node) reportConf(step string, recs []wal.Record) {
	for _, r := range recs {
		for _, e := range r.Entries {
			if e.GetType() != raftpb.EntryNormal && n.c.conf != nil && n.up {
				n.c.conf(n, step)
			}
		}
	}
}

// checkpoint saves the state of each group whose commit index on disk has reached its applied
// index. The other groups must not be saved yet; see CanCheckpoint.
func (n *node) checkpoint() {
	for g := range GroupID(n.c.o.groups) {
		if hard, _, _ := n.disk.group(g).InitialState(); hard.GetCommit() >= n.applied[g] {
			n.saved[g] = checkpoint{n.applied[g], n.confs[g][0]}
		}
	}
}

// onMajority reports whether an entry is on the disks of a majority of the voters. While the voters
// are being changed, the entry must also be on the disks of a majority of the outgoing voters. For
// a replaced node, the disk counts as it was just before it was erased.
func (c *cluster) onMajority(g GroupID, e Entry, conf *ConfState) bool {
	on, onOutgoing := 0, 0
	for _, n := range c.every {
		if t, err := n.disk.group(g).Term(e.Index); err != nil || t != e.Term {
			continue
		}
		if slices.Contains(conf.Voters, n.id) {
			on++
		}
		if slices.Contains(conf.VotersOutgoing, n.id) {
			onOutgoing++
		}
	}
	return on > len(conf.Voters)/2 && (len(conf.VotersOutgoing) == 0 || onOutgoing > len(conf.VotersOutgoing)/2)
}

// settled reports whether all replacements are complete: every group consists of the newest ids of
// all nodes, and every disk records the last change as committed. Only then may the next folder be
// erased. Before that, some node may still be in the joint configuration (the old and the new
// voters together), where it needs a majority of the old voters too.
func (c *cluster) settled() bool {
	wanted := normalized(&ConfState{Voters: c.wanted()})
	for g := range GroupID(c.o.groups) {
		if n := c.leader(g); n == nil || !n.states[g].Proposing || n.host.core(g).members.conf.Equivalent(wanted) != nil {
			return false
		}
		for _, n := range c.nodes {
			if hard, _, _ := n.disk.group(g).InitialState(); hard.GetCommit() < c.changed[g] {
				return false
			}
		}
	}
	return true
}

func (c *cluster) untilSettled() {
	c.t.Helper()
	c.until(30*time.Second, "all groups have the wanted voters", c.settled)
}

// A node whose disk was erased receives the whole log as a learner. Then its new raft id replaces
// its previous one as a voter. The group keeps accepting proposals during the replacement.
func TestErasedNodeIsReplaced(t *testing.T) {
	for _, real := range []bool{false, true} {
		c := newCluster(t, options{nodes: 3, groups: 3, seed: 1, wal: real})
		for g := range GroupID(3) {
			c.untilLeader(g)
		}
		c.run(time.Second)
		for i := range 200 {
			c.leader(1).propose(1, fmt.Sprint("before", i))
			c.run(time.Millisecond)
		}
		n := c.replace(2) // node 2 is the leader of group 1
		for i := 0; !c.settled(); i++ {
			l := c.untilLeader(1)
			l.propose(1, fmt.Sprint("during", i))
			c.run(time.Millisecond)
			for _, a := range l.applies[len(l.applies)-1:] {
				if a.Replicas != 0 && a.Replicas != 3 { // Replicas is 0 if l applied the entries as a follower
					t.Fatalf("an entry is on %d of %d replicas", a.Synced, a.Replicas)
				}
			}
			if i > 10_000 {
				t.Fatalf("not settled: %+v", l.host.Status())
			}
		}
		t.Logf("settled after %v", c.now)
		c.until(10*time.Second, "the new node leads the group", func() bool { return n.states[1].Proposing })
		n.propose(1, "after")
		c.untilDone("after")
		c.run(time.Second)
		for _, o := range c.nodes {
			s := o.host.Status()[1]
			if !slices.Equal(s.Voters, []uint64{1, 3, id(2, 1)}) || len(s.Learners) > 0 {
				t.Errorf("node %d: voters %v, learners %v", o.id, s.Voters, s.Learners)
			}
			if o.applied[1] != uint64(len(c.chosen[1])) {
				t.Errorf("node %d has applied %d of %d", o.id, o.applied[1], len(c.chosen[1]))
			}
		}
	}
}
