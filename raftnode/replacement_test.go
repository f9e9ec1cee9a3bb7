package raftnode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"go.etcd.io/raft/v3/raftpb"
)

// The test replaces a node many times, and injects a fault at a different step each time. A step
// is a moment at which any node appends, syncs or applies a change of the configuration. The
// replacement must always complete, under the same leader or the next one.
func TestReplacementIsCompleted(t *testing.T) {
	restart := func(n *node, after time.Duration) {
		if n.up {
			n.crash()
			n.c.after(after, n.start)
		}
	}
	for name, disturb := range map[string]func(c *cluster, n *node){
		"the node restarts":          func(_ *cluster, n *node) { restart(n, 100*time.Millisecond) },
		"it restarts after a while":  func(_ *cluster, n *node) { restart(n, 5*time.Second) },
		"its checkpoint is restored": func(_ *cluster, n *node) { n.checkpoint(); restart(n, 100*time.Millisecond) },
		"the leader restarts": func(c *cluster, _ *node) {
			if l := c.leader(0); l != nil {
				restart(l, 5*time.Second)
			}
		},
		"the leader transfers the group": func(c *cluster, _ *node) {
			if l := c.leader(0); l != nil {
				l.host.transfer(0, c.node(3-NodeOf(l.id)).id) // from node 1 to node 2, or from node 2 to node 1
				l.pump()
			}
		},
		"all nodes lose power": func(c *cluster, _ *node) {
			for _, n := range c.nodes {
				n.checkpoint()
				restart(n, 100*time.Millisecond)
			}
		},
		"the node is replaced again": func(c *cluster, _ *node) { c.replace(3) },
	} {
		t.Run(name, func(t *testing.T) {
			steps := 0
			for disturbReplacement(t, steps, disturb) {
				steps++
			}
			if steps < 20 {
				t.Errorf("only %d steps", steps)
			}
		})
	}
}

// disturbReplacement replaces node 3 and calls disturb at one step. It returns false if the
// replacement completed before reaching that step.
func disturbReplacement(t *testing.T, step int, disturb func(*cluster, *node)) bool {
	c := newCluster(t, options{nodes: 3, seed: uint64(step), wal: step%2 == 1})
	c.untilLeader(0).propose(0, "before")
	c.untilDone("before")
	c.run(time.Second)
	steps := 0
	c.conf = func(n *node, _ string) {
		if steps == step {
			c.after(0, func() { disturb(c, n) })
		}
		steps++
	}
	c.replace(3)
	c.run(10 * time.Second)
	c.untilSettled()
	c.untilLeader(0).propose(0, "after")
	c.untilDone("after")
	c.until(10*time.Second, fmt.Sprintf("all nodes have applied everything, disturbed at step %d", step), func() bool {
		for _, n := range c.nodes {
			if !n.up || n.applied[0] != uint64(len(c.chosen[0])) {
				return false
			}
		}
		return true
	})
	return steps > step
}

// All nodes are replaced one after the other, until no member of the initial configuration is left.
// Every new node still starts from that initial configuration. So the nodes that are replaced later
// must follow a leader that is not in their configuration yet.
func TestAllNodesAreReplaced(t *testing.T) {
	c := newCluster(t, options{nodes: 3, groups: 2, seed: 3})
	for round := range uint64(2) {
		for i := range uint64(3) {
			c.replace(i + 1)
			c.untilSettled()
			p := fmt.Sprintf("p%d-%d", round, i)
			c.untilLeader(0).propose(0, p)
			c.untilDone(p)
		}
	}
	c.run(10 * time.Second)
	for _, n := range c.nodes {
		if n.applied[0] != uint64(len(c.chosen[0])) {
			t.Errorf("node %d has applied %d of %d entries", n.id, n.applied[0], len(c.chosen[0]))
		}
	}
}

