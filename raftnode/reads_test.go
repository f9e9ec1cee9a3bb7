package raftnode

import (
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// An isolated leader takes some time to step down. Until it does, it must not serve reads, because
// the others may already have elected a new leader.
func TestIsolatedLeaderServesNoReads(t *testing.T) {
	for seed := range uint64(20) {
		c := newCluster(t, options{nodes: 3, seed: seed})
		old := c.untilLeader(0)
		c.run(time.Second)
		c.net.Isolate(old.id)
		c.run(50 * time.Millisecond) // wait until no message from before the isolation is in flight
		stale := 0
		c.until(5*time.Second, "a new leader", func() bool {
			if old.states[0].Role == Leader {
				old.read(0)
				stale++
				c.run(20 * time.Millisecond)
			}
			n := c.leader(0)
			return n != nil && n != old && n.states[0].Proposing
		})
		c.leader(0).propose(0, "new")
		c.untilDone("new")
		ctx := c.leader(0).read(0)
		c.run(5 * time.Second)
		if stale == 0 {
			t.Fatal("the old leader got no read")
		}
		for _, r := range old.reads {
			if r.Err == nil {
				t.Fatalf("seed %d: the old leader answered %+v", seed, r)
			}
		}
		if len(old.reads) != stale {
			t.Errorf("%d reads, %d results", stale, len(old.reads))
		}
		if r := c.leader(0).reads[ctx]; r.Err != nil || r.Index < uint64(len(c.chosen[0])) {
			t.Errorf("the new leader returned %+v", r)
		}
	}
}

// With a single voter, raft answers reads with the commit index in the log. After a crash, that
// index may be lower than the index of an acknowledged entry. So the Host delays reads until all
// entries are applied again.
func TestSingleVoterReadsAfterRestart(t *testing.T) {
	c := newCluster(t, options{nodes: 1, seed: 2})
	n := c.untilLeader(0)
	n.propose(0, "acknowledged")
	c.untilDone("acknowledged")
	acknowledged := uint64(len(c.chosen[0]))
	n.crash()
	if hs := n.disk.(*sliceDisk).logs[0].hard; hs.GetCommit() >= acknowledged {
		t.Fatalf("the log has commit index %d, so this test covers nothing", hs.GetCommit())
	}
	n.start()
	c.until(time.Second, "leading", func() bool { return n.states[0].Role == Leader })
	ctx := n.read(0)
	c.until(time.Second, "a result", func() bool { _, ok := n.reads[ctx]; return ok })
	if r := n.reads[ctx]; r.Err != nil || r.Index < acknowledged {
		t.Errorf("got %+v, but index %d was acknowledged", r, acknowledged)
	}
}

// Followers send reads to their leader. A read without a response fails after an election
// timeout, or at once when the leader changes.
func TestReadsOfFollowers(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 3})
	n := c.untilLeader(0)
	c.run(time.Second)
	n.propose(0, "a")
	c.untilDone("a")
	ctx := c.node(3).read(0)
	took := c.until(time.Second, "a result", func() bool { _, ok := c.node(3).reads[ctx]; return ok })
	if r := c.node(3).reads[ctx]; r.Err != nil || r.Index < uint64(len(c.chosen[0])) || took > 10*time.Millisecond {
		t.Errorf("%+v after %v", r, took)
	}
	c.net.Cut(3, 1)
	ctx = c.node(3).read(0)
	took = c.until(2*time.Second, "the read fails", func() bool { _, ok := c.node(3).reads[ctx]; return ok })
	if r := c.node(3).reads[ctx]; !errors.Is(r.Err, ErrReadDropped) || took < 800*time.Millisecond || took > 1200*time.Millisecond {
		t.Errorf("%+v after %v", r, took)
	}
	ctx = c.node(3).read(0)
	n.crash()
	c.until(200*time.Millisecond, "the read fails at once", func() bool { _, ok := c.node(3).reads[ctx]; return ok })
	if r := c.node(3).reads[ctx]; !errors.Is(r.Err, ErrReadDropped) {
		t.Errorf("%+v", r)
	}
	ctx = c.node(3).read(7)
	if r := c.node(3).reads[ctx]; !errors.Is(r.Err, ErrNoLeader) {
		t.Errorf("read of an unknown group: %+v", r)
	}
}

// This tests the invariant FreshReads. A response may arrive late, after its request has timed out
// or after the node has restarted. Such a response must not be used for another request.
func TestFreshReads(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 4})
	c.untilLeader(0)
	c.run(time.Second)
	n := c.node(2)
	answer := func(incarnation, number uint64) *raftpb.Message {
		ctx := make([]byte, 16)
		ctx[0], ctx[8] = byte(incarnation), byte(number)
		return &raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), From: new(uint64(1)), To: new(n.id), Term: new(n.states[0].Term),
			Index: new(uint64(1)), Entries: []*raftpb.Entry{{Data: ctx}}}
	}
	n.crash()
	n.start() // incarnation 2
	c.until(time.Second, "a leader", func() bool { return n.states[0].Leader != 0 })
	c.net.Cut(2, 1)
	ctx := n.read(0) // this is request number 1 of incarnation 2
	for _, stale := range []*raftpb.Message{answer(1, 1), answer(2, 2), answer(3, 1)} {
		if err := n.host.Receive(0, stale); err != nil {
			t.Fatal(err)
		}
		n.pump()
		if r, ok := n.reads[ctx]; ok {
			t.Fatalf("a stale response was used: %+v", r)
		}
	}
	if err := n.host.Receive(0, answer(2, 1)); err != nil {
		t.Fatal(err)
	}
	n.pump()
	if r, ok := n.reads[ctx]; !ok || r.Err != nil || r.Index != 1 {
		t.Errorf("the correct response was not used: %+v", r)
	}
}

// The number of waiting reads is limited: a read beyond maxReads fails with ErrBusy.
func TestReadsAreBounded(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 5})
	c.untilLeader(0)
	c.run(time.Second)
	c.net.Cut(2, 1)
	var last uint64
	for range maxReads + 1 {
		last = c.node(2).read(0)
	}
	if r := c.node(2).reads[last]; !errors.Is(r.Err, ErrBusy) {
		t.Errorf("%+v", r)
	}
	if n := len(c.node(2).reads); n != 1 {
		t.Errorf("%d results", n)
	}
}

func TestReadWaitsForReadTicks(t *testing.T) {
	c := newCluster(t, options{nodes: 3, seed: 6, change: func(c *Config) { c.ReadTicks = 15 }})
	c.untilLeader(0)
	c.run(time.Second)
	n := c.node(3)
	c.net.Cut(3, 1)
	ctx := n.read(0)
	took := c.until(4*time.Second, "the read fails", func() bool { _, ok := n.reads[ctx]; return ok })
	if r := n.reads[ctx]; !errors.Is(r.Err, ErrReadDropped) || took < 1400*time.Millisecond || took > 1600*time.Millisecond {
		t.Errorf("%+v after %v", r, took)
	}
}
