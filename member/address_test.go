package member

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/timesvc"
)

func TestNodeWaitsUntilItsNameResolvesToThisMachine(t *testing.T) {
	unknown := &net.OpError{Op: "listen", Err: &net.DNSError{IsNotFound: true}}
	for _, test := range []struct {
		name, host string
		errs       []error // the result of each attempt to listen; the last one repeats
		stopAfter  time.Duration
		want       error
		took       time.Duration
	}{
		{"unknown, outdated, then current", "wiber-0.wiber", []error{unknown, syscall.EADDRNOTAVAIL, nil}, time.Hour, nil, 2 * retryAddress},
		{"never known", "wiber-0.wiber", []error{unknown}, time.Hour, unknown, addressWithin},
		{"stopped while it waits", "wiber-0.wiber", []error{unknown}, time.Millisecond, errDrained, time.Millisecond},
		{"port in use", "wiber-0.wiber", []error{syscall.EADDRINUSE}, time.Hour, syscall.EADDRINUSE, 0},
		{"address of another machine", "10.0.0.1", []error{syscall.EADDRNOTAVAIL}, time.Hour, syscall.EADDRNOTAVAIL, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), test.stopAfter)
				defer cancel()
				n := &node{clock: timesvc.NewSystem(timesvc.Skew{}), log: slog.New(slog.DiscardHandler), self: v1alpha1.NodeSpec{Host: test.host}}
				attempts := 0
				err := n.awaitAddress(ctx, func(context.Context) error {
					attempts++
					return test.errs[min(attempts, len(test.errs))-1]
				})
				if took := n.clock.Mono(); !errors.Is(err, test.want) || took != test.took {
					t.Errorf("got %v after %v, want %v after %v", err, took, test.want, test.took)
				}
			})
		})
	}
}
