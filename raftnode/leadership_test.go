package raftnode

import (
	"fmt"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"go.etcd.io/raft/v3/raftpb"
)

// After a leader fails, the remaining voter that is first in the group's order of preference takes
// over within a few round trips. It is that fast because the voters do not campaign at the same
// time. Two voters can compete only if the failed leader's last entries arrive during the election.
// In that case the next scheduled campaign elects a leader, still long before an election timeout.
func TestFailoverAfterClosedConnection(t *testing.T) {
	var worst, worstHalf time.Duration
	for seed := range uint64(200) {
		c := newCluster(t, options{nodes: 3 + 2*int(seed%2), groups: 2, seed: seed, sync: 2 * time.Millisecond,
			faults: transporttest.MemFaults{MinDelay: 100 * time.Microsecond, MaxDelay: 2 * time.Millisecond}})
		c.untilLeader(0)
		c.untilLeader(1)
		c.run(time.Duration(c.rnd.IntN(1000)) * time.Millisecond)
		old := c.leader(0)
		half := seed%3 == 0
		if half {
			old.propose(0, "half")
			c.run(time.Duration(c.rnd.IntN(3000)) * time.Microsecond)
		}
		old.crash()
		took := c.until(5*time.Second, "a new leader", func() bool {
			n := c.leader(0)
			return n != nil && n != old && n.states[0].Proposing
		})
		if half {
			worstHalf = max(worstHalf, took)
		} else {
			worst = max(worst, took)
		}
	}
	t.Logf("the longest took %v, and %v with entries in flight", worst, worstHalf)
	if worst > 60*time.Millisecond || worstHalf > 500*time.Millisecond {
		t.Error("that is too long")
	}
}

// A leader is isolated, but none of its connections closes, so only the election timeouts reveal
// the failure. The leader steps down, and the others elect a new one.
func TestFailoverByTimerAndCheckQuorum(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 3})
	old := c.untilLeader(0)
	c.run(time.Second)
	c.net.Isolate(old.id)
	took := c.until(5*time.Second, "a new leader", func() bool { n := c.leader(0); return n != nil && n != old && n.states[0].Proposing })
	if took < 900*time.Millisecond {
		t.Errorf("elected after %v, while the old leader could lead", took)
	}
	c.until(2*time.Second, "the old leader steps down", func() bool { return old.states[0].Role != Leader })
	term := c.leader(0).states[0].Term
	c.run(20 * time.Second)
	c.net.HealAll()
	c.run(2 * time.Second)
	if now := c.leader(0).states[0].Term; now > term+1 {
		t.Errorf("an isolated node raised the term from %d to %d", term, now)
	}
}

// One follower sees its connection to the leader close, although the leader is still running. The
// leader must keep its role and its term.
func TestClosedConnectionDeposesNoRunningLeader(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 4})
	old := c.untilLeader(0)
	c.run(time.Second)
	term := old.states[0].Term
	c.node(2).host.PeerClosed(old.id)
	c.node(2).pump()
	c.run(5 * time.Second)
	if c.leader(0) != old || old.states[0].Term != term || c.node(2).states[0].Leader != old.id {
		t.Errorf("term %d became %d, led by %v", term, old.states[0].Term, c.leader(0).id)
	}
}

// After the leader fails, node 2 is the first to campaign, but it lacks an entry. Node 3 has that
// entry. As soon as node 3 receives node 2's request for a vote, it starts its own campaign,
// without waiting for its turn.
func TestFollowerWithLongerLogCampaigns(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 5})
	old := c.untilLeader(0) // node 1 leads; if it fails, node 2 campaigns first
	c.run(time.Second)
	c.net.Cut(1, 2)
	old.propose(0, "x")
	c.untilDone("x")
	c.net.HealAll()
	old.crash()
	took := c.until(5*time.Second, "a leader", func() bool { n := c.leader(0); return n != nil && n != old && n.states[0].Proposing })
	if c.leader(0).id != 3 {
		t.Errorf("node %d leads", c.leader(0).id)
	}
	if took > 20*time.Millisecond {
		t.Errorf("it took %v", took)
	}
}

