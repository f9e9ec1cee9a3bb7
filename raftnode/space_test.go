package raftnode

import (
	"strings"
	"testing"
	"time"
)

func TestLeadershipMovesOnlyToVotersWithSpace(t *testing.T) {
	full := map[uint64]bool{}
	c := newCluster(t, options{nodes: 3, seed: 5, change: func(c *Config) { c.Full = func() bool { return full[c.ID] } }})
	expect := func(what string, leader uint64, noSpace bool) {
		t.Helper()
		c.run(time.Minute)
		term := c.node(leader).host.Status()[0].Term
		c.run(time.Minute)
		for _, n := range c.nodes {
			if !n.up {
				continue
			}
			if s := n.host.Status()[0]; s.Leader != leader || s.Term != term || s.NoSpace != noSpace {
				t.Fatalf("%s: node %d has %+v, want leader %d in term %d, NoSpace %v", what, n.id, s, leader, term, noSpace)
			}
		}
		p := strings.ReplaceAll(what, " ", "-")
		c.node(leader).propose(0, p)
		c.untilDone(p)
	}
	expect("all have space", 1, false)
	full[1] = true
	expect("the preferred voter is full", 2, false)
	full[2] = true
	expect("two are full", 3, true)
	full[3] = true
	expect("all are full", 3, true)
	full[1], full[2] = false, false
	expect("two have space again", 1, false)
	c.node(2).crash()
	expect("one is full and one is down", 1, true)
}

// While node 1 is replaced, a decision needs the old voters too, of which only nodes 2 and 3 exist.
func TestJointConfigurationNeedsBothMajorities(t *testing.T) {
	c := &core{cfg: &Config{ID: 2, Full: func() bool { return false }}}
	c.setConf(&ConfState{Voters: []uint64{2, 3, Replacement(1)}, VotersOutgoing: []uint64{1, 2, 3}})
	c.peers.find(1).gone = true
	if c.lacksSpace() {
		t.Error("the group lacks space although no disk is full")
	}
	if c.peers.find(3).disk = diskFull; !c.lacksSpace() {
		t.Error("the group accepts publishes that the old voters cannot commit")
	}
	if c.majorityWithoutSelf() {
		t.Error("node 3 and the new replica count as able to elect a leader")
	}
	c.setConf(&ConfState{Voters: []uint64{2, 3, Replacement(1)}})
	if c.lacksSpace() || !c.majorityWithoutSelf() {
		t.Error("the old voters still count after the change")
	}
}
