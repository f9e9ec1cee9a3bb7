package member

import (
	"errors"
	"log/slog"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
	"github.com/wiber/wiber/topics/nodefile"
	"github.com/wiber/wiber/topics/wire"
)

// acknowledged counts acknowledged publishes.
type acknowledged struct{ n atomic.Int64 }

func (a *acknowledged) Complete(_ wire.Receipt, err error) {
	if err == nil {
		a.n.Add(1)
	}
}

// A write or a sync fails once, although a retry would succeed. The node must still exit, because
// it cannot know what is on the disk. It must not acknowledge anything that depends on the failed
// write.
func TestD3FailedWriteEndsTheNode(t *testing.T) {
	for name, c := range map[string]struct {
		rule    vfstest.Rule
		publish bool
	}{
		"a sync of the log":               {rule: vfstest.Rule{Op: vfstest.OpSync, Name: "log/"}, publish: true},
		"a write of the log":              {rule: vfstest.Rule{Op: vfstest.OpWrite, Name: "log/", Torn: true}, publish: true},
		"a sync of a checkpoint's file":   {rule: vfstest.Rule{Op: vfstest.OpSync, Name: ".state"}},
		"a sync of a checkpoint's folder": {rule: vfstest.Rule{Op: vfstest.OpSyncDir, Name: "state"}},
		"a sync of an index file":         {rule: vfstest.Rule{Op: vfstest.OpSync, Name: ".idx"}},
		"a sync of node.json":             {rule: vfstest.Rule{Op: vfstest.OpSync, Name: nodefile.Name}},
		"node.json's new name":            {rule: vfstest.Rule{Op: vfstest.OpRename, Name: nodefile.Name}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSingle(t, 3)
			topic, _ := s.Topic("a")
			c.rule.Err, c.rule.Count = syscall.EIO, 1
			var got acknowledged
			if c.publish {
				s.fault.Add(c.rule)
				b := batch.AppendRecord(nil, &batch.Record{Value: []byte("v")})
				s.Publish(&backend.Publish{Topic: "a", UID: topic.UID, Batch: b, Done: &got})
			} else {
				s.publishUntilSealed()
				s.fault.Add(c.rule)
			}
			n := &node{clock: timesvc.NewSystem(timesvc.Skew{}), log: slog.New(slog.DiscardHandler), tick: 10 * time.Millisecond, inbox: s.inbox}
			ended := make(chan error, 1)
			go func() { ended <- n.runLoops(t.Context(), s.Engine, nil) }()
			select {
			case err := <-ended:
				if !errors.Is(err, syscall.EIO) {
					t.Errorf("ended with %v", err)
				}
			case <-time.After(busy * 20 * time.Second):
				t.Fatal("the node is still running")
			}
			if got.n.Load() != 0 {
				t.Error("a message was acknowledged that may not be on the disk")
			}
		})
	}
}
