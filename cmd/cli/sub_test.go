package cli

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/config"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/client"
)

func TestSubRetriesWhileNoNodeResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		clock := timesvc.NewSystem(timesvc.Skew{})
		a := &app{clock: clock, stdout: newOutput(io.Discard, clock), stderr: &stderr}
		a.settings = config.New(map[string]string{config.Nodes: "127.0.0.1:1"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := a.sub(ctx, "orders", client.SubscribeOptions{}); err != nil || ctx.Err() == nil {
			t.Errorf("sub ended before it was interrupted: %v", err)
		}
		if got, want := stderr.String(), "no node can be reached (127.0.0.1:1: connection refused); still retrying, press Ctrl-C to stop\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
