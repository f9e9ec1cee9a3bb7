package clean

import "sync/atomic"

// pace makes a pass keep up with the partition's writers. Copies and publishes wait in the same queues,
// so each side's share of the shard is its share of the unanswered bytes. A pass normally takes
// little, to keep latencies low. If the writers add more than it copies, it takes more, and so holds
// them back. Otherwise they could outrun it until the disks are full.
type pace struct {
	// even is the size that the partition has if, since the pass became due, its writers have added as
	// much as the pass has copied.
	even atomic.Int64
	// slack is how far the writers may be ahead. It covers what moderate writers add while the pass only
	// reads. Once they exceed it, it is 0, so that the next pass does not begin with their lead.
	slack int64
}

func newPace(partitionBytes uint64, l *Limits) *pace {
	p := &pace{slack: max(int64(l.DirtyBytes), int64(partitionBytes/8))}
	p.even.Store(int64(partitionBytes))
	return p
}

// applied records a copy. Any goroutine may call it.
func (p *pace) applied(bytes, replaced int64) { p.even.Add(2*bytes - replaced) }

// unanswered returns how many bytes of copies may be unanswered now.
func (p *pace) unanswered(partitionBytes uint64, l *Limits) int64 {
	behind := int64(partitionBytes) - p.even.Load()
	if behind <= p.slack {
		return int64(l.UnansweredBytes)
	}
	p.slack = 0
	return max(int64(l.UnansweredBytes), min(behind, int64(l.CatchUpBytes)))
}
