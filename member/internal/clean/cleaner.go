// Package clean removes replaced messages from the compacted partitions whose shards this node leads.
//
// A pass over a partition writes the surviving batches into the shard's log again, as copies. It
// works in windows, each of which has as many keys as fit into the node's one table. Package topics
// applies the copies, and package storage frees the segments. The Cleaner has no goroutine, clock,
// disk or network, and stores nothing: a new leader continues at the partition's cursor.
//
// Invariants, each with a test of the same name:
//
//	LatestValuesSurvive: after every copy, replaying a partition gives each key's latest value.
//	IdleIsFree:          a partition is not looked at unless it has changed or waits for an age.
//
// Start reading at Cleaner.Step, then partition.plan and window.step.
package clean

import (
	"cmp"
	"iter"
	"log/slog"
	"time"

	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/fifo"
)

// Shard is this node's replica of a shard. Values must be comparable.
type Shard interface {
	// Term returns the term in which this node leads the shard, or 0.
	Term() uint64
	// NoSpace reports whether the shard refuses publishes because disks are full.
	NoSpace() bool
	Cleaning(topics.Stream) topics.Cleaning
	// Ages returns the newest stamp that is older than ageUS by both clocks, and the shard's elapsed
	// time. It keeps that time running while the shard is idle.
	Ages(ageUS uint64) (ts, elapsedUS uint64)
	// ReadRanges, ReadBack and OffsetAt are those of topics.Reader.
	ReadRanges(s topics.Stream, from uint64, maxBytes int) ([]topics.StoredBatch, error)
	ReadBack(s topics.Stream, before uint64, maxBytes int) ([]topics.StoredBatch, error)
	OffsetAt(s topics.Stream, ts uint64) (uint64, error)
	// Submit proposes a copy in a term, or never. Any goroutine may call done, exactly once.
	Submit(p topics.Publish, term uint64, done func(applied bool))
}

// Options configures a Cleaner. All fields except Limits must be set.
type Options struct {
	Limits
	Shards []Shard
	// ShardOf returns the element of Shards that stores a stream, or nil.
	ShardOf func(topics.Stream) Shard
	// Settings returns a topic's name and settings. They have no policy if it must not be cleaned.
	Settings func(uid uint64) (name string, c topics.Compaction)
	// Compacted lists the partitions of all compacted topics, in the same order on every run.
	Compacted iter.Seq[topics.Stream]
	// Mono is the clock for pauses. Reference is the cluster's time, in microseconds.
	Mono      func() time.Duration
	Reference func() (us, eps int64)
	// Wake asks for a call of Step. Any goroutine may call it, and it must not block.
	Wake   func()
	Logger *slog.Logger
}

// Limits are the sizes and times of cleaning. Zero means the default.
type Limits struct {
	// Keys is how many keys fit into a window. A single batch may exceed it. Default: Keys(32 MiB).
	Keys int
	// StepBytes is how much one step reads. Default: 1 MiB.
	StepBytes int
	// DirtyBytes is the size from which uncleaned batches do not wait for the topic's interval.
	// Default: 8 MiB.
	DirtyBytes int
	// UnansweredBytes limits the copies that are not applied yet. CatchUpBytes replaces it while the
	// partition's writers are ahead of the pass. Defaults: 512 KiB and 16 MiB.
	UnansweredBytes, CatchUpBytes int
	// Pause is the least time between the starts of two passes of a partition. Default: 5 s.
	Pause time.Duration
}

func (l Limits) withDefaults() Limits {
	return Limits{
		Keys: cmp.Or(l.Keys, Keys(32<<20)), StepBytes: cmp.Or(l.StepBytes, 1<<20), DirtyBytes: cmp.Or(l.DirtyBytes, 8<<20),
		UnansweredBytes: cmp.Or(l.UnansweredBytes, 512<<10), CatchUpBytes: cmp.Or(l.CatchUpBytes, 16<<20), Pause: cmp.Or(l.Pause, 5*time.Second),
	}
}

const (
	// retryRefused is the pause after a refused copy, and while a shard has no disk space.
	retryRefused = time.Second
	// unreadablePauses is the time, in units of Limits.Pause, after which an unreadable batch is read
	// again. It may have been repaired or removed by then.
	unreadablePauses = 12
	// looksPerStep limits how many partitions one step looks at. A look may read a few batches.
	looksPerStep = 64
)

// Cleaner does the cleaning of one node. Only the settle loop may call its methods, except Problem
// and Counters.
type Cleaner struct {
	o     Options
	terms map[Shard]term

	// Invariant: each element of partitions is in looks, turns or alarms, or has the window.
	partitions map[topics.Stream]*partition
	looks      fifo.Queue[*partition] // those that may have become due
	turns      fifo.Queue[*partition] // those that are due, and wait for the table
	alarms     alarms
	window     *window // nil if there is none

	report
}

// term is a term in which this node leads a shard, or 0.
type term struct {
	number uint64
	since  time.Duration
}

// New returns a Cleaner.
func New(o Options) *Cleaner {
	o.Limits = o.Limits.withDefaults()
	return &Cleaner{o: o, terms: map[Shard]term{}, partitions: map[topics.Stream]*partition{}}
}

