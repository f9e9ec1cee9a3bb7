package controller

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/wiber/wiber/controller/internal/nodeapi"
)

// lateJoiners are nodes that finish their start between the two requests of their first probe.
type lateJoiners struct {
	*fakeNodes
	asked sync.Map // addresses
}

func (l *lateJoiners) Ready(ctx context.Context, addr string) error {
	if _, again := l.asked.LoadOrStore(addr, true); !again {
		return &nodeapi.NotReadyError{Why: "starting"}
	}
	return l.fakeNodes.Ready(ctx, addr)
}

// "wiberctl start" returns as soon as a node without a quorum has recovered its log, and prints why
// the node is not ready. That reason must not be from before the recovery.
func TestReasonIsAsRecentAsTheStatus(t *testing.T) {
	t.Parallel()
	story(t, func(t *testing.T, w *world) {
		w.restartWith(func(o *Options) { o.nodes = &lateJoiners{fakeNodes: w.nodes} })
		w.nodes.set(func() { w.nodes.unready["n1"] = "the catalogue has no leader" })
		w.apply(nil)
		w.within(time.Second, "n1 has reported its groups", func() bool { return w.status("n1").Role != "" })
		if reason := w.status("n1").Reason; reason != "the catalogue has no leader" {
			t.Errorf("the reason is %q", reason)
		}
	})
}
