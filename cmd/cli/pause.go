package cli

import (
	"context"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// retryEvery is the interval of retries while a controller or a node is starting.
const retryEvery = 100 * time.Millisecond

// retryAfter returns the pause before the next check of something that has been awaited for a while.
// It grows to retryEvery, because a start often takes only a few milliseconds.
func retryAfter(waited time.Duration) time.Duration {
	return min(max(waited/16, 2*time.Millisecond), retryEvery)
}

// pause waits for the duration d. If ctx ends first, pause returns context.Cause(ctx).
func pause(ctx context.Context, clock timesvc.Clock, d time.Duration) error {
	timer := clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C():
		return nil
	}
}

// until calls done repeatedly and returns when the result is true. If ctx ends first, the error is
// context.Cause(ctx).
func until(ctx context.Context, clock timesvc.Clock, done func() bool) error {
	for began := clock.Mono(); !done(); {
		if err := pause(ctx, clock, retryAfter(clock.Mono()-began)); err != nil {
			return err
		}
	}
	return nil
}
