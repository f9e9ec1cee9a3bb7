package web

import (
	"context"
	"slices"
	"sync"
)

// Budget is a weighted semaphore that limits the memory or the number of requests in progress.
// Waiters are served in FIFO order, so that small requests cannot starve a large one. It may be
// used concurrently.
type Budget struct {
	total int64

	mu    sync.Mutex
	used  int64
	queue []*budgetWaiter
}

type budgetWaiter struct {
	n     int64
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
	w := &budgetWaiter{n, make(chan struct{})}
	b.queue = append(b.queue, w)
	b.mu.Unlock()
	select {
	case <-w.grant:
		return n, nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.queue, w); i >= 0 {
		b.queue = slices.Delete(b.queue, i, i+1)
	} else {
		b.used -= n // the units were granted just as ctx ended
	}
	b.grantLocked()
	return 0, ctx.Err()
}

// Try takes n units if they are available without waiting.
func (b *Budget) Try(n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.tryLocked(n)
}

func (b *Budget) tryLocked(n int64) bool {
	ok := len(b.queue) == 0 && b.used+n <= b.total
	if ok {
		b.used += n
	}
	return ok
}

// Release gives back what Acquire returned.
func (b *Budget) Release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= n
	b.grantLocked()
}

func (b *Budget) grantLocked() {
	for len(b.queue) > 0 && b.used+b.queue[0].n <= b.total {
		b.used += b.queue[0].n
		close(b.queue[0].grant)
		b.queue = b.queue[1:]
	}
}

// Wanted reports whether any request is waiting.
func (b *Budget) Wanted() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.queue) > 0
}

// Total returns the size of the budget.
func (b *Budget) Total() int64 { return b.total }

// InUse returns the number of units that are in use.
func (b *Budget) InUse() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}