// Changed must be called when a partition, or the settings of its topic, have changed.
func (c *Cleaner) Changed(s topics.Stream) {
	p := c.partitions[s]
	if p == nil {
		shard := c.o.ShardOf(s)
		if c.terms[shard].number == 0 {
			return // followTerms finds it when this node becomes the leader
		}
		if _, settings := c.o.Settings(s.UID); settings.Policy == topics.NoCompaction {
			return
		}
		p = &partition{Stream: s, shard: shard}
		c.partitions[s] = p
	}
	c.lookAt(p)
}

func (c *Cleaner) lookAt(p *partition) {
	if !p.queued {
		p.queued = true
		c.looks.Push(p)
	}
}

// Step does a limited amount of work, and reports whether it should be called again at once.
// Otherwise call it after Options.Wake, and about once a second.
func (c *Cleaner) Step() (busy bool) {
	c.followTerms()
	for p := range c.alarms.until(c.o.Mono()) {
		c.lookAt(p)
	}
	for i := 0; i < looksPerStep && c.looks.Len() > 0; i++ {
		if p := c.looks.Pop(); c.look(p) != nil {
			c.turns.Push(p)
		}
	}
	if c.window == nil && c.turns.Len() > 0 {
		c.window = c.look(c.turns.Pop()) // it may have waited for a long time
	}
	if c.window != nil {
		busy = c.window.step()
		if c.window.ended() {
			c.endWindow()
		}
	}
	return busy || c.looks.Len() > 0 || c.window == nil && c.turns.Len() > 0
}

// followTerms finds the compacted partitions of the shards that this node has begun to lead.
func (c *Cleaner) followTerms() {
	var begun map[Shard]bool
	for _, shard := range c.o.Shards {
		n := shard.Term()
		if n == c.terms[shard].number {
			continue
		}
		if begun == nil {
			begun = map[Shard]bool{}
		}
		c.terms[shard], begun[shard] = term{n, c.o.Mono()}, true
	}
	if begun == nil {
		return
	}
	for s := range c.o.Compacted {
		if begun[c.o.ShardOf(s)] {
			c.Changed(s) // after a lost term, the look forgets the partition
		}
	}
}

// look returns the next window of a queued partition if a pass is due or running. Otherwise it takes
// the partition out of the queues, and sets its alarm or forgets it.
func (c *Cleaner) look(p *partition) *window {
	now, t := c.o.Mono(), c.terms[p.shard]
	_, settings := c.o.Settings(p.UID)
	state := p.shard.Cleaning(p.Stream)
	if t.number == 0 || settings.Policy == topics.NoCompaction || state.First == state.Next {
		c.forget(p)
		return nil
	}
	if state.Pass > 0 && !state.Running() { // the previous leader may just have begun a pass
		p.notBefore = max(p.notBefore, t.since+c.o.Pause)
	}
	if now < p.notBefore {
		c.wait(p, p.notBefore-now)
		return nil
	}
	goal, wait, err := p.plan(state, settings, &c.o)
	switch {
	case err != nil:
		c.stop(p, err)
		return nil
	case goal == 0 && wait == never:
		c.forget(p)
		return nil
	case goal == 0:
		c.notDue(p)
		c.wait(p, wait)
		return nil
	}
	if c.setDue(p.Stream, now); p.pace == nil {
		p.pace = newPace(state.Bytes, &c.o.Limits)
	}
	if p.shard.NoSpace() {
		c.wait(p, retryRefused)
		return nil
	}
	if !state.Running() {
		p.began = now
	}
	return newWindow(p, state, goal, t.number, settings, &c.o, &c.report)
}

// endWindow drops the window and its table. The partition's next window waits for its turn.
func (c *Cleaner) endWindow() {
	w, p := c.window, c.window.partition
	c.window = nil
	switch {
	case w.err != nil:
		p.unreadable = &w.next
		c.stop(p, w.err)
	case w.abandoned():
		c.pause(p, retryRefused)
	case w.end < w.goal:
		c.looks.Push(p)
	default:
		c.notDue(p)
		c.pause(p, p.began+c.o.Pause-c.o.Mono())
	}
}

// stop reports that a partition cannot be cleaned, and tries again later.
func (c *Cleaner) stop(p *partition, err error) {
	if c.setProblem(p.Stream, err.Error(), c.o.Mono()) {
		name, _ := c.o.Settings(p.UID)
		c.o.Logger.Error("cannot clean a partition; it keeps its replaced messages", "topic", name, "partition", p.Partition, "err", err)
	}
	c.pause(p, unreadablePauses*c.o.Pause)
}

// pause is like wait, but changes of the partition do not end it.
func (c *Cleaner) pause(p *partition, d time.Duration) {
	p.notBefore = c.o.Mono() + d
	c.wait(p, d)
}

func (c *Cleaner) wait(p *partition, d time.Duration) {
	p.queued = false
	c.alarms.set(p, c.o.Mono()+d)
}

func (c *Cleaner) notDue(p *partition) {
	p.pace = nil
	c.clear(p.Stream)
}

func (c *Cleaner) forget(p *partition) {
	c.alarms.remove(p)
	c.notDue(p)
	delete(c.partitions, p.Stream)
}
