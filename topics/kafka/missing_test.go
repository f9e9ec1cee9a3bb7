package kafka

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestEachMissingFeatureIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	serveWith(t, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, func(r *rig) {
		for range 3 {
			for _, req := range []kmsg.Request{&kmsg.FetchRequest{Version: 3}, &kmsg.JoinGroupRequest{Version: 99}, &kmsg.StopReplicaRequest{}} {
				c := r.dial()
				c.outc <- frame(req, 1)
				c.closed()
			}
			r.equal("response", r.dial().answer(&kmsg.ConsumerGroupHeartbeatRequest{}),
				"{ErrorCode:35 ErrorMessage:group.protocol=consumer is not supported; set group.protocol=classic}")
			pass(5 * time.Minute)
		}
	})
	for _, want := range []string{"version 3 of Fetch", "version 99 of JoinGroup", "StopReplica", "group.protocol=consumer"} {
		if n := strings.Count(log.String(), want); n != 1 {
			t.Errorf("%q is logged %d times:\n%s", want, n, &log)
		}
	}
}