// The leadership of a group returns to the preferred voter once that voter is available and up to
// date. No proposal is lost.
func TestLeadershipReturnsToThePreferredVoter(t *testing.T) {
	c := newCluster(t, options{nodes: 3, groups: 3, seed: 6, wal: true})
	for g := range GroupID(3) {
		c.untilLeader(g)
	}
	home := c.leader(1)
	home.crash()
	c.until(time.Second, "another leader", func() bool { n := c.leader(1); return n != nil && n.states[1].Proposing })
	for i := range 50 {
		c.leader(1).propose(1, fmt.Sprint("m", i))
		c.run(time.Millisecond)
	}
	c.run(time.Second)
	home.start()
	took := c.until(20*time.Second, "leadership of the preferred voter", func() bool { return home.states[1].Proposing })
	if took < 2*time.Second {
		t.Errorf("leadership returned after only %v", took)
	}
	c.untilDone("m49")
	// All groups have their preferred leaders and keep them.
	c.run(10 * time.Second)
	elections := c.elected
	c.run(20 * time.Second)
	if c.elected != elections {
		t.Error("leadership is not stable")
	}
}

func TestTransferAll(t *testing.T) {
	c := newCluster(t, options{nodes: 3, groups: 5, seed: 7})
	for g := range GroupID(5) {
		c.untilLeader(g)
	}
	n := c.node(1)
	n.propose(0, "before")
	n.host.TransferAll()
	n.pump()
	took := c.until(2*time.Second, "drained", func() bool { return n.drained })
	if took > 50*time.Millisecond {
		t.Errorf("it took %v", took)
	}
	if n.host.Leads() != 0 {
		t.Error("the node still leads groups")
	}
	for g := range GroupID(5) {
		l := c.untilLeader(g)
		l.propose(g, fmt.Sprint("after", g))
		c.untilDone(fmt.Sprint("after", g))
	}
	// The draining node is still the preferred voter of some groups. If the other nodes hand these
	// groups back, the draining node must hand them over again.
	n.drained = false
	c.run(5 * time.Second)
	if n.host.Leads() != 0 {
		t.Error("a draining node leads again")
	}
}

func TestSingleNodeIsDrainedAtOnce(t *testing.T) {
	c := newCluster(t, options{nodes: 1, seed: 8})
	c.untilLeader(0)
	c.node(1).host.TransferAll()
	c.node(1).pump()
	if !c.node(1).drained {
		t.Error("a single node waits for another leader")
	}
}

// When all nodes drain at the same time, none waits forever: a node may exit as soon as the
// remaining nodes are too few to elect a leader.
func TestAllNodesDrainTogether(t *testing.T) {
	var worst time.Duration
	for seed := range uint64(60) {
		size := 2 + int(seed%4)
		c := newCluster(t, options{nodes: size, groups: 5, seed: seed})
		for g := range GroupID(5) {
			c.untilLeader(g)
		}
		c.run(time.Duration(c.rnd.IntN(3000)) * time.Millisecond)
		for _, n := range c.nodes {
			n.host.TransferAll()
			n.pump()
		}
		took := c.until(10*time.Second, "all have ended", func() bool {
			ended := true
			for _, n := range c.nodes {
				if n.up && n.drained {
					n.crash()
				}
				ended = ended && !n.up
			}
			return ended
		})
		worst = max(worst, took)
	}
	t.Logf("the longest took %v", worst)
	if worst > 300*time.Millisecond {
		t.Error("that is too long")
	}
}

