package member

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/wiber/wiber/manifests/v1alpha1"
	"github.com/wiber/wiber/member/internal/group"
	"github.com/wiber/wiber/member/internal/watchdog"
	"github.com/wiber/wiber/raftnode/vfs/vfstest"
	"github.com/wiber/wiber/timesvc"
	"github.com/wiber/wiber/topics"
	"github.com/wiber/wiber/topics/backend"
	"github.com/wiber/wiber/topics/batch"
)

func TestWatchdogFindsEachStuckLoop(t *testing.T) {
	for loop, stall := range map[string]func(s *single, stream topics.Stream, block func()){
		"the raft loop": func(s *single, _ topics.Stream, block func()) { s.inbox.do(block) },
		"the append loop": func(s *single, _ topics.Stream, block func()) {
			s.fault.Add(vfstest.Rule{Op: vfstest.OpSync, Name: "log/", Do: block})
		},
		"the apply loop of shard": func(s *single, stream topics.Stream, block func()) { s.Watch(stream, block) },
	} {
		t.Run(loop, func(t *testing.T) {
			t.Parallel()
			s := newSingle(t, 3)
			topic, _ := s.Topic("a")
			blocked, release := make(chan struct{}), make(chan struct{})
			stall(s, topics.Stream{UID: topic.UID}, sync.OnceFunc(func() {
				close(blocked)
				<-release
			}))
			var got acknowledged
			s.Publish(&backend.Publish{Topic: "a", UID: topic.UID, Batch: batch.AppendRecord(nil, &batch.Record{Value: []byte("v")}), Done: &got})
			n := &node{clock: timesvc.NewSystem(timesvc.Skew{}), log: slog.New(slog.DiscardHandler), tick: 10 * time.Millisecond, inbox: s.inbox}
			var loops sync.WaitGroup
			loops.Go(func() { _ = n.runLoops(t.Context(), s.Engine, nil) })
			t.Cleanup(loops.Wait)

			<-blocked
			defer close(release)
			eventually(t, 5*time.Second, func() bool { return strings.Contains(n.watchdog.Check(2*time.Second), loop) })
		})
	}
}

func TestWaitingForDiskSpaceIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{o: Options{Cluster: v1alpha1.NewCluster()}, clock: timesvc.NewSystem(timesvc.Skew{}), log: slog.New(slog.DiscardHandler)}
		go n.watchLoop(t.Context())
		full := time.Now().Add(10 * time.Minute)
		_ = n.step(t.Context(), n.watchdog.Loop("a", watchdog.Writes), syscall.ENOSPC, func() error {
			if hang := n.watchdog.Hang(); hang != "" {
				t.Fatal(hang)
			}
			if time.Now().Before(full) {
				return syscall.ENOSPC
			}
			time.Sleep(31 * time.Second)
			return nil
		})
		if got, want := n.watchdog.Hang(), "no progress for 30s in a"; got != want {
			t.Errorf("after a write of 31s: got %q, want %q", got, want)
		}
	})
}

// stackFinder notes whether the stack of the raft loop was written to it.
type stackFinder struct{ found atomic.Bool }

func (f *stackFinder) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "raftLoop") {
		f.found.Store(true)
	}
	return len(p), nil
}

func TestHealthzAnswersWhileALockIsStuck(t *testing.T) {
	parallel(t)
	var console stackFinder
	c := testCluster(t, 1)
	n, release, err := open(Options{Node: "n1", Cluster: c, Clock: timesvc.NewSystem(timesvc.Skew{}), Logger: slog.New(slog.NewTextHandler(testWriter{t}, nil)),
		Key: testKey, forceExit: true, Console: &console, LivenessTimeout: func() time.Duration { return watchdog.Interval }})
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	if err := n.listen(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer n.ports.close()
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { _ = n.run(ctx) })
	dialNode(t, c, "n1")
	answers := func(path string, status int, words ...string) func() bool {
		return func() bool {
			resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d%s", c.Spec.Nodes[0].HTTPPort, path))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			for _, word := range words {
				if !strings.Contains(string(body), word) {
					return false
				}
			}
			return resp.StatusCode == status
		}
	}
	n.engine.Load().groups.Catalogue().View(func(group.View) { // holds the lock
		eventually(t, 10*time.Second, answers("/healthz", http.StatusServiceUnavailable, `"HUNG"`, "no progress for 500ms in "))
		eventually(t, 10*time.Second, answers("/readyz", http.StatusServiceUnavailable, `"HUNG"`))
		eventually(t, 10*time.Second, console.found.Load)
	})
	eventually(t, 10*time.Second, answers("/healthz", http.StatusOK))
}
