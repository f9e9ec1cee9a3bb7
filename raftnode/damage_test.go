package raftnode

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// A follower that was down needs an entry that is damaged on the leader's disk. The follower gets
// the entry from another node, and the leader keeps running.
func TestFollowerCatchesUpDespiteADamagedLeader(t *testing.T) {
	reported := 0
	c := newCluster(t, options{nodes: 3, seed: 5, wal: true, change: func(c *Config) { c.Damaged = func(error) { reported++ } }})
	c.untilLeader(0)
	c.run(20 * time.Second) // until the preferred node leads
	leader := c.leader(0)
	down := c.node(leader.id%3 + 1)
	down.crash()
	for i := range 100 {
		p := fmt.Sprintf("m%d-%s", i, strings.Repeat("x", 2000))
		leader.propose(0, p)
		c.untilDone(p)
	}
	disk := leader.disk.(*walDisk)
	pos, err := disk.w.Group(0).Pos(20)
	if err != nil {
		t.Fatal(err)
	}
	if err := disk.fs.Flip("wal/"+pos.File(), pos.Offset, 1); err != nil {
		t.Fatal(err)
	}
	down.start()
	c.until(time.Minute, "the follower has everything", func() bool { return down.applied[0] >= leader.applied[0] })
	if !leader.up || leader.gen != 1 || reported == 0 {
		t.Errorf("the damaged node runs: %v; it has reported the damage %d times", leader.up, reported)
	}
}