// As long as the other nodes form a majority, a draining node hands over all its groups before it
// reports Drained. This holds even if it has received no recent message from those nodes.
func TestDrainedNodeLeadsNoGroup(t *testing.T) {
	for seed := range uint64(40) {
		c := newCluster(t, options{nodes: 3, groups: 5, seed: seed})
		for g := range GroupID(5) {
			c.untilLeader(g)
		}
		c.run(time.Duration(c.rnd.IntN(5000)) * time.Millisecond)
		n := c.node(1 + seed%3)
		n.host.TransferAll()
		n.pump()
		c.until(2*time.Second, "drained", func() bool { return n.drained })
		if n.host.Leads() != 0 {
			t.Fatalf("seed %d: drained, but it leads %d groups", seed, n.host.Leads())
		}
	}
}

// If a leader's disk hangs, another node takes over, although the old leader still processes ticks.
// If a follower's disk hangs, no proposal is delayed.
func TestHangingDisk(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 9})
	old := c.untilLeader(0)
	c.run(time.Second)
	c.node(3).frozen = true
	old.propose(0, "a")
	if took := c.until(time.Second, "a", func() bool { return c.done["a"] }); took > 20*time.Millisecond {
		t.Errorf("a follower's disk delayed a proposal by %v", took)
	}
	c.node(3).frozen = false
	c.run(time.Second)
	old.frozen = true
	old.propose(0, "b")
	c.until(5*time.Second, "a new leader", func() bool { n := c.leader(0); return n != nil && n != old && n.states[0].Proposing })
	c.leader(0).propose(0, "c")
	c.untilDone("c")
	old.frozen = false
	c.until(5*time.Second, "the old leader follows", func() bool { return old.states[0].Role == Follower && old.applied[0] == uint64(len(c.chosen[0])) })
	if c.sends[raftpb.MsgPreVote] == 0 {
		t.Error("no pre-vote was sent")
	}
}

// If two voters cannot reach each other, a voter that reaches both becomes and remains leader. With
// five voters and two broken links, the only voter that still reaches all others leads.
func TestTheBestConnectedVoterLeads(t *testing.T) {
	for _, o := range []struct {
		nodes int
		cuts  [][2]uint64
		want  uint64
	}{{3, [][2]uint64{{1, 2}}, 3}, {5, [][2]uint64{{1, 2}, {3, 4}}, 5}, {5, [][2]uint64{{1, 2}, {1, 3}, {4, 5}}, 0}} {
		c := newCluster(t, options{nodes: o.nodes, groups: o.nodes, seed: uint64(o.nodes)})
		groups := GroupID(o.nodes)
		for g := range groups {
			c.untilLeader(g)
		}
		c.run(5 * time.Second)
		for _, cut := range o.cuts {
			c.net.Cut(cut[0], cut[1])
			c.net.Cut(cut[1], cut[0])
		}
		c.run(5 * time.Second)
		elections := c.elected
		for g := range groups {
			if l := c.leader(g); o.want != 0 && l.id != o.want {
				t.Errorf("%v are cut: node %d leads group %s, want %d", o.cuts, l.id, g, o.want)
			}
		}
		c.run(time.Minute)
		if c.elected != elections {
			t.Errorf("%v are cut: leadership is not stable", o.cuts)
		}
		c.net.HealAll()
		c.run(10 * time.Second)
		for g := range groups {
			if l := c.leader(g); l.id != 1+uint64(g)%uint64(o.nodes) {
				t.Errorf("after %v are healed node %d leads group %s", o.cuts, l.id, g)
			}
		}
	}
}

// When a follower fails, every other voter loses one connection. None is better connected than the
// leader, so the leadership stays where it is.
func TestFailedVoterCausesNoElection(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 1})
	c.untilLeader(0)
	c.run(5 * time.Second)
	elections := c.elected
	c.net.Isolate(2) // as if node 2's machine lost power: the others drop its connections only after a timeout
	c.run(time.Minute)
	if c.elected != elections {
		t.Errorf("%d leaders were elected", c.elected-elections)
	}
}
