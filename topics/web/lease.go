package web

import (
	"context"
	"sync/atomic"
)

// Lease is a share of a Budget for a request whose size is not known in advance, such as a line
// that is still arriving.
//
// If all holders of a budget waited for more, none would ever release anything. So one lease at a
// time may exceed the budget, and never waits. The budget is then exceeded by at most one request.
//
// Only Held and Wanted may be called concurrently.
type Lease struct {
	budget *Budget
	held   atomic.Int64
}

// NewLease returns an empty lease. The caller must release it after each call of Grow.
func (b *Budget) NewLease() *Lease { return &Lease{budget: b} }

// Grow adds n units, waiting until they are available or ctx ends. A lease never holds more than
// the size of its budget. After an error, the lease holds what it held before.
func (l *Lease) Grow(ctx context.Context, n int64) error {
	b, held := l.budget, l.Held()
	if n = min(n, b.total-held); n <= 0 {
		return nil
	}
	var err error
	if held == 0 {
		_, err = b.Acquire(ctx, n)
	} else if w := l.growOrQueue(n); w != nil {
		err = b.await(ctx, w, &b.growing)
	}
	if err == nil {
		l.held.Add(n)
	}
	return err
}

// growOrQueue takes n units and returns nil, or returns a waiter that it has queued.
func (l *Lease) growOrQueue(n int64) *budgetWaiter {
	b := l.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.growLocked(l, n) {
		return nil
	}
	w := &budgetWaiter{n: n, lease: l, grant: make(chan struct{})}
	b.growing = append(b.growing, w)
	return w
}

// Shrink releases the units above n.
func (l *Lease) Shrink(n int64) {
	b, held := l.budget, l.Held()
	if held <= n {
		return
	}
	l.held.Store(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used -= held - n; b.over == l && n == 0 {
		b.over = nil
	}
	b.grantLocked()
}

// Release releases all units. The lease may then be used again.
func (l *Lease) Release() { l.Shrink(0) }

// Wanted reports whether the lease holds units while requests wait for its budget.
func (l *Lease) Wanted() bool { return l.Held() > 0 && l.budget.Wanted() }

// Held returns the number of units that the lease holds.
func (l *Lease) Held() int64 { return l.held.Load() }
