package raftnode

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// In each story, node 1 leads in term 1, until something causes an election. want has the cause that
// each node reports for the last election, or 0 if it reports none.
func TestElectionsHaveTheirCause(t *testing.T) {
	var full bool
	drain := func(c *cluster) { c.node(1).host.TransferAll(); c.node(1).pump() }
	for _, story := range []struct {
		name string
		do   func(c *cluster)
		want [3]Cause
	}{
		{"first", func(*cluster) {}, [3]Cause{CauseFirst, 0, 0}},
		{"crash", func(c *cluster) { c.node(1).crash() }, [3]Cause{0, CauseClosed, CauseClosed}},
		{"isolation", func(c *cluster) { c.net.Isolate(1); c.run(10 * time.Second) }, [3]Cause{0, CauseTimeout, CauseTimeout}},
		{"drain", drain, [3]Cause{CauseDrain, CauseDrain, CauseHandover}},
		{"damage", func(c *cluster) { c.node(1).host.HandOver(0); c.node(1).pump() }, [3]Cause{CauseDamage, CauseDamage, CauseHandover}},
		{"full disk", func(*cluster) { full = true }, [3]Cause{CauseDiskFull, CauseDiskFull, CauseHandover}},
		{"one link is cut", func(c *cluster) { c.net.Cut(1, 2); c.net.Cut(2, 1); c.run(5 * time.Second) }, [3]Cause{CauseConnections, CauseTimeout, CauseConnections}},
		{"the preferred voter returns", func(c *cluster) {
			c.node(1).crash()
			c.run(time.Second)
			c.node(1).start()
			c.run(5 * time.Second)
		}, [3]Cause{CauseBalance, CauseBalance, CauseHandover}},
		{"the followers restart", func(c *cluster) {
			c.node(2).crash()
			c.node(3).crash()
			c.run(5 * time.Second)
			c.node(2).start()
		}, [3]Cause{CauseNoMajority, CauseStart, 0}},
		{"a closed connection without an election is forgotten", func(c *cluster) {
			c.node(3).host.PeerClosed(1)
			c.node(3).pump()
			c.run(time.Second)
			c.net.Isolate(1)
			c.run(10 * time.Second)
		}, [3]Cause{0, CauseTimeout, CauseTimeout}},
		{"a failed handover is forgotten", func(c *cluster) {
			c.node(2).crash()
			c.node(1).host.core(0).transfer(2, CauseDamage)
			c.run(3 * time.Second)
			c.node(3).crash()
			c.run(5 * time.Second)
			c.node(2).start()
		}, [3]Cause{CauseNoMajority, CauseStart, 0}},
		{"a leader that sends no reason", func(c *cluster) {
			c.spy = func(m Message) {
				if m.Raft.GetType() == raftpb.MsgTimeoutNow {
					m.Raft.Index = nil
				}
			}
			drain(c)
		}, [3]Cause{CauseDrain, CauseHandover, CauseHandover}},
	} {
		t.Run(story.name, func(t *testing.T) {
			full = false
			c := newCluster(t, options{nodes: 3, seed: 3, change: func(c *Config) { c.Full = func() bool { return full && c.ID == 1 } }})
			c.run(time.Second)
			story.do(c)
			c.run(2500 * time.Millisecond)
			leader := c.leader(0)
			if leader == nil {
				t.Fatal("no leader")
			}
			var got [3]Cause
			for i, n := range c.nodes {
				if at := slices.IndexFunc(n.elections, func(e Election) bool { return e.Term == leader.states[0].Term }); at >= 0 {
					got[i] = n.elections[at].Cause
					if e := n.elections[at]; e.Leader != leader.id || at != len(n.elections)-1 {
						t.Errorf("node %d reports %+v, but node %d leads", n.id, n.elections, leader.id)
					}
				}
			}
			if got != story.want {
				t.Errorf("causes %v, want %v", got, story.want)
			}
		})
	}
}
