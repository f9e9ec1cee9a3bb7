package web

import (
	"context"
	"runtime"
	"slices"
	"sync"
)

// Budget is a weighted semaphore that limits the memory or the number of requests in progress.
// Waiters are served in FIFO order, so that small requests cannot starve a large one. It may be
// used concurrently.
//
// Two rules prevent deadlocks. A caller that holds units never calls Acquire on the same Budget; it
// uses a Lease if it may need more. And callers that need several budgets take them in the order
// that docs/internals/architecture.md lists.
type Budget struct {
	total int64

	mu      sync.Mutex
	used    int64
	queue   []*budgetWaiter // waiters that hold nothing
	growing []*budgetWaiter // leases that wait for more; they are served first
	over    *Lease          // the lease that may exceed the budget, or nil
}

type budgetWaiter struct {
	n     int64
	lease *Lease        // set if the waiter already holds units
	grant chan struct{} // closed when the waiter has been given its n units
}

// NewBudget returns a budget of total units.
func NewBudget(total int) *Budget { return &Budget{total: int64(total)} }

// Acquire takes n units, waiting until they are available or ctx ends. n is capped at the size of
// the budget. It returns the number of units taken, which the caller must release.
func (b *Budget) Acquire(ctx context.Context, n int64) (int64, error) {
	n = min(n, b.total)
	b.mu.Lock()
	if b.tryLocked(n) {
		b.mu.Unlock()
		return n, nil
	}
	w := &budgetWaiter{n: n, grant: make(chan struct{})}
	b.queue = append(b.queue, w)
	b.mu.Unlock()
	if err := b.await(ctx, w, &b.queue); err != nil {
		return 0, err
	}
	return n, nil
}

// await waits until w, which is in the given queue, is served or ctx ends.
func (b *Budget) await(ctx context.Context, w *budgetWaiter, queue *[]*budgetWaiter) error {
	ctx, stop := watchClient(ctx)
	defer stop()
	select {
	case <-w.grant:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(*queue, w); i >= 0 {
		*queue = slices.Delete(*queue, i, i+1)
	} else {
		b.used -= w.n // the units were granted just as ctx ended
	}
	b.grantLocked()
	return ctx.Err()
}

// Try takes n units if they are available without waiting.
func (b *Budget) Try(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tryLocked(n)
}

func (b *Budget) tryLocked(n int64) bool {
	ok := !b.wantedLocked() && b.used+n <= b.total
	if ok {
		b.used += n
	}
	return ok
}

// take takes n units even if they are not available.
func (b *Budget) take(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used += n
}

// Release gives back what Acquire returned.
func (b *Budget) Release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	b.grantLocked()
}

func (b *Budget) grantLocked() {
	for len(b.growing) > 0 && b.growLocked(b.growing[0].lease, b.growing[0].n) {
		close(b.growing[0].grant)
		b.growing = b.growing[1:]
	}
	for len(b.growing) == 0 && len(b.queue) > 0 && b.used+b.queue[0].n <= b.total {
		b.used += b.queue[0].n
		close(b.queue[0].grant)
		b.queue = b.queue[1:]
	}
}

// growLocked takes n more units for a lease, unless they do not fit and another lease already
// exceeds the budget.
func (b *Budget) growLocked(l *Lease, n int64) bool {
	if b.used+n > b.total {
		if b.over != nil && b.over != l {
			return false
		}
		b.over = l
	}
	b.used += n
	return true
}

// MakeRoom is called before a buffer of n bytes is allocated. If the buffer exceeds the budget,
// MakeRoom collects garbage first. Otherwise the buffer of the previous such request would still be
// in memory, because the collector starts only after the allocation.
func (b *Budget) MakeRoom(n int) {
	if int64(n) > b.total {
		runtime.GC()
	}
}

// Wanted reports whether any request is waiting.
func (b *Budget) Wanted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.wantedLocked()
}

func (b *Budget) wantedLocked() bool { return len(b.queue)+len(b.growing) > 0 }

// Total returns the size of the budget.
func (b *Budget) Total() int64 { return b.total }

// InUse returns the number of units that are in use.
func (b *Budget) InUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
