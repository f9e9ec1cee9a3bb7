package member

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/wiber/wiber/member/internal/storage"
	"github.com/wiber/wiber/member/internal/watchdog"
	"github.com/wiber/wiber/raftnode"
	"github.com/wiber/wiber/raftnode/wal"
	"github.com/wiber/wiber/timesvc"
)

const (
	idleAfter   = 100 * time.Millisecond // time without appends after which WAL.Idle is called
	holdCommits = time.Millisecond
	settleEvery = time.Second
	retrySpare  = 5 * time.Second // pause after a failure to create the next segment
)

// runLoops runs an engine until ctx ends or a loop fails. It returns when all loops have ended. If
// the node drains, runLoops calls drained as soon as the node has handed over the leadership of as
// many groups as it can.
func (n *node) runLoops(ctx context.Context, e *Engine, drained func()) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	start := func(loop func(context.Context) error) {
		wg.Go(func() {
			if err := loop(ctx); err != nil {
				cancel(err)
			}
		})
	}
	appendc := make(chan []wal.Record, 1) // at most one append is outstanding
	sparec := make(chan struct{}, 1)
	queues := make(map[raftnode.GroupID]*queue[raftnode.Apply])
	for _, g := range e.groups.All() {
		q := newQueue[raftnode.Apply]()
		queues[g.ID()] = q
		start(func(ctx context.Context) error { return n.applyLoop(ctx, e, g.ID(), q) })
	}
	start(func(ctx context.Context) error { return n.raftLoop(ctx, e, appendc, queues, drained) })
	if !e.c.ReadOnly {
		start(func(ctx context.Context) error { return n.appendLoop(ctx, e, appendc, sparec) })
		start(func(ctx context.Context) error { return n.spareLoop(ctx, e, sparec) })
		start(func(ctx context.Context) error { return n.settleLoop(ctx, e) })
		start(func(ctx context.Context) error { return n.endReplacement(ctx, e) })
	}
	wg.Wait()
	if err := context.Cause(ctx); err != context.Canceled {
		return err
	}
	return nil
}

// raftLoop owns the raft groups. It leaves writes and syncs to the other loops.
//
// In rare cases the loop reads the log from disk. First, raft may need entries that are no longer
// in memory. This happens after a start, when a follower that was down catches up, or when applying
// is far behind. Second, to answer a message that was sent twice, the loop has to read the original
// receipt.
func (n *node) raftLoop(ctx context.Context, e *Engine, appendc chan<- []wal.Record,
	queues map[raftnode.GroupID]*queue[raftnode.Apply], drained func()) error {
	ticks := n.newTicks()
	defer ticks.timer.Stop()
	hold := n.clock.NewTimer(time.Hour)
	hold.Stop()
	defer hold.Stop()
	held, started := false, false
	steps := n.watchdog.Loop("the raft loop", watchdog.Reads|watchdog.Writes)
	defer steps.End()
	for {
		steps.End()
		select {
		case <-ctx.Done():
			return nil
		case <-ticks.timer.C():
			ticks.next = 0
		case <-hold.C():
			held = false
			e.Release()
		case <-n.inbox.c:
			// Yield so that other goroutines can add more calls. Under load, this batches several
			// requests into one message to the leader.
			runtime.Gosched()
		}
		if n.faults.AwaitResume(ctx) != nil {
			return nil
		}
		steps.Begin()
		// Process the ticks before the inbox. A call from the inbox may start a timeout, and ticks
		// that were due earlier must not count towards it.
		for range ticks.due() {
			e.Tick()
		}
		for _, call := range n.inbox.take() {
			if err := call(); err != nil {
				return refusal(err)
			}
		}
		w := e.Pump()
		if w.Err != nil {
			return refusal(w.Err)
		}
		if w.Append != nil {
			appendc <- w.Append
		}
		for _, a := range w.Apply {
			queues[a.Group].put(a)
		}
		if w.Held && !held {
			held = true
			hold.Reset(holdCommits)
		}
		if w.Drained && drained != nil {
			drained()
			drained = nil
		}
		if !started {
			// At the first tick, each group's preferred voter campaigns. It need not wait, because the
			// links to the running peers are up, and the first Pump has read the committed entries.
			started = true
			n.inbox.do(e.Tick)
		}
		ticks.arm(e.led())
	}
}

// ticks tells the raft loop when to call Engine.Tick. While all groups have a leader, the loop
// wakes up once for several ticks, because waking an idle process costs more than the ticks
// themselves.
type ticks struct {
	clock timesvc.Clock
	every time.Duration
	last  time.Duration // the time of the last tick
	timer timesvc.Timer
	next  time.Duration // when timer will fire; 0 if it has fired
}

func (n *node) newTicks() *ticks {
	now := n.clock.Mono()
	return &ticks{clock: n.clock, every: n.tick, last: now, timer: n.clock.NewTimer(n.tick), next: now + n.tick}
}

// due returns the number of ticks since the last call, up to heartbeatTicks. Without this limit, a
// process that resumes after a pause would run all missed ticks at once. It would then start an
// election before reading the messages that the leaders sent during the pause.
func (t *ticks) due() int {
	now := t.clock.Mono()
	n := int((now - t.last) / t.every)
	if n > heartbeatTicks {
		n, t.last = heartbeatTicks, now
	} else {
		t.last += time.Duration(n) * t.every
	}
	return n
}

