package web

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config/access"
	"github.com/wiber/wiber/timesvc"
)

// A deadlock fails the test, because synctest panics when all goroutines are blocked.
func TestLeasesNeverDeadlockAndExceedTheBudgetByOneRequest(t *testing.T) {
	const total, steps, step = 100, 4, 15
	for seed := range uint64(50) {
		synctest.Test(t, func(t *testing.T) {
			b := NewBudget(total)
			var requests sync.WaitGroup
			for i := range uint64(30) {
				rng := rand.New(rand.NewPCG(seed, i))
				pause := func() time.Duration { return time.Duration(rng.IntN(100)) }
				requests.Go(func() {
					ctx := context.Background()
					if i%5 == 0 {
						var cancel func()
						ctx, cancel = context.WithTimeout(ctx, 10*pause())
						defer cancel()
					}
					l := b.NewLease()
					defer l.Release()
					for range steps {
						<-time.After(pause())
						if l.Grow(ctx, 1+rng.Int64N(step)) != nil {
							return
						}
						if used := b.InUse(); used > total+steps*step {
							t.Errorf("seed %d: %d units are in use", seed, used)
						}
						if rng.IntN(5) == 0 {
							l.Shrink(l.Held() / 2)
						}
					}
				})
			}
			if requests.Wait(); b.InUse() != 0 || b.over != nil || b.Wanted() {
				t.Errorf("seed %d: %d units are still in use", seed, b.InUse())
			}
		})
	}
}

// A body that needs more memory is already in memory, so it stays counted while it waits.
func TestABodyThatGrowsKeepsItsReservation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := NewBudget(200)
		u := NewUploads(timesvc.NewSystem(timesvc.Skew{}), memory)
		a, b := u.New(), u.New()
		if err := errors.Join(a.Hold(t.Context(), 50), b.Hold(t.Context(), 50)); err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		all.Go(func() { // a request that needs the whole budget
			n, _ := memory.Acquire(t.Context(), 200)
			memory.Release(n)
		})
		synctest.Wait()
		if err := a.Hold(t.Context(), 80); err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			defer b.Release()
			if err := b.Hold(t.Context(), 80); err != nil {
				t.Error(err)
			}
		})
		if synctest.Wait(); memory.InUse() != 130 {
			t.Errorf("%d bytes are counted for bodies of 80 and 50", memory.InUse())
		}
		a.Release()
		if all.Wait(); memory.InUse() != 0 {
			t.Errorf("%d bytes are still counted", memory.InUse())
		}
	})
}

func TestAResetCancelsTheWaitOfABody(t *testing.T) {
	t.Parallel()
	ln, err := access.Listen(t.Context(), "127.0.0.1:0", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	client := near.(*net.TCPConn)
	_ = client.CloseWrite()
	if _, err := far.Read(make([]byte, 1)); err == nil || IsBroken(far) {
		t.Fatalf("after a half-close: read error %v, broken %v", err, IsBroken(far))
	}
	_ = client.SetLinger(0)
	client.Close()

	u := NewUploads(timesvc.NewSystem(timesvc.Skew{}), nil)
	_, _ = u.bodies.Acquire(t.Context(), u.bodies.Total())
	ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), connKey{}, far), time.Minute)
	defer cancel()
	err = u.New().Read(ctx, httptest.NewRecorder(), new(bytes.Buffer), 1, func(int64) (int64, error) { return 1, nil })
	if err == nil || ctx.Err() != nil || !IsBroken(far) {
		t.Errorf("after a reset: %v, %v, broken %v", err, ctx.Err(), IsBroken(far))
	}
}
