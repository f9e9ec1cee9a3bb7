package fault

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
)

// errStopped ends a wait on a node that has stopped.
var errStopped = errors.New("the node has stopped")

// Hooks apply the faults of a table to one run of a node. They may be called concurrently. A node
// that does not allow faults has nil Hooks; the methods say whether they accept that.
type Hooks struct {
	table   *Table
	stopped <-chan struct{}
}

// Hooks returns the hooks for a node that stops when the channel is closed. That ends all waits.
func (t *Table) Hooks(stopped <-chan struct{}) *Hooks { return &Hooks{t, stopped} }

// Paused reports whether the node is paused. h may be nil.
func (h *Hooks) Paused() bool { return h != nil && h.table.state.Load().paused() }

// Stalls reports whether a fault keeps the node's loops from making progress. h may be nil.
func (h *Hooks) Stalls() bool {
	return h.Paused() || h != nil && h.table.state.Load().find(v1alpha1.FaultSlowDisk, "") != nil
}

// AwaitResume waits while the node is paused. It fails if ctx ends or the node stops first. h may be
// nil.
func (h *Hooks) AwaitResume(ctx context.Context) error {
	if h == nil {
		return nil
	}
	return h.while(ctx, nil, (*state).paused)
}

func (s *state) paused() bool { return s.find(v1alpha1.FaultPause, "") != nil }

// find returns the oldest fault with the action, or nil. A fault with peers must have the given one.
func (s *state) find(action v1alpha1.FaultAction, peer string) *fault {
	for _, f := range s.faults {
		if f.is(action, peer) {
			return f
		}
	}
	return nil
}

func (f *fault) is(action v1alpha1.FaultAction, peer string) bool {
	return f.spec.Action == action && (len(f.spec.Peers) == 0 || slices.Contains(f.spec.Peers, peer))
}

// hit counts a hit of each fault that find could return, and returns these faults.
func (s *state) hit(action v1alpha1.FaultAction, peer string) (faults []*fault) {
	for _, f := range s.faults {
		if f.is(action, peer) && f.hit() {
			faults = append(faults, f)
		}
	}
	return faults
}

// while waits as long as the condition holds, or until timeout, which may be nil, fires.
func (h *Hooks) while(ctx context.Context, timeout <-chan time.Time, holds func(*state) bool) error {
	for s := h.table.state.Load(); holds(s); s = h.table.state.Load() {
		select {
		case <-s.changed:
		case <-timeout:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-h.stopped:
			return errStopped
		}
	}
	return nil
}

// delay waits until each of the faults has ended, or its delay has passed since the given time on
// the monotonic clock. So the longest of overlapping delays applies.
func (h *Hooks) delay(ctx context.Context, since time.Duration, faults []*fault) error {
	for _, f := range faults {
		timer := h.table.clock.NewTimer(since + f.spec.Delay.Duration() - h.table.clock.Mono())
		err := h.while(ctx, timer.C(), func(s *state) bool { return slices.Contains(s.faults, f) })
		if timer.Stop(); err != nil {
			return err
		}
	}
	return nil
}
