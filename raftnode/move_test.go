package raftnode

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/transport/transporttest"
	"go.etcd.io/raft/v3/raftpb"
)

// mover is a cluster whose groups follow one target.
type mover struct {
	*cluster
	target  Target
	reached map[GroupID]bool
}

// newMover starts a cluster that o.nodes nodes have founded, and further empty nodes up to total.
func newMover(t *testing.T, o options, total int) *mover {
	if o.change == nil {
		o.change = func(c *Config) { c.HeartbeatTicks = 3 }
	}
	m := &mover{cluster: newCluster(t, o)}
	for id := o.nodes + 1; id <= total; id++ {
		m.nodes = append(m.nodes, nil)
		m.add(uint64(id))
	}
	m.aim(m.voters()...)
	m.move = func(n *node, g GroupID) {
		if n.host.Move(g, m.target) {
			m.reached[g] = true
		}
	}
	return m
}

func (m *mover) aim(voters ...uint64) {
	m.target, m.reached = Target{Voters: voters}, map[GroupID]bool{}
}

func (m *mover) done() bool { return len(m.reached) == m.o.groups }

// reach sets a target, and returns how long the groups took to reach it.
func (m *mover) reach(voters ...uint64) time.Duration {
	m.t.Helper()
	m.aim(voters...)
	took := m.until(30*time.Second, fmt.Sprint("the target ", voters), m.done)
	for g := range GroupID(m.o.groups) {
		m.wantConf(g, slices.Sorted(slices.Values(voters)), nil)
	}
	return took
}

func (m *mover) wantConf(g GroupID, voters, learners []uint64) {
	m.t.Helper()
	if s := m.untilLeader(g).host.Status()[g]; !slices.Equal(s.Voters, voters) || !slices.Equal(s.Learners, learners) || len(s.Outgoing) > 0 {
		m.t.Fatalf("group %s has voters %v, outgoing %v, learners %v; want voters %v, learners %v", g, s.Voters, s.Outgoing, s.Learners, voters, learners)
	}
}

var moves = [][]uint64{{1, 2, 3}, {1, 2, 3, 4, 5}, {3, 4, 5}, {5}, {1}, {2, 3, 4}, {1, 5}, {1}}

func TestIdleGroupsMoveInFewTicks(t *testing.T) {
	m := newMover(t, options{nodes: 1, groups: 3, seed: 1}, 5)
	for range maxLag + 10 { // so a learner has to report its applied index
		m.untilLeader(0).propose(0, "p")
		m.run(2 * time.Millisecond)
	}
	before := m.voters()
	for _, voters := range moves {
		m.run(10 * time.Second) // the groups become quiescent
		limit := 400 * time.Millisecond
		if !slices.ContainsFunc(voters, func(id uint64) bool { return slices.Contains(before, id) }) {
			limit = 900 * time.Millisecond
		}
		if took := m.reach(voters...); took > limit {
			t.Errorf("%v to %v took %v", before, voters, took)
		}
		for _, n := range m.nodes {
			for _, s := range n.host.Status() {
				if !slices.Contains(voters, n.id) && slices.Contains(slices.Concat(s.Voters, s.Outgoing), n.id) {
					t.Errorf("%v: node %d does not know that it has left group %s", voters, n.id, s.Group)
				}
			}
		}
		before = voters
	}
}

// Entries are proposed and reads are started every few milliseconds. Neither may pause.
func TestMovesDoNotPauseAGroup(t *testing.T) {
	for seed := range uint64(3) {
		m := newMover(t, options{nodes: 1, seed: seed, sync: 10 * time.Millisecond,
			faults: transporttest.MemFaults{MinDelay: time.Millisecond, MaxDelay: 5 * time.Millisecond}}, 5)
		m.untilLeader(0)
		committed, at := 0, m.now
		for _, voters := range moves {
			for m.aim(voters...); !m.done(); m.run(4 * time.Millisecond) {
				if l := m.leader(0); l != nil {
					l.propose(0, "p")
					l.read(0)
					if asked := l.host.core(0).reads.asked; len(asked) > 0 && asked[0].ticks > 2 {
						t.Fatalf("seed %d, %v: a read has waited for %d ticks", seed, voters, asked[0].ticks)
					}
				}
				if n := len(m.chosen[0]); n > committed {
					committed, at = n, m.now
				}
				if m.now-at > 200*time.Millisecond || m.now > time.Minute {
					t.Fatalf("seed %d, %v: at %v, the last commit was at %v", seed, voters, m.now, at)
				}
			}
		}
	}
}

func TestMoveWaitsForAMajorityOfTheTarget(t *testing.T) {
	for _, target := range [][]uint64{{3}, {1, 3}} {
		m := newMover(t, options{nodes: 3, seed: 2}, 3)
		m.run(5 * time.Second)
		m.net.Isolate(3)
		m.run(time.Second)
		m.aim(target...)
		m.run(5 * time.Second)
		m.wantConf(0, []uint64{1, 2, 3}, nil)
		m.net.HealAll()
		m.reach(target...)
	}
}

