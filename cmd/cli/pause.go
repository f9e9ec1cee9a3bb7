package cli

import (
	"context"
	"time"

	"github.com/wiber/wiber/timesvc"
)

// retryEvery is the interval of retries while a controller or a node is starting.
const retryEvery = 100 * time.Millisecond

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
	for !done() {
		if err := pause(ctx, clock, retryEvery); err != nil {
			return err
		}
	}
	return nil
}
