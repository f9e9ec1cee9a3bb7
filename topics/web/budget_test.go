package web

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestBudgetIsGrantedInOrder(t *testing.T) { synctest.Test(t, budgetIsGrantedInOrder) }

func budgetIsGrantedInOrder(t *testing.T) {
	b := NewBudget(10)
	if n, err := b.Acquire(t.Context(), 25); n != 10 || err != nil {
		t.Fatalf("more than the budget: got %d, %v", n, err)
	}
	got := make(chan int, 3)
	waits := func(n int) {
		t.Helper()
		if synctest.Wait(); len(b.queue) != n {
			t.Fatalf("%d requests wait, want %d", len(b.queue), n)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	gaveUp := make(chan error)
	go func() { _, err := b.Acquire(ctx, 10); gaveUp <- err }()
	waits(1)
	for i, n := range []int64{8, 1} {
		go func() { _, _ = b.Acquire(context.Background(), n); got <- i }()
		waits(2 + i)
	}
	b.Release(5)
	// The request for 10 gives up. The request for 8 still does not fit, and the request for 1 must
	// not overtake it.
	cancel()
	if err := <-gaveUp; !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	select {
	case i := <-got:
		t.Fatalf("%d overtook", i)
	default:
	}
	b.Release(5)
	if a, b := <-got, <-got; a+b != 1 {
		t.Fatal("want both requests to be granted")
	}
	b.Release(9)
	if b.used != 0 {
		t.Fatalf("%d units are still in use", b.used)
	}
}