func TestMoveReplacesNodes(t *testing.T) {
	m := newMover(t, options{nodes: 3, seed: 3}, 5)
	m.run(time.Second)
	m.replace(3)
	m.reach(1, 2, id(3, 1))

	m.aim(1, 2, 3)
	m.run(3 * time.Second)
	if m.wantConf(0, []uint64{1, 2, id(3, 1)}, nil); m.done() {
		t.Error("a target with an outdated id was reached")
	}

	m.node(3).crash() // the only voter that stays
	m.reach(id(3, 1), 4, 5)
}

func TestTargetChangesHalfWay(t *testing.T) {
	m := newMover(t, options{nodes: 1, seed: 4}, 5)
	m.node(3).crash()
	m.aim(1, 2, 3)
	m.run(3 * time.Second)
	m.wantConf(0, []uint64{1}, []uint64{2, 3})

	m.target = Target{Voters: []uint64{2, 4, 5}, Hold: true}
	m.run(5 * time.Second)
	if m.wantConf(0, []uint64{1}, []uint64{2, 3, 4, 5}); m.done() {
		t.Error("a held target was reached")
	}
	m.reach(1)
}

func TestLeadershipStaysInTheTarget(t *testing.T) {
	var full uint64
	m := newMover(t, options{nodes: 3, groups: 3, seed: 5, change: func(c *Config) {
		id := c.ID
		c.Full = func() bool { return id == full }
	}}, 3)
	m.target = Target{Voters: []uint64{1, 3}, Hold: true}
	m.run(10 * time.Second)
	m.spy = func(s Message) {
		if s.Raft.GetType() == raftpb.MsgTimeoutNow && s.To == 2 {
			t.Fatalf("group %s was handed to node 2, cause %d", s.Group, s.Raft.GetIndex())
		}
	}
	leads := func(want int) {
		t.Helper()
		if m.run(2 * time.Second); m.node(3).host.Leads() != want {
			t.Fatalf("node 3 leads %d groups, want %d", m.node(3).host.Leads(), want)
		}
	}
	m.node(2).host.Linked(9, true) // the best connected node
	leads(2)
	full = 1
	leads(3)
	full = 0
	m.run(5 * time.Second)
	m.node(1).host.TransferAll()
	leads(3)
}

// Node 1 leads {1, 2, 3} to {1, 4, 5}, and fails. Only nodes 2 and 3 know that they are removed, and
// they have the longest logs.
func TestElectionAfterOnlyRemovedNodesLearnedOfTheChange(t *testing.T) {
	m := newMover(t, options{nodes: 3, seed: 6}, 5)
	l := m.untilLeader(0)
	m.aim(1, 4, 5)
	m.until(5*time.Second, "the last change is sent", func() bool {
		s := l.host.Status()[0]
		return slices.Contains(s.Voters, 4) && m.node(4).host.Status()[0].Last > s.ConfIndex && m.node(5).host.Status()[0].Last > s.ConfIndex
	})
	m.net.Cut(1, 4)
	m.net.Cut(1, 5)
	l.crash()
	last, term := m.node(4).host.Status()[0].Last, l.states[0].Term
	for _, to := range []uint64{2, 3} {
		n := m.node(to)
		m.until(time.Second, "the change is stored", func() bool { return n.host.Status()[0].Last == last })
		if err := n.host.Receive(0, &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(l.id), To: &to, Term: &term,
			Index: &last, LogTerm: &term, Commit: &last, Entries: []*raftpb.Entry{{Index: new(last + 1), Term: &term}}}); err != nil {
			t.Fatal(err)
		}
		n.pump()
	}
	m.wantConf(0, []uint64{1, 4, 5}, nil)
}

// The cluster checks after every step that no applied entry is lost or changed, and that reads are
// linearizable. Removed nodes keep running, and every other target is superseded early.
func TestMovesUnderFaults(t *testing.T) {
	for seed := range uint64(8) {
		m := newMover(t, options{nodes: 1, groups: 2, seed: seed, sync: 5 * time.Millisecond, wal: seed%4 == 1,
			faults: transporttest.MemFaults{MaxDelay: 5 * time.Millisecond, Loss: 0.05, Duplicate: 0.1, Late: 0.02, LateBy: time.Second}}, 5)
		x := &chaos{cluster: m.cluster, asked: make(map[*node]map[uint64]question)}
		for _, size := range []int{3, 5, 3, 1} {
			var voters []uint64
			for range 2 {
				voters = nil
				for _, i := range m.rnd.Perm(5)[:size] {
					voters = append(voters, uint64(i+1))
				}
				m.aim(voters...)
				x.play(time.Duration(m.rnd.IntN(3000)) * time.Millisecond)
				if n := m.nodes[m.rnd.IntN(5)]; n.up {
					n.checkpoint()
				}
			}
			m.net.HealAll()
			m.net.SetFaults(transporttest.MemFaults{})
			for _, n := range m.nodes {
				if n.frozen = false; !n.up {
					n.start()
				}
			}
			m.run(4 * time.Second) // late messages arrive
			m.reach(voters...)
		}
	}
}
