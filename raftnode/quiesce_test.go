package raftnode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// idleCluster returns three nodes whose groups are all quiescent. As in a real node, a heartbeat
// interval has three ticks.
func idleCluster(t testing.TB, groups int, seed uint64, change func(*Config)) *cluster {
	c := newCluster(t, options{nodes: 3, groups: groups, seed: seed, change: func(cfg *Config) {
		if cfg.HeartbeatTicks = 3; change != nil {
			change(cfg)
		}
	}})
	c.run(10 * time.Second)
	c.wantQuiescent()
	return c
}

// wantQuiescent fails the test if the nodes send anything but shared heartbeats in the next 3 s.
func (c *cluster) wantQuiescent() {
	c.t.Helper()
	clear(c.sends)
	c.run(3 * time.Second)
	if got := slices.Collect(maps.Keys(c.sends)); !slices.Equal(got, []raftpb.MessageType{sharedHeartbeat}) {
		c.t.Fatalf("the idle nodes sent %v (seed %d)", c.sends, c.o.seed)
	}
}

func TestIdleGroupsShareOneHeartbeat(t *testing.T) {
	for _, groups := range []int{1, 5, 65} {
		c := idleCluster(t, groups, 1, nil)
		// In 3 s, each of the three nodes sends at most ten heartbeats to each of the other two.
		if n := c.sends[sharedHeartbeat]; n > 60 {
			t.Errorf("%d groups: %d heartbeats in 3 s", groups, n)
		}
		elections := c.elected
		c.run(time.Minute)
		if c.elected != elections {
			t.Errorf("%d groups: %d elections while idle", groups, c.elected-elections)
		}
	}
}

func TestQuiescentGroupCommitsWithoutDelay(t *testing.T) {
	c := idleCluster(t, 3, 1, nil)
	c.spy = func(m Message) {
		if m.Group != 1 && m.Raft.GetType() != sharedHeartbeat {
			t.Errorf("a proposal in group 1 made group %d send %v", m.Group, m.Raft.GetType())
		}
	}
	c.leader(1).propose(1, "x")
	c.until(10*time.Millisecond, "the commit", func() bool { return c.done["x"] })
	c.run(2 * time.Second)
	c.wantQuiescent()
}

// The leader becomes unreachable, but its connections stay open. The followers must campaign after
// one to two election timeouts, counted from the last shared heartbeat.
func TestQuiescenceDoesNotChangeTheElectionTimeout(t *testing.T) {
	for seed := range uint64(30) {
		c := idleCluster(t, 1, seed, nil)
		old, heard := c.leader(0), false
		c.spy = func(m Message) { heard = heard || m.Raft.GetFrom() == old.id }
		c.until(time.Second, "a heartbeat", func() bool { return heard })
		c.run(10 * time.Millisecond)
		c.net.Isolate(old.id)
		took := c.until(1900*time.Millisecond, "a campaign", func() bool { return c.sends[raftpb.MsgPreVote] > 0 })
		if took < 800*time.Millisecond {
			t.Errorf("seed %d: a follower campaigned after only %v", seed, took)
		}
		c.until(2*time.Second, "the old leader steps down", func() bool { return old.states[0].Role != Leader })
	}
}

func TestLostSharedHeartbeatsCauseNoElection(t *testing.T) {
	c := idleCluster(t, 3, 1, nil)
	elections := c.elected
	for range 50 {
		from := uint64(1 + c.rnd.IntN(3))
		c.net.Isolate(from)
		c.run(550 * time.Millisecond) // one or two heartbeats are lost
		c.net.HealAll()
		c.run(time.Duration(400+c.rnd.IntN(600)) * time.Millisecond)
	}
	if c.elected != elections || c.sends[raftpb.MsgPreVote] > 0 {
		t.Errorf("%d elections, and %d requests for a pre-vote", c.elected-elections, c.sends[raftpb.MsgPreVote])
	}
}

