package clean

import (
	"math"
	"time"

	"github.com/wiber/wiber/member/sim/planted"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/batch"
)

// partition is a compacted partition for which the Cleaner has something to do, now or later.
type partition struct {
	topics.Stream
	shard     Shard
	queued    bool // set while it is in Cleaner.looks or Cleaner.turns, or has the window
	alarm     alarm
	notBefore time.Duration
	began     time.Duration // when this node has last begun a pass
	pace      *pace         // nil unless a pass is due
	// unreadable is the offset at which the last window has failed to read, or nil.
	unreadable *uint64
	// oldest caches the stamp of the first uncleaned batch. ts is 0 if it is unknown.
	oldest struct{ offset, ts uint64 }
}

// never is the wait of a partition that only a change can make due.
const never = time.Duration(math.MaxInt64)

// plan returns the goal of the pass that is running or due. If there is none, the goal is 0, and wait
// is the time after which one may be due.
func (p *partition) plan(state topics.Cleaning, settings topics.Compaction, o *Options) (goal uint64, wait time.Duration, err error) {
	if err := p.probe(state, o.StepBytes); err != nil {
		return 0, 0, err
	}
	if state.Running() {
		return state.Goal, 0, nil
	}
	now, _ := o.Reference()
	d := decision{partition: p, state: state, settings: settings, nowUS: uint64(max(now, 0)), wait: never}
	if goal, err = d.forUncleaned(uint64(o.DirtyBytes)); goal == 0 && err == nil {
		goal = d.forTombstones()
	}
	return goal, d.wait, err
}

// probe repeats the step in which the last window has failed. That is much cheaper than another
// window.
func (p *partition) probe(state topics.Cleaning, stepBytes int) error {
	if p.unreadable == nil {
		return nil
	}
	if from := *p.unreadable; from >= state.First {
		ranges, err := p.shard.ReadRanges(p.Stream, from, stepBytes)
		if len(ranges) > 0 && ranges[0].Batch != nil && err == nil {
			_, err = batch.Keep(ranges[0].Batch, func(*batch.Record) bool { return false })
			err = unreadable(&ranges[0], err)
		}
		if err != nil {
			return err
		}
	}
	p.unreadable = nil
	return nil
}

// decision finds out whether a new pass is due.
type decision struct {
	*partition
	state    topics.Cleaning
	settings topics.Compaction
	nowUS    uint64
	wait     time.Duration // until the first of the ages that were not reached
}

// forUncleaned returns the goal of a pass that the uncleaned batches make due, or 0.
func (d *decision) forUncleaned(dirtyBytes uint64) (goal uint64, err error) {
	start, bytes := d.state.FirstUncleaned(), d.state.Uncleaned()
	if d.state.Next-start < 2 || d.settings.MaxLagUS == 0 && !d.dirty(bytes) {
		return 0, nil
	}
	if err := d.readOldest(start); err != nil || d.oldest.ts == 0 {
		return 0, err
	}
	overdue := d.settings.MaxLagUS > 0 && d.older(d.oldest.ts, d.settings.MaxLagUS)
	due := func(bytes uint64) bool {
		return overdue || d.dirty(bytes) && (bytes >= dirtyBytes || d.older(d.oldest.ts, d.settings.IntervalUS))
	}
	if !due(bytes) {
		return 0, nil
	}
	end, err := d.cleanableEnd()
	if err != nil || end <= start {
		return 0, err
	}
	// Batches within minLag do not count. Their size is estimated from their offsets.
	if end < d.state.Next && !due(uint64(float64(bytes)*float64(end-start)/float64(d.state.Next-start))) {
		return 0, nil
	}
	if goal, err = d.lastBatchBefore(end); goal <= start {
		return 0, err
	}
	return goal, err
}

// forTombstones returns the goal of a pass that only drops tombstones, or 0. Such a pass copies no new
// tombstones, so it never makes another one due.
func (d *decision) forTombstones() (goal uint64) {
	copied, keep := d.state.TombstoneUS, d.settings.KeepTombstonesUS
	if copied == 0 || d.state.Goal <= d.state.First {
		return 0
	}
	_, elapsed := d.shard.Ages(keep)
	if expired(copied, elapsed, keep) {
		return d.state.Goal
	}
	d.waitFor(keep - min(keep, max(elapsed, copied)-copied))
	return 0
}

// expired reports whether the tombstones of a batch may be dropped. copied is the shard's elapsed time
// at the batch's first copy.
func expired(copied, elapsed, keep uint64) bool { return elapsed >= copied && elapsed-copied >= keep }

// dirty reports whether so many uncleaned bytes are dirtyPercent of the partition, not counting its
// other uncleaned bytes.
func (d *decision) dirty(bytes uint64) bool {
	return bytes*100 >= (d.state.Bytes-d.state.Uncleaned()+bytes)*uint64(d.settings.DirtyPercent)
}

func (d *decision) readOldest(start uint64) error {
	if d.oldest.ts != 0 && d.oldest.offset == start {
		return nil
	}
	d.oldest.offset, d.oldest.ts = start, 0
	ranges, err := d.shard.ReadRanges(d.Stream, start, 1)
	if len(ranges) > 0 {
		d.oldest.ts = ranges[0].Stamp.TS
	}
	return err
}

// cleanableEnd returns the offset below which all batches are older than minLag.
func (d *decision) cleanableEnd() (uint64, error) {
	lag := d.settings.MinLagUS
	if lag == 0 {
		return d.state.Next, nil
	}
	if !d.older(d.oldest.ts, lag) {
		return 0, nil
	}
	ts, _ := d.shard.Ages(lag)
	end, err := d.shard.OffsetAt(d.Stream, ts+1)
	if end < d.state.Next {
		d.waitFor(lag / ageSteps)
	}
	return min(end, d.state.Next), err
}

// lastBatchBefore returns where the range of the last batch below end begins, or 0. A pass does not
// copy the batch at its goal, so a batch follows every gap.
func (d *decision) lastBatchBefore(end uint64) (uint64, error) {
	last, err := d.shard.ReadBack(d.Stream, end, 1)
	if len(last) == 0 {
		return 0, err
	}
	from, next := last[0].Range()
	if planted.Bug == planted.LastBatchCleaned {
		return next, nil
	}
	return from, nil
}

// ageSteps limits how often a partition is looked at within one age, because a shard measures an age
// only to about 3%.
const ageSteps = 32

// older reports whether a stamp has an age. If not, the partition waits for that.
func (d *decision) older(ts, ageUS uint64) bool {
	if ageUS == 0 {
		return true
	}
	if cutoff, _ := d.shard.Ages(ageUS); ts <= cutoff {
		return true
	}
	passed := d.nowUS - min(d.nowUS, ts)
	d.waitFor(max(ageUS-min(ageUS, passed), ageUS/ageSteps))
	return false
}

// longestWait makes a waiting partition call Shard.Ages often enough, and lets the Cleaner forget
// deleted topics.
const longestWait = 30 * time.Minute

func (d *decision) waitFor(us uint64) {
	wait := time.Duration(min(us, uint64(longestWait.Microseconds()))) * time.Microsecond
	d.wait = min(d.wait, max(wait, time.Second/2))
}
