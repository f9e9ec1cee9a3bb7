package sim

import (
	"time"

	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/transport"
)

// silence is a fault in which the network drops the raft messages of one shard. Its leader steps
// down with uncommitted entries in its log, while the other groups continue to fill segments.
type silence struct {
	group raftnode.GroupID
	until time.Duration
}

func (m nemesis) silenceShard() {
	m.silence = silence{raftnode.Shard(m.rnd.IntN(m.o.Shards)), m.now + m.between(5*time.Second, 8*time.Second)}
	m.count("silenced shards")
}

// silenced reports whether a message is dropped.
func (w *world) silenced(m transport.Message) bool {
	return w.now < w.silence.until && m.Kind == transport.KindRaft && m.Group == uint64(w.silence.group)
}

// holdUp is a segment that gets no index file, and so no checkpoint, because groups without a leader
// have uncommitted entries in it.
type holdUp struct {
	segment uint64
	commits uint64 // the sum of these groups' commit indexes
	ticks   int    // for how long neither has changed
}

// holdUpTicks is the longest time for which groups without a leader may hold up a segment.
const holdUpTicks = 35

// checkpointing checks that a group without a leader does not stop a node's checkpoints. It is
// called at each tick.
func (c *checks) checkpointing(n *node) {
	now, held := n.heldUp()
	if held && now.segment == n.holdUp.segment && now.commits == n.holdUp.commits {
		now.ticks = n.holdUp.ticks + 1
	}
	switch n.holdUp = now; now.ticks {
	case 10:
		c.w.count("segments held up by a group without a leader")
	case holdUpTicks:
		c.fail("%s has not indexed segment %d for %v, because a group without a leader has uncommitted entries in it", n.name, now.segment, holdUpTicks*tickEvery)
	}
}

// heldUp reports whether only groups without a leader hold up the oldest segment that has no index
// file. It returns false if a node may decline to copy their uncommitted entries: if the disk is
// limited, or they are more than an eighth of the segments that wait.
func (n *node) heldUp() (holdUp, bool) {
	sealed := n.log.Sealed()
	if len(sealed) == 0 || n.limited() {
		return holdUp{}, false
	}
	status, tails := n.engine.Status(), int64(0)
	for _, g := range status {
		if g.NeedsSnapshot != 0 {
			return holdUp{}, false
		}
		tails += n.log.Group(uint64(g.Group)).BytesAfter(g.Commit)
	}
	h, held := holdUp{segment: sealed[0].Number}, false
	for _, r := range sealed[0].Groups {
		switch g := status[r.Group]; {
		case g.Applied >= r.Last:
		case g.Leader != 0 || g.Applied < g.Commit:
			return holdUp{}, false
		default:
			h.commits, held = h.commits+g.Commit, true
		}
	}
	if !held || 8*tails > n.log.SealedBytes() {
		return holdUp{}, false
	}
	return h, true
}