// Node 3 misses an entry, and nothing is proposed afterwards. Only the group's own heartbeats can
// reveal that node 3 is behind, so the group must not become quiescent before node 3 has caught up.
func TestGroupStaysAwakeUntilEveryFollowerHasCaughtUp(t *testing.T) {
	c := idleCluster(t, 1, 1, nil)
	c.net.Cut(1, 3)
	c.node(1).propose(0, "x")
	c.run(500 * time.Millisecond)
	c.net.HealAll()
	c.until(time.Second, "node 3 catches up", func() bool { return c.node(3).applied[0] == c.node(1).applied[0] })
	c.run(2 * time.Second)
	c.wantQuiescent()
}

func TestRestartedFollowerJoinsAQuiescentGroup(t *testing.T) {
	c := idleCluster(t, 1, 1, nil)
	c.node(3).crash()
	c.node(3).start()
	c.until(time.Second, "node 3 follows node 1", func() bool {
		return c.node(3).states[0].Leader == 1 && c.node(3).applied[0] == c.node(1).applied[0]
	})
	c.run(2 * time.Second)
	c.wantQuiescent()
}

func TestFullDiskEndsQuiescence(t *testing.T) {
	full := make(map[uint64]bool)
	c := idleCluster(t, 1, 1, func(cfg *Config) {
		id := cfg.ID
		cfg.Full = func() bool { return full[id] }
	})
	noSpace := func() bool { return c.node(2).host.Status()[0].NoSpace }
	full[2], full[3] = true, true
	c.until(time.Second, "the report that no majority has space", noSpace)
	clear(full)
	c.until(time.Second, "the end of the report", func() bool { return !noSpace() })
	c.run(2 * time.Second)
	c.wantQuiescent()
}

// The heartbeats with which the leader confirms a read are lost. It must repeat them before the read
// times out.
func TestReadEndsQuiescence(t *testing.T) {
	for _, reader := range []uint64{1, 2} {
		c := idleCluster(t, 1, 1, nil)
		c.net.Cut(1, 2)
		c.net.Cut(1, 3)
		ctx := c.node(reader).read(0)
		c.run(10 * time.Millisecond)
		c.net.HealAll()
		c.run(400 * time.Millisecond)
		if r, ok := c.node(reader).reads[ctx]; !ok || r.Err != nil {
			t.Errorf("the read at node %d: answered %v, %v", reader, ok, r.Err)
		}
	}
}

// shared returns a shared heartbeat from node 1 to node 2.
func shared(listings ...listing) *raftpb.Message {
	m := &raftpb.Message{Type: sharedHeartbeat.Enum(), From: new(uint64(1)), To: new(uint64(2)), Index: new(uint64(2))}
	for _, l := range listings {
		m.Context = l.appendTo(m.Context)
	}
	return m
}

func TestSharedHeartbeatBytes(t *testing.T) {
	got := fmt.Sprintf("%x", shared(listing{group: 2, term: 3, index: 0x104, leader: true}).Context)
	if want := "0200000000000000" + "0300000000000000" + "0401000000000000" + "01"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSharedHeartbeatRevealsLostEntries(t *testing.T) {
	c := idleCluster(t, 1, 1, nil)
	s := c.node(1).host.Status()[0]
	if err := c.node(2).host.Receive(0, shared(listing{term: s.Term, index: s.Last + 1, leader: true})); !errors.Is(err, ErrLost) {
		t.Errorf("got %v, want ErrLost", err)
	}
}

func FuzzSharedHeartbeat(f *testing.F) {
	f.Add(shared(listing{term: 1, index: 1, leader: true}, listing{group: 1, term: 1, index: 1}).Context)
	f.Add(shared(listing{term: 1 << 63, index: 1 << 63, leader: true}).Context)
	f.Fuzz(func(t *testing.T, listings []byte) {
		n, m := idleCluster(t, 2, 1, nil).node(2), shared()
		m.Context = listings
		if n.host.Receive(0, m) == nil {
			n.host.Tick()
			n.pump()
		}
		for _, s := range n.host.Status() {
			if s.Commit > s.Last || s.Term >= maxTerm {
				t.Errorf("group %s has the status %+v", s.Group, s)
			}
		}
	})
}
