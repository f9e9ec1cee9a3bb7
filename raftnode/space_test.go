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