// arm sets the timer to fire one tick after the last tick. If led is true, which means that all
// groups have a leader and the node is not draining, the timer fires heartbeatTicks ticks after the
// last tick instead.
func (t *ticks) arm(led bool) {
	next := t.last + t.every
	if led {
		next = t.last + heartbeatTicks*t.every
	}
	if next != t.next {
		t.next = next
		t.timer.Reset(next - t.clock.Mono())
	}
}

// appendLoop writes and syncs the log. A failure ends the process (invariant D3).
func (n *node) appendLoop(ctx context.Context, e *Engine, appendc <-chan []wal.Record, sparec chan<- struct{}) error {
	idle := n.clock.NewTimer(idleAfter)
	defer idle.Stop()
	steps := n.watchdog.Loop("the append loop", watchdog.Writes)
	for {
		select {
		case <-ctx.Done():
			return nil
		case recs := <-appendc:
			if err := n.step(ctx, steps, wal.ErrNoSpace, func() error { return e.Append(recs) }); err != nil {
				return fmt.Errorf("cannot write the log; exiting (no acknowledged message is lost; check the disk, then restart the node): %w", err)
			}
			if ctx.Err() != nil {
				return nil // whenSpace may have given up without writing the records
			}
			n.inbox.do(e.Appended)
			if e.log.NeedsSpare() {
				select {
				case sparec <- struct{}{}:
				default:
				}
			}
			idle.Reset(idleAfter)
		case <-idle.C():
			if err := n.step(ctx, steps, wal.ErrNoSpace, e.log.Idle); err != nil {
				return fmt.Errorf("cannot write the log; exiting: %w", err)
			}
		}
	}
}

// step is whenSpace for a loop that the watchdog watches. Each attempt is a step, so waiting for
// disk space is not a hang.
func (n *node) step(ctx context.Context, steps *watchdog.Loop, full error, write func() error) error {
	return n.whenSpace(ctx, full, func() error { return steps.Do(write) })
}

// whenSpace calls write, and retries after a pause for as long as write fails because the disk is
// full. The parameter full is the error that write returns in that case. If ctx ends first,
// whenSpace returns nil.
func (n *node) whenSpace(ctx context.Context, full error, write func() error) error {
	for ctx.Err() == nil {
		if err := write(); !errors.Is(err, full) {
			return err
		}
		pause(ctx, n.clock, spaceInterval)
	}
	return nil
}

// spareLoop creates the log's next segment in advance. If that fails, the append that needs the
// segment tries again.
//
// It is a loop of its own, so that writing the zeros delays neither an append nor a checkpoint.
func (n *node) spareLoop(ctx context.Context, e *Engine, sparec <-chan struct{}) error {
	logged := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-sparec:
			err := e.log.PrepareSpare()
			if err == nil {
				logged = ""
				continue
			}
			if text := err.Error(); text != logged {
				logged = text
				n.log.Warn("cannot create the next segment of the log", "err", err)
			}
			pause(ctx, n.clock, retrySpare)
		}
	}
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, clock timesvc.Clock, d time.Duration) {
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C():
	}
}

// settleLoop writes index files and checkpoints for sealed segments, removes expired messages,
// cleans compacted topics, frees disk space, runs transfers, and looks for damaged files.
func (n *node) settleLoop(ctx context.Context, e *Engine) error {
	ticker := n.clock.NewTicker(settleEvery)
	defer ticker.Stop()
	scrub := n.clock.NewTimer(0)
	defer scrub.Stop()
	soon := n.clock.NewTimer(0)
	defer soon.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-scrub.C():
			pause, err := e.Scrub()
			if err != nil {
				return fmt.Errorf("cannot save the result of the check for damaged files; exiting: %w", err)
			}
			scrub.Reset(pause)
		case <-ticker.C():
			e.Expire()
			if err := e.Reclaim(); err != nil {
				return fmt.Errorf("cannot free disk space; exiting: %w", err)
			}
		case <-n.settlec:
		case <-soon.C():
		}
		more, err := e.Settle()
		if err != nil {
			return err
		}
		switch cleaning := e.Clean(); {
		case more || cleaning:
			n.wakeSettle()
		case e.keeper.Waiting():
			soon.Reset(storage.RetryPause)
		}
	}
}

func (n *node) wakeSettle() {
	select {
	case n.settlec <- struct{}{}:
	default:
	}
}

// applyLoop applies the committed entries of a group.
func (n *node) applyLoop(ctx context.Context, e *Engine, group raftnode.GroupID, q *queue[raftnode.Apply]) error {
	steps := n.watchdog.Loop("the apply loop of "+group.Name(), watchdog.Reads)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-q.c:
		}
		for _, a := range q.take() {
			if err := n.step(ctx, steps, syscall.ENOSPC, func() error { return e.Apply(a) }); err != nil {
				return refusal(fmt.Errorf("apply: %w", err))
			}
			if ctx.Err() != nil {
				return nil // whenSpace may have given up without applying the entries
			}
			n.inbox.do(func() { e.Applied(a.Group, a.Entries[len(a.Entries)-1].Index) })
		}
	}
}