// A node is replaced while its old process is still running and leads a group. The old process
// hands the group over, and causes no elections after it has been removed.
func TestRemovedReplicaDoesNotDisturb(t *testing.T) {
	c := newCluster(t, options{nodes: 3, groups: 3, seed: 4})
	for g := range GroupID(3) {
		c.untilLeader(g)
	}
	c.run(time.Second)
	old := c.node(2)
	c.add(Replacement(old.id))
	c.untilSettled()
	if old.host.Leads() > 0 {
		t.Error("the removed replica still leads a group")
	}
	c.run(10 * time.Second)
	elections := c.elected
	c.run(time.Minute)
	if c.elected != elections {
		t.Errorf("%d elections", c.elected-elections)
	}
	l := c.leader(0)
	l.crash()
	took := c.until(5*time.Second, "a new leader", func() bool { n := c.leader(0); return n != nil && n != l && n.states[0].Proposing })
	if took > 20*time.Millisecond {
		t.Errorf("the election took %v", took)
	}
}

// A learner never campaigns, even if all voters are down.
func TestLearnerDoesNotCampaign(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 5})
	c.untilLeader(0)
	n := c.replace(3)
	c.until(5*time.Second, "the node is a learner", func() bool { return len(n.host.Status()[0].Learners) == 1 })
	c.node(1).crash()
	c.node(2).crash()
	c.spy = func(m Message) {
		if k := m.Raft.GetType(); k == raftpb.MsgPreVote || k == raftpb.MsgVote {
			t.Errorf("the learner sent %v", k)
		}
	}
	c.run(20 * time.Second)
	c.spy = nil
	c.node(1).start()
	c.node(2).start()
	c.untilSettled()
}

// During a leadership transfer, raft does not end a joint configuration (one with both the old and
// the new voters). If the transfer fails, the leader must still end the joint configuration, even
// if no further entries are proposed.
func TestJointConfigurationIsLeftAfterAFailedTransfer(t *testing.T) {
	c := newCluster(t, options{nodes: 5, seed: 6})
	l := c.untilLeader(0)
	c.run(time.Second)
	joint := false
	c.conf = func(n *node, step string) {
		if n == l && step == "append" && len(l.host.Status()[0].Learners) == 1 && !joint {
			joint = true
			l.host.transfer(0, 2)
		}
	}
	n := c.replace(3)
	c.net.Isolate(2)
	c.run(20 * time.Second)
	if !joint || c.leader(0) != l {
		t.Error("no transfer has failed")
	}
	if conf := l.host.core(0).members.conf; !slices.Contains(conf.Voters, n.id) || len(conf.VotersOutgoing) > 0 {
		t.Errorf("the configuration is %v", conf)
	}
}

// Folders are erased one at a time while messages are lost, duplicated and reordered, and nodes
// crash. The cluster checks that no applied entry is lost or changed, and that each read index
// covers all entries that were applied before the read started.
func TestReplacementsUnderFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("tries many faults")
	}
	replaced := 0
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			c := newCluster(t, options{nodes: 3 + 2*int(seed%2), groups: 1 + int(seed%3), seed: seed, sync: 5 * time.Millisecond, wal: seed/2%2 == 1,
				faults: transporttest.MemFaults{MaxDelay: 5 * time.Millisecond, Loss: 0.05, Duplicate: 0.1, Late: 0.02, LateBy: time.Second}})
			x := &chaos{cluster: c, asked: make(map[*node]map[uint64]question)}
			for range 30 {
				x.play(time.Second)
				n := c.nodes[c.rnd.IntN(len(c.nodes))]
				if c.rnd.IntN(2) == 0 {
					n.checkpoint()
				}
				if !c.settled() {
					continue
				}
				replaced++
				if c.rnd.IntN(3) == 0 {
					c.add(Replacement(n.id)) // unlike replace, this does not stop the node's previous process
				} else {
					c.replace(n.id)
				}
			}
			x.recover()
			x.untilSettled()
		})
	}
	t.Logf("%d folders were replaced", replaced)
	if replaced < 20 {
		t.Errorf("only %d folders were replaced", replaced)
	}
}
