package raftnode

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

const (
	// stepBytes limits what a leader reads from files for its followers in one step, for all groups
	// together. A step is a series of calls to the Host that ends when Host.Next has nothing more to
	// do. Without the limit, a follower that is far behind would make the leader read several
	// megabytes per group at once, and all publishes would wait for these reads.
	stepBytes = 512 << 10
	// learnerTickBytes is how many bytes each tick adds to pace.learner, the allowance from which a
	// busy node reads old entries for learners. In addition, each newly proposed entry adds 9/8 of
	// its size. The allowance thus grows faster than the log, so a learner catches up under any load.
	// A light but steady load keeps a node busy too, and this is then about the speed of the copy.
	learnerTickBytes = 1 << 20
	// learnerBurstBytes limits the unused allowance that a node saves for later.
	learnerBurstBytes = 2 << 20
)

// pace limits how fast the groups of a Host read from files for followers that are behind. Reads
// for voters are limited only by stepBytes, because the next commit may depend on these voters. No
// commit depends on a learner, so a busy node also limits the rate at which it reads for learners.
type pace struct {
	step    int64 // bytes that may still be read in this step
	learner int64 // bytes that may still be read for learners while the node is busy
	busy    bool  // at the last tick, some group had entries that were not committed
}

// tick records whether the node is busy, and raises the allowance for learners. Under light load,
// most ticks find the node idle, so its learners catch up at nearly full speed.
func (p *pace) tick(busy bool) {
	p.busy = busy
	p.allow(learnerTickBytes)
}

// proposed raises the allowance for learners by 9/8 of the size of a newly proposed entry.
func (p *pace) proposed(bytes int) { p.allow(int64(bytes+entryOverhead) * 9 / 8) }

func (p *pace) allow(bytes int64) { p.learner = min(p.learner+bytes, learnerBurstBytes) }

// pacedLog is the log from which raft reads entries. It enforces the limits of the type pace. When
// a limit is reached, raft gets no entries and sends nothing to the follower. Raft tries again at
// the next proposal or at the follower's next response.
type pacedLog struct {
	storage
	c *core
}

func (l pacedLog) Entries(lo, hi, maxSize uint64) ([]*raftpb.Entry, error) {
	if lo >= l.Cached() || !l.c.sending() {
		return l.storage.Entries(lo, hi, maxSize)
	}
	p := l.c.pace
	left, throttled := p.step, p.busy && !l.c.voterNeeds(lo)
	if throttled {
		left = min(left, p.learner)
	}
	if left <= 0 {
		return nil, raft.ErrCompacted // raft tries a snapshot instead, gets none, and sends nothing
	}
	ents, err := l.storage.Entries(lo, hi, min(maxSize, uint64(left)))
	for _, e := range ents {
		bytes := int64(len(e.GetData())) + entryOverhead
		if p.step -= bytes; throttled {
			p.learner -= bytes
		}
	}
	return ents, err
}

// sending reports whether raft is reading entries to send to a follower. The result is false when
// raft reads for this node itself: to build a Ready, or to look for configuration changes before a
// campaign.
func (c *core) sending() bool {
	return !c.readying && c.rn.BasicStatus().RaftState == raft.StateLeader
}

// voterNeeds reports whether index is the next entry to send to one of the voters.
func (c *core) voterNeeds(index uint64) (needs bool) {
	c.rn.WithProgress(func(_ uint64, kind raft.ProgressType, pr tracker.Progress) {
		needs = needs || kind != raft.ProgressTypeLearner && pr.Next == index
	})
	return needs
}

// uncommitted reports whether the group has entries that are being written or replicated.
func (c *core) uncommitted() bool {
	last, _ := c.log.LastIndex()
	return len(c.rd.Entries) > 0 || last > c.rn.BasicStatus().GetCommit()
}
