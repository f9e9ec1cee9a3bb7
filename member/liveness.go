package member

import (
	"context"
	"runtime/pprof"
	"time"

	"github.com/wiber/wiber/member/internal/watchdog"
)

// watchLoop runs the watchdog until ctx ends, and logs when the node begins and ceases to hang.
func (n *node) watchLoop(ctx context.Context) {
	ticker := n.clock.NewTicker(watchdog.Interval) // drops the ticks that a suspended process misses
	defer ticker.Stop()
	for hung := false; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C():
		}
		if n.faults.Stalls() {
			continue // the watchdog counts time in checks
		}
		hang := n.watchdog.Check(n.o.livenessTimeout())
		switch {
		case hang != "" && !hung:
			n.log.Error("the node hangs; /healthz fails", "reason", hang)
			if n.o.Console != nil { // Kubernetes and systemd do not send SIGQUIT
				_ = pprof.Lookup("goroutine").WriteTo(n.o.Console, 1)
			}
		case hang == "" && hung:
			n.log.Info("the node no longer hangs")
		}
		hung = hang != ""
	}
}

func (o Options) livenessTimeout() time.Duration {
	if o.LivenessTimeout != nil {
		return o.LivenessTimeout()
	}
	return o.Cluster.Spec.Liveness().Duration()
}

// Hang is for /healthz; see server.Liveness.
func (b nodeBackend) Hang() string { return b.n.watchdog.Hang() }
